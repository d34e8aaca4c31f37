//! Flag definitions and their parsed values.

use std::collections::BTreeMap;

use notation::{
    GoDuration, parse_bool, parse_duration, parse_duration_with_days, parse_int, parse_list, parse_uint,
};

/// The definition of a flag.
#[derive(Debug, PartialEq, Eq)]
pub struct Flag {
    pub name: &'static str,
    /// One-letter form.
    pub short: Option<char>,
    pub kind: Kind,
    /// The default as the help shows it. It is parsed like a value on the command line.
    pub default: &'static str,
    pub usage: &'static str,
    /// Whether omitting the flag is a usage error.
    pub required: bool,
    /// A hidden flag works, but is not listed or completed.
    pub hidden: bool,
    /// True if a later value replaces an earlier one even in a [strict](crate::spec::Command::strict) program.
    pub overridable: bool,
    pub values: Values,
}

/// The values that shell completion offers for a flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Values {
    /// The shell's default completion.
    Any,
    OneOf(&'static [&'static str]),
    Directories,
}

/// Type of a flag's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Bool,
    Int,
    Uint,
    String,
    Duration,
    /// A duration that may also have the unit `d`.
    DurationWithDays,
    /// A comma-separated list. The first occurrence of the flag replaces the default; later ones append.
    Strings,
    /// A list with one item for each occurrence of the flag, commas included. It has no default.
    StringArray,
}

impl Kind {
    /// The type name that the help prints after the flag.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Kind::Bool => "",
            Kind::Int => "int",
            Kind::Uint => "uint",
            Kind::String => "string",
            Kind::Duration | Kind::DurationWithDays => "duration",
            Kind::Strings => "strings",
            Kind::StringArray => "stringArray",
        }
    }
}

impl Flag {
    pub const fn new(name: &'static str, kind: Kind, default: &'static str, usage: &'static str) -> Flag {
        Flag {
            name,
            short: None,
            kind,
            default,
            usage,
            required: false,
            hidden: false,
            overridable: false,
            values: Values::Any,
        }
    }

    pub const fn bool(name: &'static str, usage: &'static str) -> Flag {
        Flag::new(name, Kind::Bool, "false", usage)
    }

    pub const fn int(name: &'static str, usage: &'static str) -> Flag {
        Flag::new(name, Kind::Int, "0", usage)
    }

    pub const fn string(name: &'static str, default: &'static str, usage: &'static str) -> Flag {
        Flag::new(name, Kind::String, default, usage)
    }

    /// Sets the one-letter form.
    pub const fn short(self, short: char) -> Flag {
        Flag { short: Some(short), ..self }
    }

    pub const fn required(self) -> Flag {
        Flag { required: true, ..self }
    }

    pub const fn hidden(self) -> Flag {
        Flag { hidden: true, ..self }
    }

    /// For a flag that a shipped unit or chart sets before the user's arguments, or that a hint appends.
    pub const fn overridable(self) -> Flag {
        Flag { overridable: true, ..self }
    }

    /// Sets the values that completion offers.
    pub const fn values(self, values: Values) -> Flag {
        Flag { values, ..self }
    }

    /// The value implied by `--name` without `=`, or `None` if the flag needs an argument.
    #[must_use]
    pub fn bare_value(&self) -> Option<&'static str> {
        (self.kind == Kind::Bool).then_some("true")
    }

    /// Whether the default is the zero value of the flag's type. The help omits such a default.
    #[must_use]
    pub fn default_is_zero(&self) -> bool {
        match self.kind {
            Kind::Bool => self.default == "false",
            Kind::Int | Kind::Uint => self.default == "0",
            Kind::String | Kind::Strings | Kind::StringArray => self.default.is_empty(),
            Kind::Duration | Kind::DurationWithDays => matches!(self.default, "0" | "0s"),
        }
    }
}

/// A parsed value.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Value {
    Bool(bool),
    Int(i64),
    Uint(u64),
    String(String),
    Duration(GoDuration),
    Strings(Vec<String>),
}

