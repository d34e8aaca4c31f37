//! Sends the writes and compactions on schedule, and checks the watchers' events.
//!
//! Each member has one *client*, with a connection for its calls and one for each watcher. Every write makes exactly one
//! revision, so a watcher must see consecutive revisions, also when its client moves to another member.

use super::plan::{MEMBERS, Plan};
use super::tally::Tally;
use crate::connection::Connection;
use crate::driver::{self, Driver, STALL_TIMEOUT};
use crate::process::Target;
use crate::request::{self, path};
use crate::response::{self, KeyValue, WATCH_EVENTS, field, fields};
use prost::Message;
use proto::etcdserverpb as pb;
use seeded::Rng;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, TryRecvError};
use std::time::{Duration, Instant};
use std::{io, mem};

/// The limit on a client's calls in flight: over two seconds of its share of the default rate. Further writes wait in
/// the generator, and that time counts as their latency.
const IN_FLIGHT_MAX: u64 = 10_000;
/// The longest wait for responses and events after the end of the load.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// The tag of a compaction. A lower tag is a write's scheduled time in milliseconds, which its value ends with too.
const COMPACTION_TAG: u32 = 1 << 30;
/// A watch's tag is this plus the index of its watcher.
const WATCH_TAG: u32 = 1 << 31;
/// The field number of `Event.kv`.
const EVENT_KV: u64 = 2;

/// Asks a client to finish its calls, and to continue on other connections.
#[derive(Debug)]
pub struct Move {
    pub client: usize,
    /// One connection for the calls, and one for each watcher.
    pub connections: Vec<Connection>,
    pub done: Sender<()>,
}

#[derive(Debug)]
pub struct Generator<'a> {
    plan: &'a Plan,
    keys: u64,
    tally: &'a Mutex<Tally>,
    /// Connection `n` belongs to client `n % MEMBERS`. Watcher `n` has the connection `MEMBERS + n`.
    driver: Driver,
    in_flight: [u64; MEMBERS],
    moving: Option<Move>,
    /// The revision of each watcher's last event.
    watched: Vec<u64>,
    /// The highest acknowledged revision.
    revision: u64,
    /// The time and the revision of the next compaction.
    compaction: (Duration, u64),
    sent: u64,
    numbers: Rng,
    body: Vec<u8>,
}

impl<'a> Generator<'a> {
    /// The writes will go to the first `keys` keys.
    pub fn connect(
        targets: &[Target],
        plan: &'a Plan,
        keys: u64,
        tally: &'a Mutex<Tally>,
    ) -> io::Result<Generator<'a>> {
        let revision = driver::read_revision(&targets[0])?;
        let mut generator = Generator {
            plan,
            keys,
            tally,
            driver: Driver::connect_each(targets.iter().cycle().take(MEMBERS * (1 + plan.watchers)))?,
            in_flight: [0; MEMBERS],
            moving: None,
            watched: vec![revision; MEMBERS * plan.watchers],
            revision,
            // Half an interval early, so that no compaction falls on the end of the row.
            compaction: (plan.compaction_interval / 2, revision),
            sent: 0,
            numbers: Rng::default(),
            body: Vec::new(),
        };

