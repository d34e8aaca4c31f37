//! Writes a file beside its place first, so that a reader never sees half of it and a full disk changes nothing.

use cobra::exit::{self, Failure, Outcome};
use std::{
    fs::{File, Permissions},
    io::{self, Write},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};
use tempfile::NamedTempFile;

pub const PRIVATE: u32 = 0o600;
pub const PUBLIC: u32 = 0o644;

pub struct Staged {
    file: NamedTempFile,
    path: PathBuf,
    replaces: bool,
}

impl Staged {
    /// A file that is replaced keeps its owner and its mode, so that its reader can still open it.
    pub fn write(path: &Path, text: &str, mode: u32) -> Result<Staged, Failure> {
        let old = path.metadata().ok();
        let stage = || {
            // The library's errors name the temporary file.
            directory(path).metadata()?;
            let file = NamedTempFile::new_in(directory(path)).map_err(|error| error.kind())?;
            if let Some(old) = &old {
                platform::filter::copy_owner(old, file.as_file())?;
            }
            file.as_file()
                .set_permissions(Permissions::from_mode(old.as_ref().map_or(mode, MetadataExt::mode)))?;

            file.as_file().write_all(text.as_bytes())?;
            file.as_file().sync_all().map(|()| file)
        };

        Ok(Staged { file: stage().map_err(unwritten(path))?, path: path.to_owned(), replaces: old.is_some() })
    }

    pub fn publish(self) -> Outcome {
        let Staged { file, path, replaces } = self;
        let moved = if replaces { file.persist(&path) } else { file.persist_noclobber(&path) };
        moved
            .map_err(io::Error::from)
            .and_then(|_| File::open(directory(&path))?.sync_all())
            .map_err(unwritten(&path))
    }
}

fn directory(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.is_empty()).unwrap_or(Path::new("."))
}

pub fn unwritten(path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| {
        Failure::new(exit::ERROR, format!("cannot write {}: {}", path.display(), notation::os_error(&error)))
    }
}
