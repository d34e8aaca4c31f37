//! A backend for the `log` crate that writes etcd's (zap's) JSON or console format. Start reading at [`install`].
//!
//! `log::warn!(count = 3; "message")` becomes
//! `{"level":"warn","ts":"…","caller":"reports/slow.rs:7","msg":"message","count":3}`. Fields keep their order. Numbers are
//! bare, text and `:%` values are quoted, and lists use `:serde`. Errors go under the key `error`. The targets `raft`
//! and `bbolt` appear as `logger`. Levels from `error` up add `stacktrace`.
//!
//! [`fatal!`] and [`panic_line!`] add the two levels that `log` lacks. They do not end the process.
//!
//! Logging never waits: each output has a bounded queue and a thread. Call [`flush`] before the process ends or executes
//! a program. Each line is a single write. Installing a logger replaces the previous one.

pub mod audit;
pub mod fault;
mod followed;
mod journal;
mod outputs;
mod queue;
mod rotated;
mod rotation;
mod sampling;

pub use outputs::{JOURNAL, SinkError};
pub use queue::dropped_lines;
pub use rotation::Rotation;
pub use zap::{FATAL, Level, PANIC};

use jiff::{Timestamp, ZonedDateTime, tz::TimeZone};
use outputs::Outputs;
use queue::Entry;
use sampling::Sampler;
use std::{
    panic,
    sync::{
        Arc, OnceLock, RwLock,
        atomic::{AtomicU8, Ordering},
    },
    time::{SystemTime, UNIX_EPOCH},
};
use zap::{Line, console, json};

/// Exit code for an invalid configuration or a failed start.
pub const EXIT_FAILURE: u8 = 1;
/// Exit code for a command line that cannot be parsed, and for cases in which etcd panics.
pub const EXIT_USAGE: u8 = 2;

/// Initial capacity of a line's buffer. It fits the startup summary, the longest usual line.
const LINE_BYTES_TYPICAL: usize = 2048;

/// Writes a line at level `fatal`. The caller ends the process with exit code 1.
#[macro_export]
macro_rules! fatal {
    ($($arg:tt)+) => { log::error!(target: $crate::FATAL, $($arg)+) };
}

/// Writes a line at level `panic`. The caller ends the process with exit code 2.
#[macro_export]
macro_rules! panic_line {
    ($($arg:tt)+) => { log::error!(target: $crate::PANIC, $($arg)+) };
}

/// `--log-format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Console,
}

/// The settings from the logging flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub level: Level,
    pub format: Format,
    /// Any of `default`, `stderr`, `stdout` and file paths; or [`JOURNAL`] as the only output. If the list contains
    /// `/dev/null`, nothing is logged to any output.
    pub outputs: Vec<String>,
    /// `None` if rotation is disabled.
    pub rotation: Option<Rotation>,
}

impl Default for Settings {
    /// The settings used until the flags are parsed: `info`, JSON, stderr.
    fn default() -> Settings {
        Settings {
            level: Level::Info,
            format: Format::Json,
            outputs: vec!["stderr".to_string()],
            rotation: None,
        }
    }
}

/// Opens the outputs and installs the logger, replacing any previous one.
pub fn install(settings: &Settings) -> Result<(), SinkError> {
    // The previous logger may have lines for the same outputs.
    if LOGGER.get().and_then(Logger::core).is_some_and(|core| core.has_own_outputs) {
        flush();
    }

    let outputs = Outputs::open(&settings.outputs, settings.rotation.as_ref())?;
    let core = Core {
        level: AtomicU8::new(settings.level as u8),
        format: settings.format,
        sampler: (!outputs.is_journal()).then(Sampler::default),
        has_own_outputs: settings.outputs != Settings::default().outputs,
        outputs,
    };

    let logger = LOGGER.get_or_init(|| Logger { core: RwLock::new(None) });
    *logger.core.write().expect(LOCK_HELD) = Some(Arc::new(core));
    // Registration fails on every call but the first. That is harmless: this same logger is then already registered.
    let _ = log::set_logger(logger);
    log::set_max_level(settings.level.filter());
    Ok(())
}

