//! The dates in certificates and revocation lists.

use super::der::Reader;
use rustls::pki_types::UnixTime;
use std::fmt;
use time::{Date, Month, OffsetDateTime};

const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// Seconds since 1970, displayed as in RFC 3339.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timestamp(pub i64);

impl Timestamp {
    pub(super) fn is_next(input: &Reader) -> bool {
        input.next_is(UTC_TIME) || input.next_is(GENERALIZED_TIME)
    }

    pub(super) fn read(input: &mut Reader) -> Result<Timestamp, &'static str> {
        match input.any() {
            Some((UTC_TIME, text)) => parse(UTC_TIME, text).ok_or("x509: malformed UTCTime"),
            Some((GENERALIZED_TIME, text)) => {
                parse(GENERALIZED_TIME, text).ok_or("x509: malformed GeneralizedTime")
            }
            _ => Err("x509: unsupported time format"),
        }
    }
}

/// Parses a `UTCTime` or `GeneralizedTime`. Like Go, accepts two forms that DER forbids: an offset from UTC, and a
/// `UTCTime` without seconds.
fn parse(tag: u8, text: &[u8]) -> Option<Timestamp> {
    let (digits, zone) = text.split_at(text.iter().position(|byte| !byte.is_ascii_digit())?);
    let mut fields = digit_pairs(digits)?;
    if tag == UTC_TIME {
        // A year of two digits lies between 1950 and 2049 (RFC 5280).
        fields.insert(0, if *fields.first()? < 50 { 20 } else { 19 });
        if fields.len() == 6 {
            fields.push(0);
        }
    }

    let [century, year, month, day, hour, minute, second] = fields[..] else { return None };
    let year = i32::from(century) * 100 + i32::from(year);
    let date = Date::from_calendar_date(year, Month::try_from(month).ok()?, day).ok()?;
    let local = date.with_hms(hour, minute, second).ok()?.assume_utc().unix_timestamp();

    let offset = match (zone[0], &digit_pairs(&zone[1..])?[..]) {
        (b'Z', []) => 0,
        (sign @ (b'+' | b'-'), &[hours @ 0..=24, minutes @ 0..60]) if hours + minutes > 0 => {
            (i64::from(hours) * 60 + i64::from(minutes)) * if sign == b'+' { 60 } else { -60 }
        }
        _ => return None,
    };
    Some(Timestamp(local - offset))
}

fn digit_pairs(text: &[u8]) -> Option<Vec<u8>> {
    let value = |pair: &[u8]| match pair {
        [tens @ b'0'..=b'9', ones @ b'0'..=b'9'] => Some((tens - b'0') * 10 + (ones - b'0')),
        _ => None,
    };
    text.chunks(2).map(value).collect()
}

impl From<UnixTime> for Timestamp {
    fn from(time: UnixTime) -> Timestamp {
        Timestamp(i64::try_from(time.as_secs()).unwrap_or(i64::MAX))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Ok(time) = OffsetDateTime::from_unix_timestamp(self.0) else { return self.0.fmt(f) };
        write!(f, "{}T{:02}:{:02}:{:02}Z", time.date(), time.hour(), time.minute(), time.second())
    }
}
