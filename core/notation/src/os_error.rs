//! Formats operating system errors as Go does.

use std::io;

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
}
