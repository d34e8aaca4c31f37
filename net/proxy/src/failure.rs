//! Startup errors, classified by where etcd prints them. [`crate::run`] prints them.

use std::fmt::Display;

/// An error after which the process exits with code 1.
#[derive(Debug, PartialEq, Eq)]
pub enum Failure {
    /// Printed verbatim on standard output.
    Out(String),
    /// Printed on standard error, followed by a newline.
    Err(String),
    /// An invalid command line, printed verbatim on standard error.
    Usage(String),
    /// The error has already been logged.
    Logged,
}

impl Failure {
    pub fn line(text: impl Display) -> Failure {
        Failure::Out(format!("{text}\n"))
    }

    pub fn error(text: impl Display) -> Failure {
        Failure::Err(text.to_string())
    }
}
