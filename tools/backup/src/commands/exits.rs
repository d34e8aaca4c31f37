//! The exit codes of the commands.

use cobra::exit::{self, Failure};

use crate::error::Error;

/// The exit code for a chain that is damaged, or that differs from the cluster.
pub const DAMAGED: i32 = exit::INVALID_INPUT;

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let code = match &error {
            Error::Follow(follow::Error::Interrupted) => exit::INTERRUPTED,
            error if error.is_damage() => DAMAGED,
            _ => exit::ERROR,
        };
        Failure::new(code, error)
    }
}
