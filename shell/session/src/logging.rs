//! Writes log lines to standard error in zap's JSON format, as etcd's tools do.
//!
//! The log level applies only to lines from the `log` facade; [`line()`] always writes.

use std::io::Write as _;

use jiff::ZonedDateTime;
use zap::{Level, Line, json, timestamp};

/// The logger name that `endpoint health` and `snapshot save` give the client's log lines, as in Go's etcdctl.
pub const CLIENT: &str = "client";
/// A logger name that silences a client: lines logged under it are discarded.
pub const SILENT: &str = "silent";
/// The logger name of the tools of `quorate`.
pub const TOOL: &str = "quorate";
const ENABLED_TARGETS: [&str; 3] = [client::DEFAULT_LOGGER, CLIENT, TOOL];

/// Writes a command's own log line, regardless of the log level.
pub fn line(level: Level, logger: Option<&str>, caller: &str, message: &str, fields: &[(&str, &str)]) {
    let caller = caller.to_owned();
    let message = message.to_owned();
    write(&Line { level, logger, caller, message, fields: &fields, stack: None });
}

/// Writes a line to standard error. Ignores write errors, because there is nowhere left to report them.
fn write(line: &Line<'_>) {
    let mut out = Vec::new();
    json::encode(line, &timestamp(&ZonedDateTime::now()), &mut out);
    let _ignored = std::io::stderr().lock().write_all(&out);
}

/// The backend of the `log` facade.
struct Logger;

static LOGGER: Logger = Logger;

/// Installs the logger at this level. A second call only changes the level.
pub fn install(level: Level) {
    let _already = log::set_logger(&LOGGER);
    log::set_max_level(level.filter());
}

impl log::Log for Logger {
    /// Accepts the lines of the `client` crate and of the tools, and drops those of their dependencies.
    fn enabled(&self, metadata: &log::Metadata) -> bool {
        ENABLED_TARGETS.contains(&metadata.target())
    }

    fn log(&self, record: &log::Record) {
        if let Some(level) = Level::of(record.metadata())
            && self.enabled(record.metadata())
        {
            write(&Line { logger: Some(record.target()), stack: None, ..Line::new(level, record) });
        }
    }

    fn flush(&self) {}
}
