//! Times and durations as people type and read them.

use jiff::{
    SignedDuration, Span, SpanRelativeTo, Timestamp, ZonedDateTime,
    civil::{Date, DateTime, Time},
    tz::TimeZone,
};

/// Values of `TZ` for which UTC, the fallback on a machine without zone files, is right.
const UTC_NAMES: [&str; 6] = ["", "UTC", "Etc/UTC", "GMT", "Etc/GMT", "/etc/localtime"];

/// Refuses an unknown `TZ`, with which local times would silently be read and shown as UTC.
pub(crate) fn check_zone() -> Result<(), String> {
    check_zone_name(
        &std::env::var_os("TZ").unwrap_or_default().to_string_lossy(),
        TimeZone::try_system().is_ok(),
    )
}

fn check_zone_name(name: &str, is_known: bool) -> Result<(), String> {
    if is_known || UTC_NAMES.contains(&name.trim_start_matches(':')) {
        return Ok(());
    }
    Err(format!("unknown time zone TZ={name:?}; correct it, install tzdata, or set TZ=UTC"))
}

/// Prints a time in the local zone, in a form that [`parse`] reads back exactly.
pub fn show(time: Timestamp) -> String {
    time.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%dT%H:%M:%S%.3f%:z").to_string()
}

/// Reads RFC 3339, a local date and time, a time of today, or a duration with `ago`.
pub fn parse(text: &str, now: &ZonedDateTime) -> Result<Timestamp, String> {
    let text = text.trim();
    if let Some(length) = text.strip_suffix("ago") {
        return now.timestamp().checked_sub(parse_duration(length)?).map_err(|error| error.to_string());
    }

    let joined = text.replace(" UTC", "Z").replace(" Z", "Z").replace(" +", "+").replace(" -", "-");
    if let Ok(time) = joined.parse() {
        return Ok(time);
    }

    // A bare number would pass for an hour or a date, and is more likely a revision.
    let local = match (text.contains('-'), text.contains(':')) {
        _ if text.contains(['+', 'Z', 'z', '[']) || text.matches('-').count() % 2 == 1 => None,
        (true, true) => text.parse::<DateTime>().ok(),
        (true, false) => text.parse::<Date>().ok().map(DateTime::from),
        (false, true) => text.parse::<Time>().ok().map(|time| now.date().to_datetime(time)),
        (false, false) => None,
    };
    let Some(local) = local else {
        return Err(format!(
            "{text:?} is not a valid time; write it like 2026-03-01T14:30:00Z, \"2026-03-01 14:30\", 14:30:15 or \"10m ago\""
        ));
    };

    let instant = now.time_zone().to_ambiguous_timestamp(local).unambiguous();
    instant
        .map_err(|_| format!("the clocks were changed at {text:?}; add the offset from UTC, such as +01:00"))
}

/// Reads `90s`, `1h30m`, `7d` or `2 weeks`. A day has 24 hours.
pub fn parse_duration(text: &str) -> Result<SignedDuration, String> {
    let span = if text.trim() == "0" { Ok(Span::new()) } else { text.trim().parse::<Span>() };
    let length = span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let length = length.ok().filter(|length| !length.is_negative());
    length.ok_or_else(|| format!("{:?} is not a valid duration; write it like 90s, 1h30m or 7d", text.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Result<String, String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = "2026-07-01T10:00:00Z".parse::<Timestamp>().unwrap().to_zoned_datetime(zone);
        parse(text, &now).map(|time| time.to_string())
    }

    #[test]
    fn only_utc_needs_no_zone_file() {
        assert!(["", "UTC", ":Etc/UTC"].iter().all(|name| check_zone_name(name, false).is_ok()));
        assert!(check_zone_name("Europe/Berlin", false).is_err());
        assert!(check_zone_name("Europe/Berlin", true).is_ok());
    }

    #[test]
    fn times_are_read_as_people_type_them() {
        for (text, utc) in [
            ("2026-03-01T14:30:00Z", "2026-03-01T14:30:00Z"),
            ("2026-03-01T14:30:00.250+02:00", "2026-03-01T12:30:00.25Z"),
            ("2026-03-01 14:30:00 UTC", "2026-03-01T14:30:00Z"),
            ("2026-03-01 14:30:00 -0500", "2026-03-01T19:30:00Z"),
            (" 2026-03-01 14:30 ", "2026-03-01T13:30:00Z"),
            ("2026-06-01T14:30:05", "2026-06-01T12:30:05Z"),
            ("2026-06-01", "2026-05-31T22:00:00Z"),
            ("11:59:30", "2026-07-01T09:59:30Z"),
            ("10m ago", "2026-07-01T09:50:00Z"),
            ("1h30m ago", "2026-07-01T08:30:00Z"),
            ("2 days ago", "2026-06-29T10:00:00Z"),
        ] {
            assert_eq!(at(text).as_deref(), Ok(utc), "{text}");
        }
        let now = Timestamp::from_millisecond(1_800_000_000_123).unwrap();
        assert_eq!(at(&show(now)), Ok(now.to_string()));
    }

    #[test]
    fn a_doubtful_time_is_refused() {
        for text in [
            "",
            "10m",
            "12",
            "20260301",
            "-5m ago",
            "1 month ago",
            "14:30+02:00",
            "14:30-02:00",
            "2026-02-30 10:00",
            "03/01/2026",
        ] {
            assert!(at(text).is_err(), "{text}");
        }
        for text in ["2026-03-29 02:30", "2026-10-25 02:30"] {
            assert!(at(text).unwrap_err().contains("clocks were changed"), "{text}");
        }
    }
}
