//! A store in a directory. Only its owner can read the files, since they need not be encrypted.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, ErrorKind, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use notation::os_error;

use super::{Cause, Error, Store};

const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;
/// Ends the name of a file that is being written.
const PARTIAL: &str = ".part";

pub struct Directory(pub PathBuf);

impl Directory {
    /// Only a start creates the directory. If it disappears later, its volume is probably not mounted.
    pub fn create(&self) -> Result<(), Error> {
        DirBuilder::new()
            .recursive(true)
            .mode(DIRECTORY_MODE)
            .create(&self.0)
            .map_err(failed("create", &self.0))
    }

    fn write(&self, folder: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
        match DirBuilder::new().mode(DIRECTORY_MODE).create(folder) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => created.and_then(|()| File::open(&self.0)?.sync_all())?,
        }
        let mut partial = path.as_os_str().to_owned();
        partial.push(PARTIAL);
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(FILE_MODE).open(&partial)?;
        let written =
            file.write_all(content).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&partial, path));
        written.inspect_err(|_| drop(fs::remove_file(&partial)))?;
        File::open(folder)?.sync_all()
    }
}

impl Store for Directory {
    fn put(&self, folder: &str, name: &str, content: Bytes) -> Result<(), Error> {
        let folder = self.0.join(folder);
        self.write(&folder, &folder.join(name), &content).map_err(failed("write in", &folder))
    }

    fn get(&self, folder: &str, name: &str) -> Result<Bytes, Error> {
        let path = self.0.join(folder).join(name);
        fs::read(&path).map(Bytes::from).map_err(failed("read", &path))
    }

    fn folders(&self) -> Result<Vec<String>, Error> {
        names(&self.0).map_err(failed("list", &self.0))
    }

    fn list(&self, folder: &str, after: &str, before: Option<&str>) -> Result<Vec<(String, u64)>, Error> {
        // Retention may remove the folder and its files meanwhile.
        let (folder, mut found) = (self.0.join(folder), Vec::new());
        for name in if_present(names(&folder)).map_err(failed("list", &folder))?.unwrap_or_default() {
            if name.as_str() > after && before.is_none_or(|end| name.as_str() < end) {
                let file = if_present(fs::metadata(folder.join(&name))).map_err(failed("list", &folder))?;
                found.extend(file.map(|file| (name, file.len())));
            }
        }
        Ok(found)
    }

    fn delete(&self, folder: &str, doomed: &[String]) -> Result<(), Error> {
        let folder = self.0.join(folder);
        let mut partial = if_present(names(&folder)).map_err(failed("list", &folder))?.unwrap_or_default();
        partial.retain(|name| name.ends_with(PARTIAL));
        for name in doomed.iter().chain(&partial) {
            if_present(fs::remove_file(folder.join(name))).map_err(failed("delete in", &folder))?;
        }
        let _not_empty = fs::remove_dir(&folder);
        Ok(())
    }
}

fn names(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn if_present<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

fn failed(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| {
        let cause = if error.kind() == ErrorKind::NotFound { Cause::NoObject } else { Cause::Failure };
        Error { cause, operation: format!("{verb} {path:?}"), detail: os_error(&error) }
    }
}