/// Waits until the lines logged so far are written. An output that is blocked delays this by a few seconds at most.
pub fn flush() {
    audit::flush();
    if let Some(core) = LOGGER.get().and_then(Logger::core) {
        core.outputs.flush();
    }
}

/// Makes a panic write its message and stack after the queued lines. A direct write would wait for a blocked stderr for good.
pub fn flush_on_panic() {
    let previous_hook = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        let text = platform::describe_panic(panic);
        if outputs::write_to_stderr(Level::Panic, text.into()) { flush() } else { previous_hook(panic) }
    }));
}

/// The line that stands in place of dropped ones.
fn gap_entry(lines: u64) -> Entry {
    let action = "check journald, the container runtime, or the disk of the log file";
    let fields = [("dropped-lines", log::kv::Value::from(lines)), ("action", action.into())];
    let line = Line {
        level: Level::Warn,
        logger: None,
        caller: format!("src/lib.rs:{}", line!()),
        message: "dropped log lines because this output was blocked".into(),
        fields: &fields,
        stack: None,
    };
    encode(line, LOGGER.get().and_then(Logger::core).map_or(Format::Json, |core| core.format))
}

fn encode(line: Line<'_>, format: Format) -> Entry {
    let mut text = Vec::with_capacity(LINE_BYTES_TYPICAL);
    match format {
        Format::Json => json::encode(&line, &now_text(), &mut text),
        Format::Console => console::encode(&line, &now_text(), &mut text),
    }
    // A queue limits the lengths of its lines, not their capacities.
    text.shrink_to_fit();
    Entry { level: line.level, caller: line.caller, text }
}

/// Changes the level of the installed log while it runs.
pub fn set_level(level: Level) {
    if let Some(core) = LOGGER.get().and_then(Logger::core) {
        core.level.store(level as u8, Ordering::Relaxed);
        log::set_max_level(level.filter());
    }
}

/// Formats Unix milliseconds as a log timestamp.
pub fn time_text(unix_ms: u64) -> String {
    let moment = i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    zap::timestamp(&moment.unwrap_or_default().to_zoned_datetime(TimeZone::system()))
}

fn now_text() -> String {
    zap::timestamp(&ZonedDateTime::now())
}

const LOCK_HELD: &str = "nothing that holds this lock can panic";
static LOGGER: OnceLock<Logger> = OnceLock::new();

struct Logger {
    /// Written only when [`install`] replaces the logger.
    core: RwLock<Option<Arc<Core>>>,
}

struct Core {
    level: AtomicU8,
    format: Format,
    outputs: Outputs,
    /// False if the only output is stderr, whose queue the next logger takes over.
    has_own_outputs: bool,
    /// Drops frequently repeated lines. `None` if the output is the systemd journal. In that case no line is dropped,
    /// and stack traces are omitted.
    sampler: Option<Sampler>,
}

impl Logger {
    fn core(&self) -> Option<Arc<Core>> {
        self.core.read().expect(LOCK_HELD).clone()
    }
}

impl log::Log for Logger {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        let level = Level::of(metadata);
        self.core().is_some_and(|core| level.is_some_and(|l| l as u8 >= core.level.load(Ordering::Relaxed)))
    }

    fn log(&self, record: &log::Record<'_>) {
        let Some(level) = Level::of(record.metadata()) else { return };
        let Some(core) = self.core() else { return };
        if (level as u8) < core.level.load(Ordering::Relaxed) {
            return;
        }

        let mut line = Line::new(level, record);
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        match &core.sampler {
            Some(sampler) if !sampler.admits(level, &line.message, since_epoch) => return,
            Some(_) => {}
            None => line.stack = None,
        }

        core.outputs.write(encode(line, core.format));
    }

    fn flush(&self) {
        flush();
    }
}
