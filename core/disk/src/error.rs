//! The context of a failed call: its operation and its file.
//!
//! The context travels inside an [`io::Error`] of the original kind, so callers still match on `ErrorKind`.

use std::{
    fmt, io,
    path::{Path, PathBuf},
};

/// Linux's error numbers for data that the device or the file system cannot return intact: `EIO`, `EBADMSG` and
/// `EUCLEAN`.
const UNREADABLE_ERRORS: [i32; 3] = [5, 74, 117];

/// The operation name in the error of a failed read, as in Go. [`is_unreadable`] looks for it.
pub const READ: &str = "read";

#[derive(Debug)]
struct FileError {
    operation: &'static str,
    path: PathBuf,
    source: io::Error,
}

impl fmt::Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.operation, self.path.display(), notation::os_error(&self.source))
    }
}

impl std::error::Error for FileError {}

/// Adds the operation and the file to an error of the operating system. The text is Go's: `open PATH: reason`. An
/// exceeded disk quota gets the kind of a full disk.
pub fn failed(operation: &'static str, path: &Path, source: io::Error) -> io::Error {
    let kind = match source.kind() {
        io::ErrorKind::QuotaExceeded => io::ErrorKind::StorageFull,
        kind => kind,
    };
    io::Error::new(kind, FileError { operation, path: path.to_owned(), source })
}

/// True if `error` is a read that the device or the file system has failed. The failure may be permanent, as with a bad
/// sector, or transient.
pub fn is_unreadable(error: &io::Error) -> bool {
    let context = error.get_ref().and_then(|inner| inner.downcast_ref::<FileError>());
    context.is_some_and(|FileError { operation, source, .. }| {
        *operation == READ && source.raw_os_error().is_some_and(|number| UNREADABLE_ERRORS.contains(&number))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exceeded_quota_is_a_full_disk() {
        let error = failed("write", Path::new("db"), nix::errno::Errno::EDQUOT.into());
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(error.to_string(), "write db: disk quota exceeded");
    }
}
