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

/// The operation of a failed read, as Go names it.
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

/// Adds the operation and the file to an error of the operating system. The text is Go's: `open PATH: reason`.
pub fn failed(operation: &'static str, path: &Path, source: io::Error) -> io::Error {
    io::Error::new(source.kind(), FileError { operation, path: path.to_owned(), source })
}

/// True if a read failed because the stored bytes are lost, as with a bad sector.
pub fn is_unreadable(error: &io::Error) -> bool {
    let context = error.get_ref().and_then(|inner| inner.downcast_ref::<FileError>());
    context.is_some_and(|FileError { operation, source, .. }| {
        *operation == READ && source.raw_os_error().is_some_and(|number| UNREADABLE_ERRORS.contains(&number))
    })
}
