//! The dates of a certificate, and how much of its lifetime is left.

use crate::x509::Certificate;

pub(crate) const DAY_SECONDS: i64 = 86_400;

/// A certificate's dates, in Unix seconds. `end` comes first, so that the derived order sorts by expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Validity {
    pub end: i64,
    pub start: i64,
}

/// The rest of a certificate's lifetime. Both fields are rounded down, and negative after the expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeLeft {
    pub days: i64,
    pub percent: i64,
}

impl Validity {
    pub(crate) fn of(certificate: &Certificate) -> Validity {
        Validity { end: certificate.not_after.0, start: certificate.not_before.0 }
    }

    pub fn left(self, unix_seconds: i64) -> TimeLeft {
        let seconds = self.end - unix_seconds;
        TimeLeft {
            days: seconds.div_euclid(DAY_SECONDS),
            percent: (100 * seconds).div_euclid((self.end - self.start).max(1)),
        }
    }
}

impl TimeLeft {
    pub fn is_short(self) -> bool {
        self.days < 30
    }

    /// True in the last quarter of the lifetime. Automatic renewals commonly come after two thirds.
    pub fn is_overdue(self) -> bool {
        self.percent < 25
    }
}
