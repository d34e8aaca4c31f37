//! A store in a directory. Only its owner can read the files, since they need not be encrypted. A setgid
//! directory is shared with its group, so that hosts with different user IDs continue and expire each other's chains.

use std::{
    fs::{self, DirBuilder, File, OpenOptions, Permissions},
    io::{self, ErrorKind, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use notation::os_error;
use rustix::{io::Errno, process::geteuid};

use super::{Cause, Error, Store};

const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;
const SETGID: u32 = 0o2000;
const SHARED_FILE_MODE: u32 = 0o660;
const SHARED_DIRECTORY_MODE: u32 = SETGID | 0o770;
/// Ends the name of a file that is being written.
const PARTIAL: &str = ".part";

pub struct Directory(pub PathBuf);

impl Directory {
    /// Only a start creates the directory. If it disappears later, its volume is probably not mounted.
    pub fn create(&self) -> Result<(), Error> {
        let path = std::path::absolute(&self.0).map_err(failed("create", &self.0))?;
        let missing: Vec<_> = path.ancestors().take_while(|dir| !dir.is_dir()).collect();
        missing
            .into_iter()
            .rev()
            .try_for_each(|dir| create_folder(dir).map(drop))
            .map_err(failed("create", &self.0))
    }

    fn write(&self, folder: &Path, name: &str, content: &[u8]) -> io::Result<()> {
        if create_folder(folder)? {
            File::open(&self.0)?.sync_all()?;
        }

        // Another host may write the same object meanwhile, so the temporary name is random. `make_in` and `as_file_mut`
        // keep the system's error codes, which the other methods of `tempfile` replace by a text.
        let create =
            |partial: &Path| OpenOptions::new().write(true).create_new(true).mode(FILE_MODE).open(partial);
        let mut partial =
            tempfile::Builder::new().prefix(&format!("{name}.")).suffix(PARTIAL).make_in(folder, create)?;
        let file = partial.as_file_mut();
        if is_shared(folder) {
            let _fixed_by_the_mount = file.set_permissions(Permissions::from_mode(SHARED_FILE_MODE));
        }

        file.write_all(content)?;
        file.sync_all()?;
        partial.persist(folder.join(name))?;
        File::open(folder)?.sync_all()
    }
}

impl Store for Directory {
    fn put(&self, folder: &str, name: &str, content: Bytes) -> Result<(), Error> {
        let folder = self.0.join(folder);
        self.write(&folder, name, &content).map_err(failed("write in", &folder))
    }

    fn get(&self, folder: &str, name: &str) -> Result<Bytes, Error> {
        let path = self.0.join(folder).join(name);
        fs::read(&path).map(Bytes::from).map_err(failed("read", &path))
    }

    fn folders(&self) -> Result<Vec<String>, Error> {
        let mut found = names(&self.0).map_err(failed("list", &self.0))?;
        // An entry that cannot be examined stays, so that a failing disk does not hide a chain.
        found.retain(|name| {
            if_present(fs::metadata(self.0.join(name)))
                .map_or(true, |entry| entry.is_some_and(|entry| entry.is_dir()))
        });
        Ok(found)
    }

    fn list(&self, folder: &str, after: &str, before: Option<&str>) -> Result<Vec<(String, u64)>, Error> {
        // Retention may remove the folder and its files meanwhile.
        let folder = self.0.join(folder);
        let mut found = Vec::new();
        for name in if_present(names(&folder)).map_err(failed("list", &folder))?.unwrap_or_default() {
            if name.as_str() > after && before.is_none_or(|end| name.as_str() < end) {
                let path = folder.join(&name);
                // A foreign link may lead to a place that this user cannot reach.
                let file = fs::metadata(&path).or_else(|_| fs::symlink_metadata(&path));
                let file = if_present(file).map_err(failed("list", &folder))?;
                found.extend(file.filter(fs::Metadata::is_file).map(|file| (name, file.len())));
            }
        }
        Ok(found)
    }

    fn delete(&self, folder: &str, to_delete: &[String]) -> Result<(), Error> {
        let folder = self.0.join(folder);
        let mut partial = if_present(names(&folder)).map_err(failed("list", &folder))?.unwrap_or_default();
        partial.retain(|name| name.ends_with(PARTIAL) && folder.join(name).is_file());
        for name in to_delete.iter().chain(&partial) {
            if_present(fs::remove_file(folder.join(name))).map_err(failed("delete in", &folder))?;
        }

        let _not_empty = fs::remove_dir(&folder);
        Ok(())
    }
}

fn is_shared(dir: &Path) -> bool {
    fs::metadata(dir).is_ok_and(|dir| dir.mode() & SETGID != 0)
}

/// Returns false if the folder exists already.
fn create_folder(path: &Path) -> io::Result<bool> {
    let is_shared = path.parent().is_some_and(is_shared);
    let mode = if is_shared { SHARED_DIRECTORY_MODE } else { DIRECTORY_MODE };
    match DirBuilder::new().mode(mode).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_dir() => return Ok(false),
        created => created?,
    }

    if is_shared {
        // The umask has narrowed the mode.
        let _fixed_by_the_mount = fs::set_permissions(path, Permissions::from_mode(mode));
    }
    Ok(true)
}

/// Leaves out the names that are not UTF-8.
fn names(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?
        .filter_map(|entry| entry.map(|entry| entry.file_name().into_string().ok()).transpose())
        .collect()
}

fn if_present<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome.as_ref().err().and_then(Errno::from_io_error) {
        Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
        _ => outcome.map(Some),
    }
}

fn failed(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| {
        let cause = match error.kind() {
            ErrorKind::NotFound => Cause::NoObject,
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Cause::Full,
            ErrorKind::PermissionDenied => Cause::Denied,
            _ => Cause::Failure,
        };

        let mut detail = os_error(&error);
        if cause == Cause::Denied {
            detail = format!("{} ({detail})", access_advice(path, geteuid().as_raw()));
        }
        Error { cause, operation: format!("{verb} {path:?}"), detail }
    }
}

fn access_advice(path: &Path, user: u32) -> String {
    match path.ancestors().find_map(|path| Some((path, fs::metadata(path).ok()?.uid()))) {
        Some((path, owner)) if owner != user => format!(
            "{path:?} belongs to user ID {owner}, and this process runs as user ID {user}; `chown -R` the \
             backup directory, or share it with a group: `chgrp -R`, `chmod -R g+rwX`, and `chmod g+s` on \
             its directories"
        ),
        _ => format!(
            "check that the file modes, the attributes and the mount options allow this access for user ID {user}"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_their_cause_and_a_foreign_owner() {
        let dir = tempfile::tempdir().unwrap();
        for (number, cause) in [
            (Errno::NOSPC, Cause::Full),
            (Errno::DQUOT, Cause::Full),
            (Errno::ACCESS, Cause::Denied),
            (Errno::PERM, Cause::Denied),
            (Errno::IO, Cause::Failure),
        ] {
            let error = failed("write in", dir.path())(number.into());
            assert_eq!(error.cause, cause, "{error}");
            assert!(!error.to_string().contains("credentials"), "{error}");
        }
        let owner = geteuid().as_raw();
        assert!(
            access_advice(&dir.path().join("chain"), owner + 1)
                .contains(&format!("belongs to user ID {owner},"))
        );
    }
}
