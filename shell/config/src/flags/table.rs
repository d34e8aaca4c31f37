//! The flag table: one row for each flag of etcd 3.7.5, each `quorate-…` flag, each file-only setting and each flag
//! of an earlier release. It is the single source of types, defaults, help texts, variable names and file keys.

mod clustering;
mod file_only;
pub(super) mod former;
mod member;
mod observing;
mod running;
mod security;

use super::value::{Kind, Value};

/// The sections of the `--help` output, in the order in which they are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    Member,
    Clustering,
    Security,
    Auth,
    Monitoring,
    Logging,
    Tracing,
    Features,
    Unsafe,
    /// Flags that etcd does not have.
    Quorate,
    /// Flags that the help omits.
    Hidden,
    /// Settings that exist only in the configuration file.
    FileOnly,
    /// Flags of etcd 3.4 to 3.6 that 3.7 lacks.
    Former,
}

impl Group {
    pub const LISTED: [Group; 10] = [
        Group::Member,
        Group::Clustering,
        Group::Security,
        Group::Auth,
        Group::Monitoring,
        Group::Logging,
        Group::Tracing,
        Group::Features,
        Group::Unsafe,
        Group::Quorate,
    ];

    pub fn title(self) -> &'static str {
        match self {
            Group::Member => "Member",
            Group::Clustering => "Clustering",
            Group::Security => "Security",
            Group::Auth => "Auth",
            Group::Monitoring => "Profiling and Monitoring",
            Group::Logging => "Logging",
            Group::Tracing => "Distributed tracing",
            Group::Features => "Features",
            Group::Unsafe => "Unsafe feature",
            Group::Quorate => "Quorate",
            Group::Hidden | Group::FileOnly | Group::Former => "",
        }
    }
}

#[derive(Debug)]
pub struct Row {
    pub name: &'static str,
    pub kind: Kind,
    /// The default as text; empty for the type's zero value.
    pub default: &'static str,
    pub group: Group,
    pub help: &'static str,
    /// Unit of the value; empty if it has none.
    pub unit: &'static str,
    /// Path of keys in the configuration file; `None` if the file cannot set it.
    pub yaml: Option<&'static str>,
}

const fn row(name: &'static str, kind: Kind, default: &'static str, group: Group, help: &'static str) -> Row {
    Row { name, kind, default, group, help, unit: "", yaml: Some(name) }
}

impl Row {
    const fn unit(mut self, unit: &'static str) -> Row {
        self.unit = unit;
        self
    }

    const fn yaml(mut self, path: &'static str) -> Row {
        self.yaml = Some(path);
        self
    }

    const fn no_yaml(mut self) -> Row {
        self.yaml = None;
        self
    }

    /// True for a flag that etcd never had, whose errors need not have Go's wording.
    pub(crate) fn is_own(&self) -> bool {
        self.name.starts_with("quorate-")
    }

    /// The environment variable that sets the flag.
    pub fn variable(&self) -> String {
        variable_of(self.name)
    }

    /// Parses the row's default. Panics if the default is invalid.
    pub fn default_value(&self) -> Value {
        let mut value = self.kind.empty();
        if !self.default.is_empty() {
            let set = self.kind.set(&mut value, self.default);
            set.unwrap_or_else(|reason| panic!("the table's default for --{}: {reason}", self.name));
        }
        value
    }
}

/// The environment variable of a flag.
pub fn variable_of(flag: &str) -> String {
    format!("ETCD_{}", flag.to_uppercase().replace('-', "_"))
}

/// All rows, in the order of the help.
pub fn rows() -> impl Iterator<Item = &'static Row> {
    let groups =
        [member::ROWS, clustering::ROWS, security::ROWS, observing::ROWS, running::ROWS, file_only::ROWS];
    groups.into_iter().flatten().chain(former::FLAGS.iter().map(|former| &former.row))
}

/// The rows that can be set on the command line and in the environment.
pub fn flags() -> impl Iterator<Item = &'static Row> {
    rows().filter(|row| row.group != Group::FileOnly)
}

/// Looks up a row. Panics for an unknown name; callers pass literals.
pub fn find(name: &str) -> &'static Row {
    rows().find(|row| row.name == name).unwrap_or_else(|| panic!("{name} is not in the table"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_default_parses_and_every_name_is_once() {
        let names: BTreeSet<_> = rows().map(|row| row.name).collect();
        assert_eq!(names.len(), rows().count());
        for row in rows() {
            row.default_value();
        }
    }

    #[test]
    fn groups_stand_together_in_the_order_of_the_help() {
        let mut seen: Vec<Group> = rows().map(|row| row.group).collect();
        seen.dedup();
        let mut expected = Group::LISTED.to_vec();
        expected.extend([Group::Hidden, Group::FileOnly, Group::Former]);
        assert_eq!(seen, expected);
    }

    #[test]
    fn variables_are_named_after_flags() {
        let row = rows().find(|row| row.name == "listen-client-urls").expect("in the table");
        assert_eq!(row.variable(), "ETCD_LISTEN_CLIENT_URLS");
        let row = rows().find(|row| row.name == "test.coverprofile").expect("in the table");
        assert_eq!(row.variable(), "ETCD_TEST.COVERPROFILE");
    }
}