fn parse(kind: Kind, text: &str, is_strict: bool) -> Result<Value, String> {
    // With the base 0, the prefix decides, and a leading zero means octal.
    let base = if is_strict { 10 } else { 0 };
    Ok(match kind {
        Kind::Bool => Value::Bool(parse_bool(text).map_err(|error| error.to_string())?),
        Kind::Int => Value::Int(parse_int(text, base).map_err(|error| error.to_string())?),
        Kind::Uint => Value::Uint(parse_uint(text, base, u64::MAX).map_err(|error| error.to_string())?),
        Kind::String => Value::String(text.to_owned()),
        Kind::StringArray => Value::Strings(vec![text.to_owned()]),
        Kind::Duration => Value::Duration(parse_duration(text).map_err(|error| error.to_string())?),
        Kind::DurationWithDays => {
            Value::Duration(parse_duration_with_days(text).map_err(|error| error.to_string())?)
        }
        Kind::Strings => {
            let items = parse_list(text).map_err(|error| error.to_string())?;
            Value::Strings(items.iter().map(|item| item.trim().to_owned()).collect())
        }
    })
}

/// The flags visible to one command, with their values.
#[derive(Debug, Clone, Default)]
pub struct Flags {
    entries: BTreeMap<&'static str, Entry>,
}

#[derive(Debug, Clone)]
struct Entry {
    flag: &'static Flag,
    value: Value,
    /// True once the flag has been set, even if to its default value.
    changed: bool,
    /// See [`Flags::make_strict`].
    is_strict: bool,
}

impl Flags {
    /// Creates a set with every flag at its default.
    #[must_use]
    pub fn new(visible: impl IntoIterator<Item = &'static Flag>) -> Flags {
        let mut entries = BTreeMap::new();
        for flag in visible {
            let value = match flag.kind {
                Kind::StringArray => Value::Strings(Vec::new()),
                kind => parse(kind, flag.default, false)
                    .unwrap_or_else(|error| unreachable!("default of --{}: {error}", flag.name)),
            };
            entries.insert(flag.name, Entry { flag, value, changed: false, is_strict: false });
        }
        Flags { entries }
    }

    /// Departs from pflag for these flags: numbers are decimal, and a second value does not replace the first in silence.
    pub(crate) fn make_strict(&mut self, flags: impl Iterator<Item = &'static Flag>) {
        flags.for_each(|flag| self.entry_mut(flag.name).is_strict = true);
    }

