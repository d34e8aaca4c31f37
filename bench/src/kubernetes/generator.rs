//! The API servers: they send each flow's calls on schedule, and check the responses.
//!
//! A flow pauses while it has too many calls in flight, or while an earlier write of its next object is in flight. Its
//! backlog is only a counter, and latencies count from the scheduled times.

use super::gets::{Get, WaitingGets};
use super::model::{EVENTS, FALL, Flow, Kind, LEASES, Model, NODES, PODS, RESOURCES};
use super::resource::{self, Resource};
use super::tally::Tally;
use super::watcher::{Digest, Watcher};
use crate::connection::Done;
use crate::driver::{self, Driver, Request, SETTLE, STALL_TIMEOUT};
use crate::request::path;
use crate::response::{self, field};
use crate::subject::Subject;
use prost::Message;
use proto::etcdserverpb as pb;
use seeded::Rng;
use slab::Slab;
use std::time::{Duration, Instant, SystemTime};
use std::{io, mem};

/// A flow may have the calls of this many seconds in flight. With one number for all flows, the fastest would reach it
/// first, and its calls would look starved while they wait here.
const IN_FLIGHT_SECONDS: f64 = 1.0;
/// The number of calls in flight while the initial objects are created.
const CREATES_IN_FLIGHT: usize = 64;
/// The ID of the lease that all events share.
const EVENT_LEASE: i64 = 1;
/// The lease's time to live in seconds: a year, so that it outlasts every run.
const EVENT_LEASE_SECONDS: i64 = 365 * 86_400;
/// The tag of a compaction. Lower tags are keys of `Generator::calls`.
const COMPACTION_TAG: u32 = 1 << 30;
/// A watch's tag is this plus the index of its connection.
const WATCH_TAG: u32 = 1 << 31;
/// The field number of `TxnResponse.succeeded`.
const TXN_SUCCEEDED: u64 = 2;

#[derive(Debug)]
struct Schedule {
    flow: Flow,
    /// See [`Model::fall`].
    fall: Duration,
    /// The object of the first call, for a flow that creates or deletes objects or updates new pods.
    first_object: usize,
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
    /// The revision of the last known put or deletion, or 0.
    revision: u64,
    exists: bool,
    is_being_written: bool,
}

#[derive(Debug)]
struct Call {
    schedule: usize,
    object: usize,
    due: Duration,
    /// The revision of the last write that was acknowledged before the call. A lower one in the response is wrong.
    revision_min: u64,
    /// The revision in the response, unless the call or its comparison has failed.
    revision: Option<u64>,
}

#[derive(Debug, Default)]
struct Compactor {
    interval: Duration,
    due: Duration,
    /// The revision one interval before `due`.
    revision: u64,
    in_flight: usize,
}

#[derive(Debug)]
pub struct Generator {
    /// The connection of a member and a resource has the index `member * RESOURCES + resource`, as have its watcher, the
    /// stream of its watch, and its gets.
    driver: Driver,
    watchers: Vec<Watcher>,
    streams: Vec<u32>,
    gets: Vec<WaitingGets>,
    resources: Vec<Resource>,
    /// The objects of each resource.
    objects: Vec<Vec<Object>>,
    /// The revision of each resource's last acknowledged write.
    revisions: [u64; RESOURCES],
    /// The highest revision of any list or acknowledged write.
    revision: u64,
    /// The acknowledged writes of each resource in this run.
    digests: [Digest; RESOURCES],
    deleted_pods: usize,
    schedules: Vec<Schedule>,
    calls: Slab<Call>,
    compactor: Compactor,
    numbers: Rng,
    start: Instant,
    length: Duration,
    tally: Tally,
}

