//! Reads the flags that several commands have.

use cobra::{
    exit::{Failure, bad_args},
    flag::Flags,
};
use jiff::SignedDuration;

use crate::{
    flags::FROM, location::StoreAccess, moment::parse_duration, retention::Retention, source::Source,
};

/// Parses `text`, the value of the flag `name`.
pub fn duration(name: &str, text: &str) -> Result<SignedDuration, Failure> {
    parse_duration(text).map_err(|reason| bad_args(format!("--{name}: {reason}")))
}

/// The store in `--from`.
pub struct StoreOptions<'a> {
    url: &'a str,
    access: StoreAccess,
}

impl StoreOptions<'_> {
    pub fn parse(flags: &Flags) -> StoreOptions<'_> {
        StoreOptions { url: flags.string(FROM.name), access: StoreAccess::parse(flags) }
    }

    pub fn open(&self) -> Result<Source, Failure> {
        Source::open_with(self.url, &self.access)
    }
}

pub struct RetentionOptions<'a> {
    keep_for: &'a str,
    keep_chains: usize,
}

impl RetentionOptions<'_> {
    pub fn parse(flags: &Flags) -> RetentionOptions<'_> {
        RetentionOptions {
            keep_for: flags.string("keep-for"),
            keep_chains: flags.uint("keep-chains") as usize,
        }
    }

    /// Returns `None` if nothing expires.
    pub fn resolve(&self) -> Result<Option<Retention>, Failure> {
        match (self.keep_for, self.keep_chains) {
            (_, 0) => Err(bad_args("--keep-chains must be at least 1")),
            ("forever", _) => Ok(None),
            (age, count) => Ok(Some(Retention { age: duration("keep-for", age)?, count })),
        }
    }
}
