//! The API servers: they send each flow's calls on schedule, and check the responses.
//!
//! A flow pauses while it has too many calls in flight, or while an earlier write of its next object is in flight. Its
//! backlog is only a counter, and latencies count from the scheduled times.

use super::model::{EVENTS, FALL, Flow, Kind, Model, RESOURCES};
use super::{resource::Resource, tally::Tally, watcher::Watcher};
use crate::connection::Done;
use crate::driver::{self, Driver, Request, SETTLE, STALL_TIMEOUT};
use crate::request::path;
use crate::response::{self, KeyValue, field};
use crate::subject::Subject;
use prost::Message;
use proto::etcdserverpb as pb;
use seeded::Xorshift;
use slab::Slab;
use std::io;
use std::time::{Duration, Instant, SystemTime};

/// A flow may have the calls of this many seconds in flight. With one number for all flows, the fastest would reach it
/// first, and its calls would look starved while they wait here.
const IN_FLIGHT_SECONDS: f64 = 1.0;
/// The number of calls in flight while the initial objects are created.
const CREATES_IN_FLIGHT: usize = 64;
/// The ID of the lease that all events share.
const EVENT_LEASE: i64 = 1;
/// The tag of a compaction. Lower tags are keys of `Generator::calls`.
const COMPACTION_TAG: u32 = 1 << 30;
/// A watch's tag is this plus the index of its connection.
const WATCH_TAG: u32 = 1 << 31;

#[derive(Debug)]
struct Schedule {
    flow: Flow,
    /// See [`Model::fall`].
    fall: Duration,
    sent: u64,
    in_flight: usize,
}