    #[must_use]
    pub fn lookup(&self, name: &str) -> Option<&'static Flag> {
        self.entries.get(name).map(|entry| entry.flag)
    }

    /// The names of the flags that were set.
    pub fn given(&self) -> impl Iterator<Item = &'static str> {
        self.entries.keys().copied().filter(|name| self.changed(name))
    }

    #[must_use]
    pub fn lookup_short(&self, short: char) -> Option<&'static Flag> {
        self.entries.values().map(|entry| entry.flag).find(|flag| flag.short == Some(short))
    }

    /// Returns the names of the required flags that were not set, in alphabetical order.
    pub(crate) fn missing(&self) -> Vec<&'static str> {
        let missing = self.entries.values().filter(|entry| entry.flag.required && !entry.changed);
        missing.map(|entry| entry.flag.name).collect()
    }

    /// Parses `text` and sets the flag, which must belong to this set.
    ///
    /// # Errors
    /// `text` is invalid for the flag's type; that message matches Go's. Or a strict flag already has another value.
    pub fn set(&mut self, flag: &'static Flag, text: &str) -> Result<(), String> {
        let entry = self.entry_mut(flag.name);
        let value = parse(flag.kind, text, entry.is_strict)?;
        // Nobody expects two values of a switch to add up, and an empty value comes from an unset variable.
        let is_final = entry.is_strict
            && entry.changed
            && !flag.overridable
            && flag.kind != Kind::Bool
            && entry.value != Value::String(String::new());

        match (&mut entry.value, value) {
            (Value::Strings(list), Value::Strings(more)) if entry.changed => list.extend(more),
            (slot, value) if is_final && *slot != value => {
                return Err("it takes only one value, and was already given another".into());
            }
            (slot, value) => *slot = value,
        }
        entry.changed = true;
        Ok(())
    }

    /// Whether the flag was set.
    #[must_use]
    pub fn changed(&self, name: &str) -> bool {
        self.entry(name).changed
    }

    #[must_use]
    pub fn bool(&self, name: &str) -> bool {
        matches!(self.entry(name).value, Value::Bool(true))
    }

    #[must_use]
    pub fn int(&self, name: &str) -> i64 {
        match self.entry(name).value {
            Value::Int(value) => value,
            _ => unreachable!("--{name} is no int"),
        }
    }

    #[must_use]
    pub fn uint(&self, name: &str) -> u64 {
        match self.entry(name).value {
            Value::Uint(value) => value,
            _ => unreachable!("--{name} is no uint"),
        }
    }

    #[must_use]
    pub fn string(&self, name: &str) -> &str {
        match &self.entry(name).value {
            Value::String(value) => value,
            _ => unreachable!("--{name} is no string"),
        }
    }

    #[must_use]
    pub fn duration(&self, name: &str) -> GoDuration {
        match self.entry(name).value {
            Value::Duration(value) => value,
            _ => unreachable!("--{name} is no duration"),
        }
    }

    #[must_use]
    pub fn strings(&self, name: &str) -> &[String] {
        match &self.entry(name).value {
            Value::Strings(value) => value,
            _ => unreachable!("--{name} is no list"),
        }
    }

    /// Formats a flag's value as Go does.
    #[must_use]
    pub fn text(&self, name: &str) -> String {
        match &self.entry(name).value {
            Value::Bool(value) => value.to_string(),
            Value::Int(value) => value.to_string(),
            Value::Uint(value) => value.to_string(),
            Value::String(value) => value.clone(),
            Value::Duration(value) => value.to_string(),
            Value::Strings(value) => format!("[{}]", value.join(",")),
        }
    }

    fn entry(&self, name: &str) -> &Entry {
        self.entries.get(name).unwrap_or_else(|| unreachable!("--{name} is not in the table"))
    }

    fn entry_mut(&mut self, name: &str) -> &mut Entry {
        self.entries.get_mut(name).unwrap_or_else(|| unreachable!("--{name} is not in the table"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    static LIST: Flag = Flag::new("list", Kind::Strings, "x", "");

    #[test]
    fn an_array_takes_each_value_as_it_is() {
        static ARRAY: Flag = Flag::new("array", Kind::StringArray, "", "");
        let mut flags = Flags::new([&ARRAY]);
        assert!(flags.strings("array").is_empty());
        flags.set(&ARRAY, "a,b").unwrap();
        flags.set(&ARRAY, "").unwrap();
        assert_eq!(flags.strings("array"), ["a,b", ""]);
    }

    #[test]
    fn a_list_drops_its_default_and_then_grows() {
        let mut flags = Flags::new([&LIST]);
        assert_eq!(flags.text("list"), "[x]");
        flags.set(&LIST, "a,b").unwrap();
        flags.set(&LIST, "c").unwrap();
        assert_eq!(flags.strings("list"), ["a", "b", "c"]);
        assert!(flags.changed("list"));
    }

    #[test]
    fn a_strict_flag_is_decimal_and_takes_one_value() {
        static FLAGS: [Flag; 5] = [
            Flag::int("rev", ""),
            Flag::new("index", Kind::Uint, "0", ""),
            Flag::string("to", "", ""),
            Flag::string("after", "", "").overridable(),
            Flag::bool("apply", ""),
        ];
        for (name, values, usual, strict) in [
            ("rev", &["010"][..], "8", Some("10")),
            ("index", &["010"], "8", Some("10")),
            ("rev", &["1", "2"], "2", None),
            ("rev", &["1", "1"], "1", Some("1")),
            ("to", &["a", "b"], "b", None),
            ("to", &["", "b"], "b", Some("b")),
            ("after", &["a", "b"], "b", Some("b")),
            ("apply", &["true", "false"], "false", Some("false")),
        ] {
            let read = |strict: &'static [Flag]| {
                let mut flags = Flags::new(&FLAGS);
                flags.make_strict(strict.iter());
                let flag = flags.lookup(name).unwrap();
                values.iter().try_for_each(|value| flags.set(flag, value)).ok().map(|()| flags.text(name))
            };
            assert_eq!(
                (read(&[]).as_deref(), read(&FLAGS).as_deref()),
                (Some(usual), strict),
                "{name} {values:?}"
            );
        }
    }
}
