//! The `--write-out` flag, which selects the output format.

use crate::exit::{self, Failure};
use crate::flag::{Flag, Flags, Values};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Fields,
    Json,
    Protobuf,
    Simple,
    Table,
}

const ALL: [Format; 5] = [Format::Fields, Format::Json, Format::Protobuf, Format::Simple, Format::Table];

pub const WRITE_OUT: Flag =
    Flag::string("write-out", "simple", "output format: fields, json, protobuf, simple or table")
        .short('w')
        .values(Values::OneOf(&["fields", "json", "protobuf", "simple", "table"]));

impl Format {
    /// Returns the format that `--write-out` selects.
    ///
    /// # Errors
    /// The format is unknown.
    pub fn of(flags: &Flags) -> Result<Format, Failure> {
        let name = flags.string(WRITE_OUT.name);
        let found = ALL.into_iter().find(|format| format.name() == name);
        found.ok_or_else(|| Failure::new(exit::BAD_FEATURE, "unsupported output format"))
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Format::Fields => "fields",
            Format::Json => "json",
            Format::Protobuf => "protobuf",
            Format::Simple => "simple",
            Format::Table => "table",
        }
    }

    /// The failure for a command that does not support this format.
    #[must_use]
    pub fn unsupported(self) -> Failure {
        Failure::new(exit::BAD_FEATURE, format!("{} not supported as output format", self.name()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_is_offered() {
        let Values::OneOf(offered) = WRITE_OUT.values else { panic!("a choice") };
        assert_eq!(offered, ALL.map(Format::name));
    }
}
