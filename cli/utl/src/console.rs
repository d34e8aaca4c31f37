//! Writes log lines of level `info` and above to standard error in zap's console format, as etcd's tools do.
//!
//! Write errors are ignored.

use std::io::Write as _;

use jiff::ZonedDateTime;
use zap::{Level, Line, console};

struct Console;

/// Installs the logger for the whole process.
pub fn install() {
    static CONSOLE: Console = Console;
    log::set_logger(&CONSOLE).expect("installed once");
    log::set_max_level(Level::Info.filter());
}

impl log::Log for Console {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        Level::of(metadata).is_some_and(|level| level >= Level::Info)
    }

    fn log(&self, record: &log::Record<'_>) {
        let Some(level) = Level::of(record.metadata()) else { return };
        let mut line = Vec::new();
        console::encode(&Line::new(level, record), &timestamp(&ZonedDateTime::now()), &mut line);
        let _ignored = std::io::stderr().write_all(&line);
    }

    fn flush(&self) {}
}

/// Formats the time as in RFC 3339, with its UTC offset and whole seconds.
fn timestamp(moment: &ZonedDateTime) -> String {
    let zone = if moment.offset().seconds() == 0 { "Z" } else { "%:z" };
    moment.strftime(&format!("%Y-%m-%dT%H:%M:%S{zone}")).to_string()
}

#[cfg(test)]
mod tests {
    use jiff::{Timestamp, tz::Offset};

    use super::timestamp;

    #[test]
    fn timestamps() {
        let moment = Timestamp::new(1_767_409_445, 678_901_999).unwrap();
        for (seconds, text) in [
            (0, "2026-01-03T03:04:05Z"),
            (3600, "2026-01-03T04:04:05+01:00"),
            (-34_200, "2026-01-02T17:34:05-09:30"),
        ] {
            let zone = Offset::from_seconds(seconds).unwrap().to_time_zone();
            assert_eq!(timestamp(&moment.to_zoned_datetime(zone)), text);
        }
    }
}