        (0..MEMBERS).for_each(|client| generator.watch(client));
        Ok(generator)
    }

    /// Makes calls until the sender of `moves` is dropped, and waits for their responses and events.
    pub fn run(mut self, moves: Receiver<Move>) -> io::Result<()> {
        let start = self.driver.start_ticks()?;
        let mut end = Duration::MAX;

        loop {
            let now = self.receive(start)?;
            match moves.try_recv() {
                Ok(requested) => self.moving = Some(requested),
                Err(TryRecvError::Disconnected) => end = end.min(now),
                Err(TryRecvError::Empty) => {}
            }
            self.finish_move()?;
            self.send(now.min(end));

            if now > end && (self.outstanding(end) == (0, 0) || now - end > DRAIN_TIMEOUT) {
                break;
            }
        }

        let (calls, events) = self.outstanding(end);
        let mut tally = self.tally.lock().expect("no thread has panicked");
        tally.record_failures(calls);
        tally.wrong_events += events;
        Ok(())
    }

    /// Waits for the next tick, response or event. Returns the time since `start`.
    fn receive(&mut self, start: Instant) -> io::Result<Duration> {
        let lock = || self.tally.lock().expect("no thread has panicked");

        self.driver.turn(STALL_TIMEOUT, &mut |tag, message| match tag.checked_sub(WATCH_TAG) {
            Some(watcher) => {
                check_events(message, &mut self.watched[watcher as usize], start.elapsed(), &mut lock())
            }
            None => self.revision = self.revision.max(response::revision(message)),
        })?;

        let now = start.elapsed();
        let mut tally = lock();
        tally.elapsed = now;
        for &(connection, done) in &self.driver.done {
            match done.tag {
                COMPACTION_TAG if done.ok => tally.compactions += 1,
                COMPACTION_TAG.. => tally.record_failures(1),
                // An error has no message.
                due_ms => tally.record_write(now - Duration::from_millis(due_ms.into()), done.bytes > 0),
            }
            if done.tag < WATCH_TAG {
                self.in_flight[connection] -= 1;
            }
        }
        Ok(now)
    }

    /// Queues the calls that are due. The clients take turns by the millisecond, so a burst costs one system call.
    fn send(&mut self, now: Duration) {
        loop {
            let due = driver::scheduled(self.sent, self.plan.rate);
            if due > now {
                return;
            }
            let due_ms = due.as_millis() as u32;
            let Some(client) = self.free_client(due_ms as usize) else { return };
            let connection = &mut self.driver.connections[client];

            self.body.clear();
            request::put_sized(self.numbers.below(self.keys), self.plan.value_bytes, &mut self.body);
            *self.body.last_chunk_mut().expect("the value ends the request") = due_ms.to_le_bytes();
            connection.call_with_response(path::PUT, &self.body, due_ms);
            self.in_flight[client] += 1;
            self.sent += 1;

            // As in Kubernetes, a compaction keeps one interval of history. etcd refuses the same revision twice.
            if self.compaction.0 < due && self.compaction.1 < self.revision {
                let next = (self.compaction.0 + self.plan.compaction_interval, self.revision);
                let (_, revision) = mem::replace(&mut self.compaction, next);
                let request = pb::CompactionRequest { revision: revision as i64, physical: false };
                connection.call(path::COMPACT, &request.encode_to_vec(), COMPACTION_TAG);
                self.in_flight[client] += 1;
            }
        }
    }

    /// Returns the client whose turn it is, or the next one that can take a call.
    fn free_client(&self, turn: usize) -> Option<usize> {
        let moving = self.moving.as_ref().map(|moving| moving.client);
        let mut clients = (turn..turn + MEMBERS).map(|n| n % MEMBERS);
        clients.find(|client| Some(*client) != moving && self.in_flight[*client] < IN_FLIGHT_MAX)
    }

    fn finish_move(&mut self) -> io::Result<()> {
        let drained = self.moving.take_if(|moving| self.in_flight[moving.client] == 0);
        let Some(Move { client, connections, done }) = drained else { return Ok(()) };

        for (index, connection) in (client..).step_by(MEMBERS).zip(connections) {
            self.driver.replace(index, connection)?;
        }
        self.watch(client);

        // The receiver is gone if it has timed out, and then it reports that.
        _ = done.send(());
        Ok(())
    }

    /// Starts a client's watches, each after its last event.
    fn watch(&mut self, client: usize) {
        for (watcher, revision) in self.watched.iter().enumerate().skip(client).step_by(MEMBERS) {
            let connection = &mut self.driver.connections[MEMBERS + watcher];
            let stream = connection.open(path::WATCH, WATCH_TAG + watcher as u32);
            connection.send(stream, &request::watch_range(0, self.plan.keys, *revision as i64 + 1));
        }
    }

    /// Counts the calls that were due by `end` and have no response, and the events that the watchers lack.
    fn outstanding(&self, end: Duration) -> (u64, u64) {
        let unsent = ((end.as_millis() as f64 * self.plan.rate / 1e3) as u64).saturating_sub(self.sent);
        let events = self.watched.iter().map(|watched| self.revision.saturating_sub(*watched)).sum();
        (unsent + self.in_flight.iter().sum::<u64>(), events)
    }
}

/// Records the events of a `WatchResponse`, and advances the watcher's `revision`.
fn check_events(message: &[u8], revision: &mut u64, now: Duration, tally: &mut Tally) {
    for event in fields(message).filter(|part| part.number == WATCH_EVENTS) {
        let kv = KeyValue::read(field(event.bytes, &[EVENT_KV]).bytes);
        let due = kv.value.last_chunk().map(|ms| Duration::from_millis(u32::from_le_bytes(*ms).into()));

        match due.and_then(|due| now.checked_sub(due)) {
            Some(lag) if kv.mod_revision == *revision + 1 => tally.record_event(lag),
            _ => tally.wrong_events += 1,
        }
        *revision = kv.mod_revision;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::mvccpb;

    #[test]
    fn a_lost_or_repeated_event_is_wrong() {
        let event = |mod_revision| mvccpb::Event {
            kv: Some(mvccpb::KeyValue { mod_revision, value: vec![0; 4].into(), ..Default::default() }),
            ..Default::default()
        };

        for (revisions, wrong) in [([2, 3, 4], 0), ([2, 4, 5], 1), ([2, 2, 3], 1)] {
            let response = pb::WatchResponse { events: revisions.map(event).to_vec(), ..Default::default() };
            let mut tally = Tally::default();
            check_events(&response.encode_to_vec(), &mut 1, Duration::ZERO, &mut tally);
            assert_eq!(tally.wrong_events, wrong, "{revisions:?}");
        }
    }
}
