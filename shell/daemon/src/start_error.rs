//! The error that ends a start. It becomes text only in the last log line of the process.

use crate::tokens;

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Step(startup::Error),
    /// The cause is always the environment: a flag or a key file.
    #[error(transparent)]
    Tokens(tokens::Error),
}

impl<E: Into<startup::Error>> From<E> for StartError {
    fn from(error: E) -> StartError {
        StartError::Step(error.into())
    }
}
