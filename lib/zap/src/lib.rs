//! Encodes records of the `log` crate in the JSON and console formats of zap, etcd's logging library. Start reading at
//! [`Line`].
//!
//! The caller filters records, supplies the time and writes the output. Fields keep their order. Numbers are unquoted.
//! Strings, and values logged as `key:% = value`, are quoted. A list must be logged as `key:serde = list`.

pub mod console;
pub mod json;
mod timestamp;

pub use timestamp::timestamp;

use std::fmt;

/// The `log` crate has no level `fatal`. An error record with this target is printed at that level.
pub const FATAL: &str = "etcd::fatal";
/// The `log` crate has no level `panic`. An error record with this target is printed at that level.
pub const PANIC: &str = "etcd::panic";
/// Log targets that are printed under the key `logger`.
const NAMED_LOGGERS: [&str; 2] = ["raft", "bbolt"];

/// zap's levels, lowest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Level {
    Debug,
    Info,
    Warn,
    Error,
    DPanic,
    Panic,
    Fatal,
}

impl Level {
    pub const ALL: [Level; 7] =
        [Level::Debug, Level::Info, Level::Warn, Level::Error, Level::DPanic, Level::Panic, Level::Fatal];

    /// Parses a value of `--log-level`, ignoring case. `warning` means `warn`, and the empty string means `info`.
    pub fn parse(text: &str) -> Option<Level> {
        let lower = text.to_lowercase();
        match lower.as_str() {
            "" => Some(Level::Info),
            "warning" => Some(Level::Warn),
            _ => Level::ALL.into_iter().find(|level| level.as_str() == lower),
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Level::Debug => "debug",
            Level::Info => "info",
            Level::Warn => "warn",
            Level::Error => "error",
            Level::DPanic => "dpanic",
            Level::Panic => "panic",
            Level::Fatal => "fatal",
        }
    }

    /// The record's level; `None` for trace, which etcd does not know.
    pub fn of(metadata: &log::Metadata<'_>) -> Option<Level> {
        match (metadata.level(), metadata.target()) {
            (log::Level::Error, FATAL) => Some(Level::Fatal),
            (log::Level::Error, PANIC) => Some(Level::Panic),
            (log::Level::Error, _) => Some(Level::Error),
            (log::Level::Warn, _) => Some(Level::Warn),
            (log::Level::Info, _) => Some(Level::Info),
            (log::Level::Debug, _) => Some(Level::Debug),
            (log::Level::Trace, _) => None,
        }
    }

    /// The `log` crate's filter that enables this level.
    pub fn filter(self) -> log::LevelFilter {
        match self {
            Level::Debug => log::LevelFilter::Debug,
            Level::Info => log::LevelFilter::Info,
            Level::Warn => log::LevelFilter::Warn,
            Level::Error | Level::DPanic | Level::Panic | Level::Fatal => log::LevelFilter::Error,
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The parts of a log record that the JSON and console formats print.
pub struct Line<'a> {
    pub level: Level,
    pub logger: Option<&'a str>,
    /// `dir/file.rs:line`.
    pub caller: String,
    pub message: String,
    pub fields: &'a dyn log::kv::Source,
    /// The call site, formatted like a Go stack trace. Set for level `error` and above.
    pub stack: Option<String>,
}

impl<'a> Line<'a> {
    pub fn new(level: Level, record: &'a log::Record<'a>) -> Line<'a> {
        let file = record.file().unwrap_or("undefined");
        let number = record.line().unwrap_or(0);
        let stack = (level >= Level::Error)
            .then(|| format!("{}\n\t{file}:{number}", record.module_path().unwrap_or("undefined")));

        Line {
            level,
            logger: Some(record.target()).filter(|target| NAMED_LOGGERS.contains(target)),
            caller: format!("{}:{number}", short_path(file)),
            message: record.args().to_string(),
            fields: record.key_values(),
            stack,
        }
    }
}

/// The file's name and its directory. For a file directly in `src`, the crate's directory stands in for `src`.
fn short_path(path: &str) -> String {
    let Some((directories, file)) = path.rsplit_once('/') else { return path.to_owned() };
    let directories = directories.trim_suffix("/src");
    format!("{}/{file}", directories.rsplit('/').next().unwrap_or_default())
}

/// Encodes fields as a JSON object.
pub fn fields_text(fields: &dyn log::kv::Source) -> String {
    let mut out = Vec::new();
    let mut object = json::Object::new(&mut out, false);
    object.fields(fields);
    object.close();
    String::from_utf8(out).expect("the output is UTF-8")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_names_parse() {
        for (text, level) in [
            ("debug", Some(Level::Debug)),
            ("INFO", Some(Level::Info)),
            ("", Some(Level::Info)),
            ("warning", Some(Level::Warn)),
            ("dpanic", Some(Level::DPanic)),
            ("fatal", Some(Level::Fatal)),
            ("bad", None),
            ("trace", None),
        ] {
            assert_eq!(Level::parse(text), level, "{text}");
        }
    }

    #[test]
    fn callers_show_one_directory() {
        assert_eq!(short_path("shell/daemon/src/peers.rs"), "daemon/peers.rs");
        assert_eq!(short_path("shell/daemon/src/reports/slow.rs"), "reports/slow.rs");
        assert_eq!(short_path("src/server.rs"), "src/server.rs");
        assert_eq!(short_path("server.rs"), "server.rs");
    }
}
