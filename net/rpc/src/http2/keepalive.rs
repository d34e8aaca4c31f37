//! Keepalive pings, and the limit on the peer's pings. Both follow grpc-go.
//!
//! A ping from the peer that comes too soon after its previous ping counts as a *strike*, and the third strike ends the
//! connection. Too soon means within [`Timers::peer_interval_min`], or within two hours while no stream is open. The
//! strikes are reset when the server sends HEADERS or DATA.
//!
//! The server itself pings after `interval` without input, and closes the connection after a further `timeout` without
//! input.

use std::time::{Duration, Instant};

/// More strikes than this end the connection.
const STRIKES_MAX: u8 = 2;
/// The minimum interval between the peer's pings while no stream is open.
const IDLE_INTERVAL_MIN: Duration = Duration::from_secs(2 * 3600);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timers {
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
    /// The minimum interval between the peer's pings while a stream is open. With `None`, no strikes are counted, and
    /// only the flood limit on control frames applies.
    pub(crate) peer_interval_min: Option<Duration>,
}

/// The action to take after a keepalive check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keepalive {
    Nothing,
    Ping,
    /// The peer did not answer in time.
    Dead,
}

#[derive(Debug)]
pub(super) struct Pings {
    timers: Timers,
    peer_last: Option<Instant>,
    strikes: u8,
    strikes_reset: bool,
    /// When bytes last arrived from the peer.
    read: Instant,
    /// When the server sent its keepalive ping; `None` if it has sent none since the last input.
    pinged: Option<Instant>,
}

impl Pings {
    pub(super) fn new(timers: Timers, now: Instant) -> Pings {
        Pings { timers, peer_last: None, strikes: 0, strikes_reset: false, read: now, pinged: None }
    }

    /// Makes the peer's next ping reset its strikes to zero. Call it when HEADERS or DATA are sent.
    pub(super) fn reset_strikes(&mut self) {
        self.strikes_reset = true;
    }

    /// Records a ping from the peer. Returns false if the peer has too many strikes.
    #[must_use]
    pub(super) fn peer_ping(&mut self, now: Instant, streams_open: bool) -> bool {
        let Some(interval_min) = self.timers.peer_interval_min else { return true };
        let last = self.peer_last.replace(now);
        if std::mem::take(&mut self.strikes_reset) {
            self.strikes = 0;
            return true;
        }

        let least = if streams_open { interval_min } else { IDLE_INTERVAL_MIN };
        if last.is_some_and(|last| now.saturating_duration_since(last) < least) {
            self.strikes += 1;
        }
        self.strikes <= STRIKES_MAX
    }

    /// Restarts the keepalive timer; call it whenever bytes arrive.
    pub(super) fn alive(&mut self, now: Instant) {
        self.read = now;
        self.pinged = None;
    }

    pub(super) fn check(&mut self, now: Instant) -> Keepalive {
        match self.pinged {
            Some(at) if now.saturating_duration_since(at) >= self.timers.timeout => Keepalive::Dead,
            None if now.saturating_duration_since(self.read) >= self.timers.interval => {
                self.pinged = Some(now);
                Keepalive::Ping
            }
            Some(_) | None => Keepalive::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pings(start: Instant) -> Pings {
        let timers = Timers {
            interval: Duration::from_secs(7200),
            timeout: Duration::from_secs(20),
            peer_interval_min: Some(Duration::from_secs(5)),
        };
        Pings::new(timers, start)
    }

    #[test]
    fn the_third_strike_closes_the_connection() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut pings = pings(start);
        assert!([0, 5, 10, 14, 18].iter().all(|&second| pings.peer_ping(at(second), true)), "two strikes");
        assert!(!pings.peer_ping(at(22), true));
        pings.reset_strikes();
        assert!(pings.peer_ping(at(23), true), "writing resets the strikes");
        assert!(pings.peer_ping(at(40), false) && pings.peer_ping(at(80), false), "idle: two strikes");
        assert!(!pings.peer_ping(at(7000), false), "idle: the third, though far apart");
    }

    #[test]
    fn an_idle_peer_is_pinged_and_times_out() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut pings = pings(start);
        assert_eq!(pings.check(at(7199)), Keepalive::Nothing);
        assert_eq!(pings.check(at(7200)), Keepalive::Ping);
        assert_eq!(pings.check(at(7219)), Keepalive::Nothing);
        pings.alive(at(7219));
        assert_eq!(pings.check(at(7230)), Keepalive::Nothing);
        assert_eq!(pings.check(at(14_419)), Keepalive::Ping);
        assert_eq!(pings.check(at(14_439)), Keepalive::Dead);
    }
}
