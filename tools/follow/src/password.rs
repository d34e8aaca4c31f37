//! A password in a file that may change while a follower runs.

use std::{fs::File, io::Read as _, path::Path};

use notation::os_error;

use crate::Error;

/// Limits the bytes that are read of a file that was named by mistake. A password has at most 72.
const FILE_BYTES_MAX: u64 = 4096;

/// Returns the only line that is not blank, as a member does for its root password.
///
/// # Errors
/// The error names neither the content nor the path, which may be the password by mistake.
pub fn read_password(path: &Path) -> Result<String, Error> {
    let mut text = String::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text))
        .map_err(|error| Error::PasswordFile(os_error(&error)))?;

    let mut lines = text.trim_start_matches('\u{feff}').lines().filter(|line| !line.trim().is_empty());
    match (lines.next(), lines.next()) {
        (Some(line), None) => Ok(line.to_owned()),
        _ => Err(Error::PasswordFile("it must have one line".into())),
    }
}
