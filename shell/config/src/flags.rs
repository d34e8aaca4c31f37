//! The flags of `etcd`, defined in [`table::rows`] and read from the command line, `ETCD_*` variables or a
//! configuration file. `config` validates their combination. Start reading at [`parse`].
//!
//! Every flag of etcd 3.7.5 has exactly one row, and each value in [`Flags`] has the type of its row.

mod command_line;
pub mod environment;
pub mod file;
pub(crate) mod former;
pub mod gates;
pub mod help;
pub mod hidden;
pub mod table;
mod value;

pub use command_line::{ParseError, Parsed, parse};
pub use value::Value;

use gates::Gates;
use notation::{GoDuration, Url};
use std::collections::{BTreeMap, BTreeSet};
use table::Row;

/// The paths of keys in the configuration file that set nothing, each with the items of its value.
type IgnoredKeys = BTreeMap<String, Vec<String>>;

/// A value for every flag, and the set of flags that the user gave explicitly. Only the `config` module can look flags
/// up by name.
#[derive(Clone, Debug)]
pub struct Flags {
    /// One value per flag, in the order of [`table::rows`].
    values: Vec<Value>,
    given: BTreeSet<&'static str>,
    pub(super) unknown_keys: IgnoredKeys,
    /// The keys that a later duplicate has replaced.
    pub(super) replaced_keys: IgnoredKeys,
    /// The configuration file's durations without a unit that the operator may have meant otherwise, as they were read.
    pub(super) doubtful_durations: Vec<(&'static Row, GoDuration)>,
}

impl Default for Flags {
    fn default() -> Flags {
        let values = table::rows().map(|row| row.default_value()).collect();
        Flags {
            values,
            given: BTreeSet::new(),
            unknown_keys: BTreeMap::new(),
            replaced_keys: BTreeMap::new(),
            doubtful_durations: Vec::new(),
        }
    }
}

impl Flags {
    /// Sets a flag from its text. The error is only the reason, such as `parse error`; the caller adds the flag's name.
    pub(super) fn set(&mut self, row: &'static Row, text: &str) -> Result<(), String> {
        let value = &mut self.values[Flags::index(row.name)];
        if row.is_own() { row.kind.set_own(value, text) } else { row.kind.set(value, text) }?;
        self.given.insert(row.name);
        Ok(())
    }

    /// Sets a flag to an already parsed value, which must have the type `row.kind`.
    pub(super) fn put(&mut self, row: &'static Row, value: Value) {
        self.values[Flags::index(row.name)] = value;
        self.given.insert(row.name);
    }

    /// Replaces the value, unless the flag is given.
    pub(super) fn set_default(&mut self, name: &str, value: Value) {
        if !self.is_given(name) {
            self.values[Flags::index(name)] = value;
        }
    }

    /// Empties the value, without changing whether the flag counts as given.
    pub(super) fn clear(&mut self, name: &str) {
        self.values[Flags::index(name)] = table::find(name).kind.empty();
    }

    /// Restores the default, without changing whether the flag counts as given.
    pub(super) fn reset(&mut self, name: &str) {
        self.values[Flags::index(name)] = table::find(name).default_value();
    }

    /// Copies a flag from `other`, and marks it as given if it was given there.
    pub(super) fn take_from(&mut self, other: &Flags, name: &str) {
        self.values[Flags::index(name)] = other.value(name).clone();
        if let Some(name) = other.given.get(name) {
            self.given.insert(name);
        }
    }

    /// True if the flag was set on the command line, in the environment or in the configuration file.
    pub(super) fn is_given(&self, name: &str) -> bool {
        self.given.contains(name)
    }

    /// Returns the names of the flags that were given, sorted.
    pub(super) fn given(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.given.iter().copied()
    }

    /// The value of a flag. Panics for an unknown name; callers pass literals.
    pub(super) fn value(&self, name: &str) -> &Value {
        &self.values[Flags::index(name)]
    }

    /// The items of a switch, a text or a list of texts. `false` and an empty text have none.
    pub(super) fn items(&self, name: &str) -> Vec<String> {
        let items = match self.value(name) {
            Value::Bool(value) => value.then(|| value.to_string()).into_iter().collect(),
            Value::Text(value) => vec![value.clone()],
            Value::Texts(values) => values.clone(),
            other => panic!("flag {name} is {other:?}"),
        };
        items.into_iter().filter(|item| !item.is_empty()).collect()
    }

    /// True if the flag has [`Flags::items`].
    pub(super) fn is_on(&self, name: &str) -> bool {
        !self.items(name).is_empty()
    }

    fn index(name: &str) -> usize {
        table::rows().position(|row| row.name == name).unwrap_or_else(|| panic!("{name} is not in the table"))
    }

    // Like the other typed getters, this panics if the flag has a different type.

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
