//! The flags of the `etcd` program: one table ([`table::rows`]), read from the command line in Go's syntax, from `ETCD_*`
//! variables, or from a configuration file. Never judges whether values fit together; `config` does.
//!
//! Invariants: every flag of etcd 3.7.4 has exactly one row, and a row knows whether this build honours it; a value
//! in [`Flags`] has the type of its row. Start at [`parse`].

mod command_line;
pub mod environment;
pub mod file;
pub mod gates;
pub mod help;
pub mod table;
mod value;

pub use command_line::{ParseError, Parsed, parse};
pub use value::Value;

use gates::Gates;
use notation::{GoDuration, Url};
use std::collections::BTreeSet;
use table::Row;

/// A value for every flag, and which of them were given. Only `config` can look flags up by name.
#[derive(Clone, Debug)]
pub struct Flags {
    /// In the order of the table.
    values: Vec<Value>,
    given: BTreeSet<&'static str>,
}

impl Default for Flags {
    fn default() -> Flags {
        let values = table::rows().map(|row| row.default_value()).collect();
        Flags { values, given: BTreeSet::new() }
    }
}

impl Flags {
    /// Sets a flag from its text; the error is the bare reason.
    fn set(&mut self, row: &'static Row, text: &str) -> Result<(), String> {
        let value = &mut self.values[Flags::index(row.name)];
        row.kind.set(value, text)?;
        self.given.insert(row.name);
        Ok(())
    }

    /// Sets a flag whose value has the type of its row.
    fn put(&mut self, row: &'static Row, value: Value) {
        self.values[Flags::index(row.name)] = value;
        self.given.insert(row.name);
    }

    /// Takes the value away; whether the flag was given stays known.
    pub(super) fn clear(&mut self, name: &str) {
        self.values[Flags::index(name)] = table::find(name).kind.empty();
    }

    /// Puts the default in the value's place; whether the flag was given stays known.
    pub(super) fn reset(&mut self, name: &str) {
        self.values[Flags::index(name)] = table::find(name).default_value();
    }

    /// Takes over a flag of `other`, with whether it was given.
    pub(super) fn take_from(&mut self, other: &Flags, name: &str) {
        self.values[Flags::index(name)] = other.value(name).clone();
        if let Some(name) = other.given.get(name) {
            self.given.insert(name);
        }
    }

    /// Whether the flag was given, by whichever source.
    pub(super) fn is_given(&self, name: &str) -> bool {
        self.given.contains(name)
    }

    /// The flags that were given, by name.
    pub(super) fn given(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.given.iter().copied()
    }

    /// The value of a flag. Panics if the table has no such flag: names are literals.
    pub(super) fn value(&self, name: &str) -> &Value {
        &self.values[Flags::index(name)]
    }

    fn index(name: &str) -> usize {
        table::rows().position(|row| row.name == name).unwrap_or_else(|| panic!("{name} is not in the table"))
    }

    // The typed views panic if the row has another type, for the same reason.

    pub(super) fn bool(&self, name: &str) -> bool {
        match self.value(name) {
            Value::Bool(value) => *value,
            other => panic!("flag {name} is {other:?}"),
        }
    }
    pub(super) fn int(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Int(value) => *value,
            other => panic!("flag {name} is {other:?}"),
        }
    }
    pub(super) fn uint(&self, name: &str) -> u64 {
        match self.value(name) {
            Value::Uint(value) => *value,
            other => panic!("flag {name} is {other:?}"),
        }
    }
    pub(super) fn duration(&self, name: &str) -> GoDuration {
        match self.value(name) {
            Value::Duration(value) => *value,
            other => panic!("flag {name} is {other:?}"),
        }
    }
    pub(super) fn text(&self, name: &str) -> &str {
        match self.value(name) {
            Value::Text(value) => value,
            other => panic!("flag {name} is {other:?}"),
        }
    }
    pub(super) fn texts(&self, name: &str) -> &[String] {
        match self.value(name) {
            Value::Texts(value) => value,
            other => panic!("flag {name} is {other:?}"),
        }
    }
    pub(super) fn urls(&self, name: &str) -> &[Url] {
        match self.value(name) {
            Value::Urls(value) => value,
            other => panic!("flag {name} is {other:?}"),
        }
    }
    pub(super) fn gates(&self) -> &Gates {
        match self.value("feature-gates") {
            Value::Gates(gates) => gates,
            other => panic!("flag feature-gates is {other:?}"),
        }
    }
}

#[cfg(test)]
mod tests;
