//! Formats the `ts` field: local time with microseconds, followed by `Z` for UTC or an offset such as `+0100`.

use jiff::{ZonedDateTime, tz::Offset};

pub fn timestamp(moment: &ZonedDateTime) -> String {
    let fraction = moment.subsec_nanosecond() / 1000;
    let date_time = moment.strftime("%Y-%m-%dT%H:%M:%S");
    format!("{date_time}.{fraction:06}{}", zone(moment.offset()))
}

fn zone(offset: Offset) -> String {
    if offset.seconds() == 0 {
        return "Z".to_string();
    }

    let minutes = offset.seconds() / 60;
    let sign = if offset.seconds() < 0 { '-' } else { '+' };
    format!("{sign}{:02}{:02}", minutes.abs() / 60, minutes.abs() % 60)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::Timestamp;

    #[test]
    fn shows_six_digits_and_the_zone() {
        let moment = Timestamp::new(1_767_409_445, 678_901_999).expect("in range");
        for (offset_seconds, expected) in [
            (0, "2026-01-03T03:04:05.678901Z"),
            (3600, "2026-01-03T04:04:05.678901+0100"),
            (-34_200, "2026-01-02T17:34:05.678901-0930"),
        ] {
            let offset = Offset::from_seconds(offset_seconds).expect("in range");
            assert_eq!(timestamp(&moment.to_zoned_datetime(offset.to_time_zone())), expected);
        }
    }
}