impl Generator {
    pub fn connect(subject: &Subject, model: &Model) -> io::Result<Generator> {
        let targets = subject.targets();
        let resources = model.resources();
        Ok(Generator {
            driver: Driver::connect_each(targets.iter().flat_map(|target| [target; RESOURCES]))?,
            watchers: targets
                .iter()
                .flat_map(|_| &resources)
                .map(|r| Watcher::new(r.value_bytes()))
                .collect(),
            streams: vec![0; targets.len() * RESOURCES],
            gets: Vec::new(),
            resources,
            objects: Vec::new(),
            revisions: [0; RESOURCES],
            revision: 0,
            digests: [Digest::default(); RESOURCES],
            deleted_pods: 0,
            schedules: Vec::new(),
            calls: Slab::new(),
            compactor: Compactor::default(),
            numbers: Rng::default(),
            start: Instant::now(),
            length: Duration::ZERO,
            tally: Tally::default(),
        })
    }

    pub fn tally(&mut self) -> &mut Tally {
        &mut self.tally
    }

    /// Creates the initial objects, and the lease for events.
    pub fn create_objects(&mut self) -> io::Result<()> {
        let grant = pb::LeaseGrantRequest { id: EVENT_LEASE, ttl: EVENT_LEASE_SECONDS };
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
                let watcher = &self.watchers[index];
                let resource = &self.resources[index % RESOURCES];
                let is_complete =
                    (0..resource.initial_objects).all(|object| watcher.cached(object).version > 0);
                if done.tag >= WATCH_TAG || watcher.revision == 0 || !is_complete {
                    return Err(io::Error::other("a list or a watch failed; RangeStream needs etcd 3.7"));
                }
                let connection = &mut self.driver.connections[index];
                self.streams[index] = connection.open(path::WATCH, WATCH_TAG + index as u32);
                connection.send(self.streams[index], &resource.watch(watcher.revision));
            }
        }
        for (resource, watcher) in self.resources.iter().zip(&self.watchers) {
            let listed = |object| Object {
                revision: watcher.cached(object).revision,
                exists: true,
                is_being_written: false,
            };
            self.objects.push((0..resource.initial_objects).map(listed).collect());
        }
        self.revision = self.watchers[0].revision;
        // Before the first write, the members send nothing that would end a turn.
        self.driver.start_ticks()?;
        Ok(())
    }

    /// Starts a run with the rates of `model`, and returns the time from which it counts.
    pub fn start(&mut self, model: &Model, length: Duration) -> io::Result<SystemTime> {
        assert!(self.is_drained(), "calls in flight refer to the schedules of the last run");
        let schedule = |flow: Flow| {
            let younger = (flow.rate.ceil() as usize) * flow.age_seconds as usize;
            let first_object = match flow.kind {
                Kind::PodDeletion => self.deleted_pods,
                _ => self.objects[flow.resource].len().saturating_sub(younger),
            };
            Schedule { flow, fall: model.fall, first_object, sent: 0, in_flight: 0 }
        };
        self.schedules = model.flows().into_iter().map(schedule).collect();
        let interval = model.compaction_interval;
        let due = model.first_compaction.unwrap_or(interval);
        self.compactor = Compactor { interval, due, revision: self.revision, in_flight: 0 };
        self.gets = self.watchers.iter().map(|_| WaitingGets::default()).collect();
        self.watchers.iter_mut().for_each(|watcher| watcher.digest = Digest::default());
        self.digests.fill(Digest::default());
        self.tally = Tally::new(self.watchers.len() / RESOURCES);
        self.length = length;
        self.start = self.driver.start_ticks()?;
        Ok(SystemTime::now())
    }

    /// Handles responses and events, and queues the calls that are due. Returns the time since the start.
    pub fn turn(&mut self) -> io::Result<Duration> {
        self.driver.turn(STALL_TIMEOUT, &mut |tag, message| match tag.checked_sub(WATCH_TAG) {
            Some(index) => {
                let watcher = &mut self.watchers[index as usize];
                watcher.on_watch(message, |written| {
                    self.tally.record_event(self.start.elapsed().saturating_sub(written));
                });
                self.tally.watch_faults += mem::take(&mut watcher.faults);
            }
            None => {
                let call = &mut self.calls[tag as usize];
                let is_get = self.schedules[call.schedule].flow.kind == Kind::Get;
                let succeeded = is_get || field(message, &[TXN_SUCCEEDED]).integer != 0;
                call.revision = succeeded.then(|| response::revision(message));
            }
        })?;
        let now = self.start.elapsed();
        while let Some((connection, done)) = self.driver.done.pop() {
            match done.tag {
                WATCH_TAG.. => self.tally.watch_faults += 1,
                COMPACTION_TAG => {
                    self.compactor.in_flight -= 1;
                    self.tally.compactions += u64::from(done.ok);
                    self.tally.failures += u64::from(!done.ok);
                }
                _ => self.complete(connection / RESOURCES, done, now),
            }
        }
        for first in (0..self.gets.len()).step_by(RESOURCES) {
            for resource in [LEASES, NODES, PODS] {
                self.serve_gets(first + resource, now);
            }
        }
        for schedule in 0..self.schedules.len() {
            while self.send(schedule, now.min(self.length)) {}
        }
        if self.compactor.due < now.min(self.length) {
            self.compactor.due += self.compactor.interval;
            // etcd refuses to compact at the same revision twice.
            if self.revision > self.compactor.revision {
                let revision = mem::replace(&mut self.compactor.revision, self.revision);
                self.compact(revision);
            }
        }
        Ok(now)
    }

    /// Ends the gets that a connection's cache can serve, and requests progress for the others.
    fn serve_gets(&mut self, index: usize, now: Duration) {
        let gets = &mut self.gets[index];
        let revision = self.watchers[index].revision;
        while let Some(get) = gets.pop(revision, now) {
            self.tally.record_get(&get, now, get.revision <= revision);
        }
        if gets.request_progress(now) {
            self.driver.connections[index].send(self.streams[index], &resource::progress_request());
            self.tally.progress_requests += 1;
        }
    }

    /// Sends a schedule's next call through a random API server. Returns false if the call has to wait.
    fn send(&mut self, index: usize, now: Duration) -> bool {
        let schedule = &mut self.schedules[index];
        let flow = schedule.flow;
        let due = schedule.due();
        if due > now || schedule.in_flight as f64 > flow.rate * IN_FLIGHT_SECONDS {
            return false;
        }
        let resource = &self.resources[flow.resource];
        let objects = &mut self.objects[flow.resource];
        let count = resource.initial_objects;
        let object = match flow.kind {
            Kind::Get => 0,
            Kind::NewPod | Kind::PodDeletion | Kind::Event => schedule.first_object + schedule.sent as usize,
            Kind::LeaseUpdate | Kind::NodeStatus => schedule.sent as usize % count,
            // The oldest and the newest pods are left to the flows that delete and create them.
            Kind::PodStatus => self.deleted_pods + count / 4 + self.numbers.below(count as u64) as usize / 2,
        };
        if object >= objects.len() {
            objects.resize(object + 1, Object::default());
        }
        let known = &mut objects[object];
        if flow.kind != Kind::Get && known.is_being_written {
            return false;
        }
        let member = self.numbers.below((self.watchers.len() / RESOURCES) as u64) as usize;
        let connection = &mut self.driver.connections[member * RESOURCES + flow.resource];
        let call = Call { schedule: index, object, due, revision_min: self.revision, revision: None };
        let tag = self.calls.insert(call) as u32;
        schedule.sent += 1;
        schedule.in_flight += 1;
        if flow.kind == Kind::Get {
            connection.call_with_response(path::RANGE, &resource.revision_read, tag);
            return true;
        }
        // A write that returned an error may still have been applied.
        let cached = self.watchers[member * RESOURCES + flow.resource].cached(object);
        if cached.revision > known.revision {
            known.revision = cached.revision;
            known.exists = cached.version > 0;
        }
        known.is_being_written = true;
        let revision = if known.exists { known.revision } else { 0 };
        let request = if flow.kind == Kind::PodDeletion {
            self.deleted_pods += 1;
            resource.delete(object, revision)
        } else {
            resource.write(object, revision, if flow.resource == EVENTS { EVENT_LEASE } else { 0 }, due)
        };
        connection.call_with_response(path::TXN, &request, tag);
        true
    }

    fn complete(&mut self, member: usize, done: Done, now: Duration) {
        let call = self.calls.remove(done.tag as usize);
        self.schedules[call.schedule].in_flight -= 1;
        let Flow { kind, resource, .. } = self.schedules[call.schedule].flow;
        let revision = call.revision.filter(|revision| *revision >= call.revision_min);
        if kind == Kind::Get {
            let get = Get::new(revision.unwrap_or_default(), call.due..now);
            match revision {
                Some(_) => self.gets[member * RESOURCES + resource].push(get),
                None => self.tally.record_get(&get, now, false),
            }
            return;
        }
        let object = &mut self.objects[resource][call.object];
        let is_put = kind != Kind::PodDeletion;
        object.is_being_written = false;
        // Deleting a pod whose creation has failed changes nothing.
        if let Some(revision) = revision
            && (is_put || object.exists)
        {
            object.revision = revision;
            object.exists = is_put;
            self.digests[resource].add(call.object, revision, is_put.then_some(call.due));
            self.revisions[resource] = self.revisions[resource].max(revision);
            self.revision = self.revision.max(revision);
        }
        self.tally.record_write(kind, member, call.due..now, revision.is_some());
    }

    fn compact(&mut self, revision: u64) {
        let request = pb::CompactionRequest { revision: revision as i64, physical: false };
        self.driver.connections[RESOURCES - 1].call(path::COMPACT, &request.encode_to_vec(), COMPACTION_TAG);
        self.compactor.in_flight += 1;
    }

    /// Requests a compaction between two runs. It leaves the last revision to the first compaction of the next run.
    pub fn compact_history(&mut self) {
        self.compact(self.revision - 1);
    }

    /// True if no call is in flight and every watcher has reached the last write of its resource.
    pub fn is_drained(&self) -> bool {
        let mut watchers = self.watchers.iter().zip(self.revisions.iter().cycle());
        self.calls.is_empty()
            && self.compactor.in_flight == 0
            && self.gets.iter().all(|gets| gets.count() == 0)
            && watchers.all(|(watcher, last)| watcher.revision >= *last)
    }

    /// Sends no more calls in this run. The calls that were due by `now` and are not yet sent count as unanswered.
    pub fn stop(&mut self, now: Duration) {
        self.length = self.length.min(now);
        for schedule in &mut self.schedules {
            while schedule.due() <= self.length {
                self.tally.record_unanswered(schedule.flow.kind);
                schedule.sent += 1;
            }
        }
    }

    /// Ends the run. Adds the calls without a response, and the differences between the watchers and the writes.
    pub fn finish(&mut self) -> Tally {
        self.stop(self.length);
        let mut tally = mem::replace(&mut self.tally, Tally::new(self.watchers.len() / RESOURCES));
        for (_, call) in &self.calls {
            tally.record_unanswered(self.schedules[call.schedule].flow.kind);
        }
        self.gets.iter().flat_map(|gets| 0..gets.count()).for_each(|_| tally.record_unanswered(Kind::Get));
        let knows_all_writes = tally.failures == 0 && self.calls.is_empty();
        for (index, watcher) in self.watchers.iter_mut().enumerate() {
            let objects = self.objects[index % RESOURCES].iter().enumerate();
            let stale = objects.filter(|(n, object)| watcher.cached(*n).revision < object.revision).count();
            let differs = knows_all_writes && watcher.digest != self.digests[index % RESOURCES];
            tally.watch_faults += mem::take(&mut watcher.faults) + (stale as u64).max(u64::from(differs));
            tally.progress_notifications += mem::take(&mut watcher.progress_notifications);
        }
        tally
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flow_slows_down_at_the_fall() {
        let flow = Flow { kind: Kind::Get, resource: 0, rate: 10.0, delay: Duration::ZERO, age_seconds: 0 };
        let due = |sent| {
            Schedule { flow, fall: Duration::from_secs(2), first_object: 0, sent, in_flight: 0 }
                .due()
                .as_secs_f64()
                .round()
        };
        assert_eq!([10, 20, 30].map(due), [1.0, 2.0, 5.0]);
    }
}
