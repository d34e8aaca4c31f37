//! Decides which connections wait while memory is short, and when their turn comes.
//!
//! A connection with unread output gets no further events or chunks then. If it reads that output promptly, it goes on
//! at once. Otherwise it stays in line until memory is no longer short, so that any number of slow clients share one
//! quarter of the budget. Each connection for which [`SlowClients::must_wait`] was true is named later, by
//! [`SlowClients::on_unread`] or [`SlowClients::take_turns`], and the caller must then resume its work.

use call::Unread;
use std::collections::{BTreeMap, BTreeSet};

/// A connection that reads all its output within this many milliseconds of waiting is not slow. That covers a few round
/// trips between continents, and the pauses of a busy client.
const PROMPT_MS: u64 = 1000;

/// The bytes that a connection is expected to take in its turn: the backlog of one stream.
const TURN_BYTES: usize = 512 << 10;

/// One connection has a turn after this many milliseconds even if memory stays short, as it does while clients hold
/// streams that they never read beside others that they do.
const TURN_INTERVAL_MS_MAX: u64 = 3000;

#[derive(Debug, Default)]
pub struct SlowClients {
    /// [`call::Budget::is_short`] at the start of the main loop's turn.
    pub is_memory_short: bool,
    /// The connections with unread output.
    unread: BTreeMap<u64, Unread>,
    /// The waiting connections, each with the time at which it began to wait.
    waiting: BTreeMap<u64, u64>,
    /// The pairs of `waiting`, with the time first.
    line: BTreeSet<(u64, u64)>,
    /// The connection that has its turn until the next tick, although memory is short.
    favored: Option<u64>,
    last_turn_ms: u64,
}

impl SlowClients {
    /// Returns true if this ends the connection's wait.
    pub fn on_unread(&mut self, connection: u64, amount: Unread, now_ms: u64) -> bool {
        if amount != Unread::Nothing {
            self.unread.insert(connection, amount);
            return false;
        }
        self.unread.remove(&connection);
        let Some(&since_ms) = self.waiting.get(&connection) else { return false };
        let is_prompt = now_ms < since_ms + PROMPT_MS;
        if is_prompt {
            self.waiting.remove(&connection);
            self.line.remove(&(since_ms, connection));
        }
        is_prompt
    }

    /// True if the connection may get no events or chunks now. It is then in line.
    #[inline]
    pub fn must_wait(&mut self, connection: u64, now_ms: u64) -> bool {
        (self.is_memory_short || self.has_waiting()) && self.line_up(connection, now_ms)
    }

    /// Like [`SlowClients::must_wait`], for short reads. A short read waits only if its client asks faster than it reads.
    #[inline]
    pub fn must_postpone_reads(&mut self, connection: u64, now_ms: u64) -> bool {
        self.is_memory_short
            && self.unread.get(&connection) == Some(&Unread::Much)
            && self.line_up(connection, now_ms)
    }

    #[cold]
    fn line_up(&mut self, connection: u64, now_ms: u64) -> bool {
        if self.waiting.contains_key(&connection) {
            return true;
        }
        let allowed = if self.favored == Some(connection) { Unread::Little } else { Unread::Nothing };
        let waits =
            self.is_memory_short && self.unread.get(&connection).is_some_and(|unread| *unread > allowed);
        if waits {
            self.waiting.insert(connection, now_ms);
            self.line.insert((now_ms, connection));
        }
        waits
    }

    /// Ends the longest waits, as far as `room` bytes go. Call it once per tick: the connections need that long to take
    /// their memory.
    pub fn take_turns(&mut self, room: usize, now_ms: u64) -> Vec<u64> {
        self.favored = None;
        if room == 0 && self.has_waiting() {
            if now_ms < self.last_turn_ms + TURN_INTERVAL_MS_MAX {
                return Vec::new();
            }
            self.favored = self.line.first().map(|(_, connection)| *connection);
        }
        self.last_turn_ms = now_ms;
        let mut resumed = Vec::new();
        while resumed.len() <= room / TURN_BYTES
            && let Some((_, connection)) = self.line.pop_first()
        {
            self.waiting.remove(&connection);
            resumed.push(connection);
        }
        resumed
    }

    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The connections 1, 2 and 3 have waited since the millisecond of their number.
    fn three_waiting() -> SlowClients {
        let mut clients = SlowClients::default();
        for connection in 1..=3 {
            clients.is_memory_short = false;
            clients.on_unread(connection, Unread::Little, 0);
            assert!(!clients.must_wait(connection, connection));
            clients.is_memory_short = true;
            assert!(clients.must_wait(connection, connection) && !clients.must_postpone_reads(connection, 0));
        }
        clients
    }

    #[test]
    fn a_prompt_reader_goes_on_and_a_slow_one_waits_its_turn() {
        let mut clients = three_waiting();
        assert!(!clients.must_wait(4, 5), "it has read everything");
        assert!(clients.on_unread(3, Unread::Nothing, 50) && !clients.must_wait(3, 50));
        assert!(!clients.on_unread(2, Unread::Nothing, 2000) && clients.must_wait(2, 2000));
        assert!(clients.take_turns(0, 2000).is_empty());
        assert_eq!(clients.take_turns(1, 2100), [1]);
        assert_eq!(clients.take_turns(10 * TURN_BYTES, 2200), [2]);
        assert!(!clients.has_waiting());
    }

    #[test]
    fn the_line_moves_while_memory_stays_short() {
        let mut clients = three_waiting();
        for (turn, connection) in (1..).zip([1, 2, 3, 1]) {
            let now_ms = turn * TURN_INTERVAL_MS_MAX;
            assert_eq!(clients.take_turns(0, now_ms), [connection]);
            assert!(!clients.must_wait(connection, now_ms));
            assert!(clients.take_turns(0, now_ms + 100).is_empty());
            assert!(clients.must_wait(connection, now_ms + 100));
        }
    }
}
