//! Sums the bytes that a planned series of writes will add to each key prefix with a size limit. It is for command-line
//! tools, which get the limits from a member's report.

use super::{Limits, cost};
use messages::limits::{Pattern, Rule, Use};
use notation::unquote;
use units::Time;

#[derive(Debug)]
pub struct Forecast(Limits);

impl Forecast {
    pub fn new(rules: &[Rule]) -> Forecast {
        let mut limits = Limits::default();
        for rule in rules {
            if let Some(text) = unquote(rule.prefix.as_bytes())
                && let Ok(pattern) = Pattern::parse(&text)
            {
                limits.table.set(pattern, Some(rule.setting()), false);
            }
        }
        Forecast(limits)
    }

    /// Adds one planned put to the forecast.
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        self.0.table.add(key, cost(key, value.len()) as i64);
    }

    /// Returns the limited prefixes that the planned writes add to, including sub-prefixes of wildcard limits. Their
    /// `used_bytes` are only the added bytes.
    pub fn finish(self) -> Vec<Use> {
        let (mut added, _) = self.0.fullest(b"", usize::MAX, Time::ZERO);
        added.retain(|it| it.used_bytes > 0);
        added
    }
}
