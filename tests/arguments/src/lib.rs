//! The command lines of the test programs and of `bench`.
//!
//! A program declares its [`Syntax`], and reads the values by name, without the dashes. This crate is separate from
//! `kit`, so that a program that starts no process, such as the simulation, builds without a TLS library.

use lexopt::{Arg, Parser, ValueExt};
use std::{collections::BTreeMap, fmt::Display, fs, ops::Range, path::PathBuf, str::FromStr};

/// The words that a program accepts. Each option may be repeated.
#[derive(Clone, Copy, Debug, Default)]
pub struct Syntax<'a> {
    /// Options without a value: `--tls`.
    pub switches: &'a [&'a str],
    /// Options with one value, which may begin with a dash: `--port 1`, `--port=1`, `--flag --log-level=warn`.
    pub options: &'a [&'a str],
    /// Options with all values up to the next option: `--server a b c`.
    pub lists: &'a [&'a str],
    /// Whether words may stand alone. After `--`, every word does.
    pub has_operands: bool,
}

/// A parsed command line. All errors are messages for the user that name the option.
#[derive(Clone, Debug, Default)]
pub struct Arguments {
    values: BTreeMap<String, Vec<String>>,
    operands: Vec<String>,
}

impl Arguments {
    /// Parses `words`, which exclude the program's name.
    pub fn parse(words: impl IntoIterator<Item = String>, syntax: Syntax) -> Result<Arguments, String> {
        Arguments::read(Parser::from_args(words), syntax).map_err(|error| error.to_string())
    }

    fn read(mut parser: Parser, syntax: Syntax) -> Result<Arguments, lexopt::Error> {
        let mut parsed = Arguments::default();
        while let Some(word) = parser.next()? {
            let (name, values) = match word {
                Arg::Long(name) if syntax.switches.contains(&name) => (name.to_owned(), Vec::new()),
                Arg::Long(name) if syntax.options.contains(&name) => (name.to_owned(), vec![parser.value()?]),
                Arg::Long(name) if syntax.lists.contains(&name) => {
                    (name.to_owned(), parser.values()?.collect())
                }
                Arg::Value(operand) if syntax.has_operands => {
                    parsed.operands.push(operand.string()?);
                    continue;
                }
                other => return Err(other.unexpected()),
            };
            let known = parsed.values.entry(name).or_default();
            for value in values {
                known.push(value.string()?);
            }
        }
        Ok(parsed)
    }

    /// Whether a switch or an option was given.
    pub fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// An option's last value.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.texts(name).last().map(String::as_str)
    }

    /// All values of an option, in order.
    pub fn texts(&self, name: &str) -> &[String] {
        self.values.get(name).map_or(&[], Vec::as_slice)
    }

    /// An option's last value, parsed.
    pub fn value<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, String> {
        Ok(self.values(name)?.pop())
    }

    /// Like [`Arguments::value`], with a default.
    pub fn value_or<T: FromStr<Err: Display>>(&self, name: &str, default: T) -> Result<T, String> {
        Ok(self.value(name)?.unwrap_or(default))
    }

    /// Like [`Arguments::value`], for an option that must be given.
    pub fn required<T: FromStr<Err: Display>>(&self, name: &str) -> Result<T, String> {
        self.value(name)?.ok_or_else(|| format!("--{name} is required"))
    }

    /// All values of an option, parsed.
    pub fn values<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Vec<T>, String> {
        let parse = |text: &String| text.parse().map_err(|error| format!("--{name} {text}: {error}"));
        self.texts(name).iter().map(parse).collect()
    }

    /// An option's last value, in the form `A..B`.
    pub fn range(&self, name: &str) -> Result<Option<Range<u64>>, String> {
        let bounds = |(start, end): (&str, &str)| Some(start.parse().ok()?..end.parse().ok()?);
        let parse =
            |text: &str| text.split_once("..").and_then(bounds).ok_or(format!("--{name} {text}: want A..B"));
        self.text(name).map(parse).transpose()
    }

    /// The values of a required option, as the absolute paths of files or directories that exist.
    pub fn files(&self, name: &str) -> Result<Vec<PathBuf>, String> {
        self.required::<String>(name)?;
        let resolve =
            |path: &String| fs::canonicalize(path).map_err(|error| format!("--{name} {path}: {error}"));
        self.texts(name).iter().map(resolve).collect()
    }

    /// The last of [`Arguments::files`].
    pub fn file(&self, name: &str) -> Result<PathBuf, String> {
        Ok(self.files(name)?.pop().expect("a required option has a value"))
    }

    /// The words that belong to no option.
    pub fn operands(&self) -> &[String] {
        &self.operands
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNTAX: Syntax =
        Syntax { switches: &["tls"], options: &["rounds", "flag"], lists: &["server"], has_operands: false };

    fn parse(line: &str, syntax: Syntax) -> Result<Arguments, String> {
        Arguments::parse(line.split_whitespace().map(str::to_owned), syntax)
    }

    #[test]
    fn values_belong_to_the_name_before_them() {
        let line = "--server a b --rounds 6 --rounds=7 --flag --x=1 --flag --tls --server c";
        let arguments = parse(line, SYNTAX).unwrap();
        assert_eq!(arguments.texts("server"), ["a", "b", "c"]);
        assert_eq!(arguments.texts("flag"), ["--x=1", "--tls"]);
        assert_eq!(arguments.value_or("rounds", 1), Ok(7));
        assert!(!arguments.has("tls"));
        let arguments = parse("--tls", SYNTAX).unwrap();
        assert!(arguments.has("tls"));
        assert_eq!(arguments.value_or("rounds", 1), Ok(1));
    }

    #[test]
    fn ranges_and_files_are_checked() {
        let arguments = parse("--server . .. --rounds 3..5 --flag absent", SYNTAX).unwrap();
        assert!(matches!(&arguments.files("server").unwrap()[..], [a, b] if a.parent() == Some(b)));
        assert_eq!(arguments.range("rounds"), Ok(Some(3..5)));
        assert!(arguments.range("flag").is_err() && arguments.file("flag").is_err());
        assert!(parse("", SYNTAX).unwrap().files("server").is_err());
    }

    #[test]
    fn every_word_after_two_dashes_is_an_operand() {
        let arguments = parse("a --tls -- b --rounds", Syntax { has_operands: true, ..SYNTAX }).unwrap();
        assert_eq!(arguments.operands(), ["a", "b", "--rounds"]);
    }

    #[test]
    fn incomplete_options_are_rejected() {
        for line in ["x --server a", "--server --rounds 7", "--rounds", "--seed 1", "-r", "--tls=1"] {
            assert!(parse(line, SYNTAX).is_err(), "{line}");
        }
        let arguments = parse("--rounds x", SYNTAX).unwrap();
        assert!(arguments.value::<u64>("rounds").unwrap_err().starts_with("--rounds x: "));
        assert_eq!(arguments.required::<String>("flag"), Err("--flag is required".to_owned()));
    }
}
