//! The reasons why a file or a command gives no list of hosts.

use notation::{GoDuration, os_error, quote};
use std::{io, process::ExitStatus};

#[derive(Debug, thiserror::Error)]
pub(super) enum ListError {
    #[error("line {number} is not of the form http://host:port or name=http://host:port: {}", quote(.line))]
    Line { number: usize, line: String },
    #[error("{}", os_error(.0))]
    Read(io::Error),
    #[error(transparent)]
    Encoding(#[from] notation::text::UnknownEncoding),
    #[error("not a regular file")]
    NotRegular,
    #[error("more than {0} bytes")]
    LargeFile(usize),
    #[error("cannot run {shell}: {}", os_error(.error))]
    NotStarted { shell: &'static str, error: io::Error },
    #[error(transparent)]
    Pipe(#[from] io::Error),
    #[error("more than {0} bytes of output")]
    LargeOutput(usize),
    #[error("{0}")]
    Exit(ExitStatus),
    #[error("not finished after {0}")]
    Timeout(GoDuration),
    #[error("it printed no host")]
    NoHost,
    /// A failure of a command that has written to its standard error.
    #[error("{error}; stderr: {stderr}")]
    Explained { error: Box<ListError>, stderr: String },
}
