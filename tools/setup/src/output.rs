//! Writes files and archives into a new or empty directory.

use cobra::exit::{self, Failure, Outcome, bad_args};
use notation::os_error;
use std::{
    fs::{self, DirBuilder, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::Path,
    time::UNIX_EPOCH,
};
use tar::{Builder, EntryType, Header};

/// Who may read a file.
#[derive(Clone, Copy)]
pub enum Readers {
    All,
    Owner,
    /// Also the group as which the package's units run. Only for a file in an archive.
    Units,
}

#[derive(Clone)]
pub struct File {
    pub path: String,
    pub readers: Readers,
    pub content: Vec<u8>,
}

impl File {
    pub fn new(path: &str, readers: Readers, content: impl Into<Vec<u8>>) -> File {
        File { path: path.to_owned(), readers, content: content.into() }
    }

    fn mode(&self) -> u32 {
        match self.readers {
            Readers::All => 0o644,
            Readers::Owner => 0o600,
            Readers::Units => 0o640,
        }
    }
}

/// Packs files with absolute paths. It lists their `folders` too, which would otherwise get the umask of the unpacking shell.
pub fn archive(folders: &[&str], files: &[File]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    let mut append = |path: &str, kind, mode, group, content: &[u8]| {
        let mut header = Header::new_ustar();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(content.len() as u64);
        // A host whose clock is a little behind would warn of a time in the future.
        header.set_mtime(UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs().saturating_sub(24 * 3600)));
        header.set_uid(0);
        header.set_gid(0);
        header.set_username("root")?;
        header.set_groupname(group)?;
        builder.append_data(&mut header, path.trim_prefix('/'), content)
    };

    let folders = folders.iter().try_for_each(|path| append(path, EntryType::Directory, 0o755, "root", &[]));
    let files = files.iter().try_for_each(|file| {
        let group = if matches!(file.readers, Readers::Units) { "etcd" } else { "root" };
        append(&file.path, EntryType::Regular, file.mode(), group, &file.content)
    });
    folders
        .and(files)
        .and_then(|()| builder.into_inner())
        .expect("the paths are short, and the archive is in memory")
}

/// Writes all files, or none.
pub fn write(directory: &Path, files: &[File]) -> Outcome {
    let shown = terminal::argument(directory.as_os_str().as_encoded_bytes());
    let failed =
        |error: io::Error| Failure::new(exit::ERROR, format!("cannot write {shown}: {}", os_error(&error)));
    let is_empty = fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none());
    fs::create_dir_all(directory.parent().unwrap_or(directory)).map_err(failed)?;
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(failed(error)),
        Err(_) if !is_empty => {
            return Err(bad_args(format!(
                "{shown} exists, and a cluster may depend on its files; choose another --output"
            )));
        }
        _ => {}
    }

    let mut created = Vec::new();
    let written = files.iter().try_for_each(|file| {
        let path = directory.join(&file.path);
        let folder = path.parent().unwrap_or(directory);
        fs::create_dir_all(folder)?;
        let mut open = OpenOptions::new().write(true).create_new(true).mode(file.mode()).open(&path)?;
        created.push(path.clone());
        open.write_all(&file.content)?;
        open.sync_all().and_then(|()| fs::File::open(folder)?.sync_all())
    });

    written.map_err(|error| {
        for path in created.iter().rev() {
            let _left =
                fs::remove_file(path).and_then(|()| fs::remove_dir(path.parent().unwrap_or(directory)));
        }
        failed(error)
    })
}
