//! Formats operating system errors as Go does.

use std::{fmt::Display, io};

/// The error's text without Rust's suffix ` (os error 2)`, and with a lower-case first letter:
/// `no such file or directory`. An error without an OS error code keeps its text.
pub fn os_error(error: &io::Error) -> String {
    let text = error.to_string();
    if error.raw_os_error().is_none() {
        return text;
    }

    let text = text.split(" (os error ").next().unwrap_or_default();
    let mut chars = text.chars();
    match chars.next() {
        // Keep the case of a leading acronym such as `I/O`.
        Some(first) if !chars.as_str().starts_with('/') => first.to_lowercase().chain(chars).collect(),
        _ => text.to_string(),
    }
}

/// For `map_err`: puts the operation and its resource before an error, as in `start thread wal: REASON`. The error keeps
/// its kind.
pub fn os_context(operation: impl Display) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{operation}: {}", os_error(&error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_go() {
        for (code, text) in [
            (2, "no such file or directory"),
            (13, "permission denied"),
            (5, "input/output error"),
            (111, "connection refused"),
            (98, "address already in use"),
            (28, "no space left on device"),
        ] {
            assert_eq!(os_error(&io::Error::from_raw_os_error(code)), text);
        }
        assert_eq!(os_error(&io::Error::other("Odd")), "Odd");
    }

    #[test]
    fn a_context_keeps_the_kind() {
        let error = os_context("start thread wal")(io::Error::from_raw_os_error(11));
        assert_eq!(error.to_string(), "start thread wal: resource temporarily unavailable");
        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
    }
}
