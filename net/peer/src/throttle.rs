//! Limits how often a refusal is logged: a misconfigured member retries twenty times a second until an operator acts.

use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};
use units::MemberId;

/// The minimum time before the same message is logged again for the same member. Repeating the message keeps a lasting
/// problem visible at the end of a long log.
const INTERVAL: Duration = Duration::from_secs(300);
/// Within one [`INTERVAL`], each message is logged for at most this many member IDs. Otherwise any client of the peer
/// port could flood the log by inventing IDs.
const MEMBERS_MAX: usize = 32;

/// When each message was last logged for each remote member.
#[derive(Debug, Default)]
pub(crate) struct Throttle(Mutex<HashMap<&'static str, Vec<(MemberId, Instant)>>>);

impl Throttle {
    /// Returns true if `message` is to be logged for `member` now.
    pub(crate) fn allows(&self, message: &'static str, member: MemberId, now: Instant) -> bool {
        let mut messages = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = messages.entry(message).or_default();
        recent.retain(|(_, logged_at)| now < *logged_at + INTERVAL);

        let allowed = recent.len() < MEMBERS_MAX && recent.iter().all(|(id, _)| *id != member);
        if allowed {
            recent.push((member, now));
        }
        allowed
    }
}

/// Logs a line unless it was logged for the same member recently:
/// `throttled!(throttle, member, warn!(fields; "text"))`.
macro_rules! throttled {
    ($throttle:expr, $member:expr, $level:ident!($($key:tt $(:$capture:tt)? = $value:expr),+; $message:literal)) => {
        if $throttle.allows($message, $member, std::time::Instant::now()) {
            log::$level!($($key $(:$capture)? = $value),+; $message);
        }
    };
}
pub(crate) use throttled;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_logged_once_per_member_and_interval() {
        let throttle = Throttle::default();
        let now = Instant::now();
        assert!(throttle.allows("a", MemberId(1), now) && throttle.allows("a", MemberId(2), now));
        assert!(!throttle.allows("a", MemberId(1), now + INTERVAL / 2));
        assert!(throttle.allows("a", MemberId(1), now + INTERVAL));
    }

    #[test]
    fn invented_members_neither_flood_the_log_nor_hide_other_messages() {
        let throttle = Throttle::default();
        let now = Instant::now();
        assert_eq!((0..1000).filter(|id| throttle.allows("a", MemberId(*id), now)).count(), MEMBERS_MAX);
        assert!(throttle.allows("b", MemberId(1), now));
    }
}
