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
    is_count_given: bool,
}

impl RetentionOptions<'_> {
    pub fn parse(flags: &Flags) -> RetentionOptions<'_> {
        RetentionOptions {
            keep_for: flags.string("keep-for"),
            keep_chains: flags.uint("keep-chains") as usize,
            is_count_given: flags.changed("keep-chains"),
        }
    }

    /// Returns `None` if nothing expires. Refuses the ages that an operator may have meant to be much longer.
    pub fn resolve(&self) -> Result<Option<Retention>, Failure> {
        let text = self.keep_for.trim();
        if self.keep_chains == 0 {
            return Err(bad_args("--keep-chains must be at least 1"));
        } else if text == "forever" {
            return Ok(None);
        }

        let age = duration("keep-for", text)?;
        if age.is_zero() && !self.is_count_given {
            return Err(bad_args(
                "--keep-for 0 would delete all but the newest chains; write --keep-for forever to delete nothing, or add \
                 --keep-chains to keep only that many",
            ));
        }
        if let Some(number) = text.strip_suffix('m').and_then(|number| number.trim().parse::<u32>().ok()) {
            return Err(bad_args(format!(
                "--keep-for {text} could be months or minutes; write {}d or {number}min",
                u64::from(number) * 31
            )));
        }
        Ok(Some(Retention { age, count: self.keep_chains }))
    }
}