impl Schedule {
    fn due(&self) -> Duration {
        let at_full_rate = self.flow.delay + driver::scheduled(self.sent, self.flow.rate);
        at_full_rate + at_full_rate.saturating_sub(self.fall) * (FALL - 1)
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Object {
    /// The last revision that a response reported, or 0.
    revision: u64,
    is_being_written: bool,
}

#[derive(Debug)]
struct Call {
    schedule: usize,
    object: usize,
    due: Duration,
    /// For a transaction that has a response: whether it succeeded, and the object's revision after it.
    result: Option<(bool, u64)>,
}

#[derive(Debug)]
struct Compactor {
    interval: Duration,
    due: Duration,
    /// The revision one interval before `due`.
    revision: u64,
}

#[derive(Debug)]
pub struct Generator {
    /// The connection of a member and a resource has the index `member * RESOURCES + resource`, as has its watcher.
    driver: Driver,
    watchers: Vec<Watcher>,
    resources: Vec<Resource>,
    /// The objects of each resource.
    objects: Vec<Vec<Object>>,
    /// The revision of each resource's last acknowledged write.
    revisions: [u64; RESOURCES],
    schedules: Vec<Schedule>,
    calls: Slab<Call>,
    compactor: Compactor,
    numbers: Xorshift,
    start: Instant,
    length: Duration,
    tally: Tally,
}

impl Generator {
    pub fn connect(subject: &Subject, model: &Model, length: Duration) -> io::Result<Generator> {
        let targets = subject.targets();
        let (resources, interval) = (model.resources(), model.compaction_interval);
        Ok(Generator {
            driver: Driver::connect_each(targets.iter().flat_map(|target| [target; RESOURCES]))?,
            watchers: targets
                .iter()
                .flat_map(|_| &resources)
                .map(|r| Watcher::new(r.value_bytes()))
                .collect(),
            resources,
            objects: Vec::new(),
            revisions: [0; RESOURCES],
            schedules: model
                .flows()
                .into_iter()
                .map(|flow| Schedule { flow, fall: model.fall, sent: 0, in_flight: 0 })
                .collect(),
            calls: Slab::new(),
            compactor: Compactor { interval, due: interval, revision: 0 },
            numbers: Xorshift::default(),
            start: Instant::now(),
            length,
            tally: Tally::new(targets.len()),
        })
    }

    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Creates the initial objects, and a lease for events that outlasts the run by an hour.
    pub fn create_objects(&mut self) -> io::Result<()> {
        let grant = pb::LeaseGrantRequest { id: EVENT_LEASE, ttl: self.length.as_secs() as i64 + 3600 };
        driver::complete(&mut self.driver, 1, 1, &mut |body| {
            *body = grant.encode_to_vec();
            Request { path: path::LEASE_GRANT, response_bytes_min: 1 }
        })?;
        for resource in &self.resources {
            let mut object = 0;
            driver::complete(
                &mut self.driver,
                CREATES_IN_FLIGHT,
                resource.initial_objects as u64,
                &mut |body| {
                    *body = resource.write(object, 0, 0, Duration::ZERO);
                    object += 1;
                    Request { path: path::TXN, response_bytes_min: 1 }
                },
            )?;
        }
        std::thread::sleep(SETTLE);
        Ok(())
    }

    /// Lists all resources on all API servers at once, and watches each from the revision of its list.
    pub fn list_and_watch(&mut self) -> io::Result<()> {
        for (index, connection) in self.driver.connections.iter_mut().enumerate() {
            connection.call_with_response(
                path::RANGE_STREAM,
                &self.resources[index % RESOURCES].list(),
                index as u32,
            );
        }
        while !self.watchers.iter().all(|watcher| watcher.is_created) {
            self.driver.turn(STALL_TIMEOUT, &mut |tag, message| match tag.checked_sub(WATCH_TAG) {
                Some(index) => self.watchers[index as usize].on_watch(message, |_| {}),
                None => self.watchers[tag as usize].on_list(message),
            })?;
            for &(index, done) in &self.driver.done {
                let (watcher, resource) = (&self.watchers[index], &self.resources[index % RESOURCES]);
                let is_complete = (0..resource.initial_objects).all(|object| watcher.revision_of(object) > 0);
                if done.tag >= WATCH_TAG || watcher.revision == 0 || !is_complete {
                    return Err(io::Error::other("a list or a watch failed; RangeStream needs etcd 3.7"));
                }
                let connection = &mut self.driver.connections[index];
                let stream = connection.open(path::WATCH, WATCH_TAG + index as u32);
                connection.send(stream, &resource.watch(watcher.revision));
            }
        }
        for (resource, watcher) in self.resources.iter().zip(&self.watchers) {
            let listed = |object| Object { revision: watcher.revision_of(object), is_being_written: false };
            self.objects.push((0..resource.initial_objects).map(listed).collect());
        }
        self.compactor.revision = self.watchers[0].revision;
        Ok(())
    }

    /// Starts the schedules, and returns the time from which they count.
    pub fn start(&mut self) -> io::Result<SystemTime> {
        self.start = self.driver.start_ticks()?;
        Ok(SystemTime::now())
    }

    /// Handles responses and events, and queues the calls that are due. Returns the time since the start.
    pub fn turn(&mut self) -> io::Result<Duration> {
        self.driver.turn(STALL_TIMEOUT, &mut |tag, message| match tag.checked_sub(WATCH_TAG) {
            Some(index) => self.watchers[index as usize].on_watch(message, |written| {
                self.tally.record_event(self.start.elapsed().saturating_sub(written));
            }),
            None => self.calls[tag as usize].result = Some(txn_result(message)),
        })?;
        let now = self.start.elapsed();
        while let Some((connection, done)) = self.driver.done.pop() {
            match done.tag {
                WATCH_TAG.. => self.tally.watch_faults += 1,
                COMPACTION_TAG if done.ok => self.tally.compactions += 1,
                COMPACTION_TAG => self.tally.failures += 1,
                _ => self.complete(connection / RESOURCES, done, now),
            }
        }
        for schedule in 0..self.schedules.len() {
            while self.send(schedule, now.min(self.length)) {}
        }
        if self.compactor.due < now.min(self.length) {
            self.compact();
        }
        Ok(now)
    }

    /// Sends a schedule's next call through a random API server. Returns false if the call has to wait.
    fn send(&mut self, index: usize, now: Duration) -> bool {
        let schedule = &mut self.schedules[index];
        let (flow, due) = (schedule.flow, schedule.due());
        if due > now || schedule.in_flight as f64 > flow.rate * IN_FLIGHT_SECONDS {
            return false;
        }
        let (resource, objects) = (&self.resources[flow.resource], &mut self.objects[flow.resource]);
        let object = match flow.kind {
            Kind::Get => self.numbers.below(resource.initial_objects as u64) as usize,
            Kind::NewPod | Kind::Event => resource.initial_objects + schedule.sent as usize,
            Kind::LeaseUpdate | Kind::NodeStatus | Kind::PodStatus => {
                schedule.sent as usize % resource.initial_objects
            }
        };
        if object == objects.len() {
            objects.push(Object::default());
        }
        if flow.kind != Kind::Get && objects[object].is_being_written {
            return false;
        }
        let member = self.numbers.below((self.watchers.len() / RESOURCES) as u64) as usize;
        let connection = &mut self.driver.connections[member * RESOURCES + flow.resource];
        let tag = self.calls.insert(Call { schedule: index, object, due, result: None }) as u32;
        if flow.kind == Kind::Get {
            connection.call(path::RANGE, &resource.get(object), tag);
        } else {
            objects[object].is_being_written = true;
            let lease = if flow.resource == EVENTS { EVENT_LEASE } else { 0 };
            connection.call_with_response(
                path::TXN,
                &resource.write(object, objects[object].revision, lease, due),
                tag,
            );
        }
        schedule.sent += 1;
        schedule.in_flight += 1;
        true
    }

    fn complete(&mut self, member: usize, done: Done, now: Duration) {
        let call = self.calls.remove(done.tag as usize);
        self.schedules[call.schedule].in_flight -= 1;
        let Flow { kind, resource, .. } = self.schedules[call.schedule].flow;
        let succeeded = if kind == Kind::Get {
            done.ok && done.bytes > self.resources[resource].value_bytes()
        } else {
            let object = &mut self.objects[resource][call.object];
            let (succeeded, revision) = call.result.unwrap_or((false, object.revision));
            *object = Object { revision, is_being_written: false };
            self.revisions[resource] = self.revisions[resource].max(revision);
            succeeded
        };
        self.tally.record_call(kind, member, call.due..now, succeeded);
    }

    /// Compacts up to the revision of one interval ago, unless nothing has been written since then.
    fn compact(&mut self) {
        self.compactor.due += self.compactor.interval;
        let newest = self.revisions.into_iter().max().unwrap_or_default();
        if newest > self.compactor.revision {
            let revision = std::mem::replace(&mut self.compactor.revision, newest) as i64;
            let request = pb::CompactionRequest { revision, physical: false };
            self.driver.connections[RESOURCES - 1].call(
                path::COMPACT,
                &request.encode_to_vec(),
                COMPACTION_TAG,
            );
        }
    }

    /// True if no call is in flight and every watcher has reached the last write of its resource.
    pub fn is_drained(&self) -> bool {
        self.calls.is_empty()
            && self
                .watchers
                .iter()
                .zip(self.revisions.iter().cycle())
                .all(|(watcher, last)| watcher.revision >= *last)
    }

    /// Adds the calls without a response and the objects for which a watcher is out of date.
    pub fn finish(mut self) -> Tally {
        for call in self.calls.drain() {
            self.tally.record_unanswered(self.schedules[call.schedule].flow.kind);
        }
        for schedule in &mut self.schedules {
            while schedule.due() <= self.length {
                self.tally.record_unanswered(schedule.flow.kind);
                schedule.sent += 1;
            }
        }
        for (watcher, objects) in self.watchers.iter().zip(self.objects.iter().cycle()) {
            let stale =
                objects.iter().enumerate().filter(|(n, object)| watcher.revision_of(*n) < object.revision);
            self.tally.watch_faults += watcher.faults + stale.count() as u64;
            self.tally.progress_notifications += watcher.progress_notifications;
        }
        self.tally
    }
}

/// Reads [`Call::result`] from a `TxnResponse`.
fn txn_result(message: &[u8]) -> (bool, u64) {
    const SUCCEEDED: &[u64] = &[2];
    /// `responses[0].response_range.kvs[0]`
    const CURRENT: &[u64] = &[3, 1, 2];
    match field(message, SUCCEEDED).integer {
        0 => (false, KeyValue::read(field(message, CURRENT).bytes).mod_revision),
        _ => (true, response::revision(message)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flow_slows_down_at_the_fall() {
        let flow = Flow { kind: Kind::Get, resource: 0, rate: 10.0, delay: Duration::ZERO };
        let due = |sent| {
            Schedule { flow, fall: Duration::from_secs(2), sent, in_flight: 0 }.due().as_secs_f64().round()
        };
        assert_eq!([10, 20, 30].map(due), [1.0, 2.0, 5.0]);
    }
}
