//! Reads the flags that several commands have.

use cobra::{exit::Failure, flag::Flags};
use jiff::SignedDuration;

use super::exits::bad_args;
use crate::{moment::parse_duration, retention::Retention};

pub fn duration(flags: &Flags, name: &str) -> Result<SignedDuration, Failure> {
    parse_duration(flags.string(name)).map_err(|reason| bad_args(format!("--{name}: {reason}")))
}

/// Returns `None` if nothing expires.
pub fn retention(flags: &Flags) -> Result<Option<Retention>, Failure> {
    match (flags.string("keep-for"), flags.uint("keep-chains") as usize) {
        (_, 0) => Err(bad_args("--keep-chains must be at least 1")),
        ("forever", _) => Ok(None),
        (_, count) => Ok(Some(Retention { age: duration(flags, "keep-for")?, count })),
    }
}
