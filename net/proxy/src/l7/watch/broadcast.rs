//! A broadcast is one upstream watch that feeds several client watchers of the same key range and token.
//!
//! A watcher can join a broadcast that has not passed the watcher's next revision, and skips the events before that. It
//! never joins one that is catching up from further back, which would delay it. After each notification, a broadcast's
//! watchers move to a larger one if they can.
//!
//! A watcher whose client is too slow pauses: it leaves its broadcast, and holds only its next revision. It then
//! [catches up](super::catch_up), and joins or starts a broadcast again. As on a member, only a compaction ends it.
//!
//! Only watchers with the same token share a broadcast, because only a member knows when a token loses its permission. If a
//! compaction ends the upstream watch, the watchers that it does not concern start anew.

use super::{
    feed::Feeds,
    source::{Range, Source, Token},
    watcher::{Phase, Responses, Stream, Watcher, needs_new_token},
};
use crate::{
    metrics,
    serve::{grpc::stream_status, outbox::Outbox},
};
use client::{
    Error,
    watch::{Notification, WatchNumber},
};
use proto::etcdserverpb::{ResponseHeader, WatchResponse};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::{Duration, Instant},
};
use tonic::Status;

/// How many of a topic's nearest broadcasts are considered for a watcher. The others would rarely fit.
const CANDIDATES_MAX: usize = 8;

/// The number of outdated tokens that are remembered. A client whose token is forgotten only tries once more.
const OUTDATED_MAX: usize = 256;
/// Two logins of a user within one second give the same JWT. So for this long, an outdated one may come from another
/// client that has just logged in.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(3);

/// The key range and the token that a broadcast's watchers have in common.
type Topic = (Range, Token);

/// Identifies a watcher: the ID of its client's stream, and its watch ID.
type Key = (u64, i64);

pub struct Broadcasts(Arc<Mutex<Table>>);

pub struct Table {
    feeds: Feeds,
    broadcasts: HashMap<WatchNumber, Broadcast>,
    /// The topic, the `next_revision` and the number of each broadcast.
    positions: BTreeSet<(Topic, i64, WatchNumber)>,
    places: BTreeMap<Key, Place>,
    next_number: WatchNumber,
    /// The latest JWTs that have ended a stream because roles had changed, each with the time at which it first did.
    outdated: VecDeque<(Token, Instant)>,
}

enum Place {
    Broadcast(WatchNumber),
    Paused(Box<Watcher>),
    /// The watch has ended with this last header. The client may still cancel it, and then gets a response.
    Ended(Option<ResponseHeader>),
}

/// Says whether a paused watcher's own upstream watch has done its job.
#[derive(PartialEq, Eq)]
pub enum CaughtUp {
    No,
    Yes,
}

struct Broadcast {
    topic: Topic,
    /// The first revision that has not been delivered. It is 0 while a watch from the current revision is being created.
    next_revision: i64,
    /// The member's revision when it created the watch.
    created_at: Option<i64>,
    watchers: BTreeMap<Key, Watcher>,
}

impl Broadcast {
    /// True if the broadcast is running, and would not delay a watcher that needs the events from `revision` on.
    fn is_ready_for(&self, revision: i64) -> bool {
        self.created_at
            .is_some_and(|created_at| self.next_revision == revision || self.next_revision > created_at)
    }
}

impl Broadcasts {
    pub fn new(source: Source) -> Broadcasts {
        Broadcasts(Arc::new_cyclic(|table: &Weak<Mutex<Table>>| {
            let table = table.clone();
            let deliver = move |number, notification| {
                if let Some(table) = table.upgrade() {
                    Broadcasts(table).lock().notify(number, notification);
                }
            };
            Mutex::new(Table {
                feeds: Feeds::new(source, Arc::new(deliver)),
                broadcasts: HashMap::new(),
                positions: BTreeSet::new(),
                places: BTreeMap::new(),
                next_number: 0,
                outdated: VecDeque::new(),
            })
        }))
    }

    pub fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// Adds a watcher to a suitable broadcast, or starts a new one for it.
    pub fn add(&mut self, mut watcher: Watcher) {
        let topic = (watcher.range.clone(), watcher.stream.token.clone());
        let first = watcher.next_revision;
        if let Some(number) = self.find(&topic, first, |_, other| other.is_ready_for(first)) {
            watcher.confirm(None);
            return self.attach(number, watcher);
        }

        let start = if matches!(watcher.phase, Phase::FromNow(_)) { 0 } else { first };
        let starting = self.find(&topic, start, |_, other| other.next_revision == start);
        let number = starting.unwrap_or_else(|| self.start(topic, start));
        self.attach(number, watcher);
    }

    /// Ends a watcher at its client's request. Returns its last header, or `None` if there is no such watcher.
    pub fn cancel(&mut self, stream: u64, id: i64) -> Option<Option<ResponseHeader>> {
        Some(match self.places.remove(&(stream, id))? {
            Place::Broadcast(number) => self.detach(number, (stream, id)).last_header,
            Place::Paused(watcher) => watcher.last_header,
            Place::Ended(header) => header,
        })
    }

    pub fn remove_stream(&mut self, stream: u64) {
        while let Some((&(_, id), _)) = self.places.range((stream, 0)..=(stream, i64::MAX)).next() {
            self.cancel(stream, id);
        }
    }

    /// Returns the range and the next revision of a paused watcher, unless its client has cancelled it.
    pub fn position(&self, stream: u64, id: i64) -> Option<(Range, i64)> {
        let Place::Paused(watcher) = self.places.get(&(stream, id))? else { return None };
        Some((watcher.range.clone(), watcher.next_revision))
    }

    /// Delivers a notification to a paused watcher, and resumes the watcher once it has passed the revision `until`.
    pub fn catch_up(&mut self, stream: u64, id: i64, notification: &Notification, until: i64) -> CaughtUp {
        let Some(Place::Paused(watcher)) = self.places.get_mut(&(stream, id)) else { return CaughtUp::Yes };
        if notification.canceled {
            report_end(watcher, notification);
            let ended = Place::Ended(watcher.last_header);
            self.places.insert((stream, id), ended);
            return CaughtUp::Yes;
        }

        watcher.deliver(&mut Responses::new(notification, 1), |_| false);
        if watcher.next_revision <= until {
            return CaughtUp::No;
        }
        self.resume(stream, id);
        CaughtUp::Yes
    }

    /// Records that a paused watcher has all its events up to `revision`.
    pub fn note_progress(&mut self, stream: u64, id: i64, revision: i64) {
        if let Some(Place::Paused(watcher)) = self.places.get_mut(&(stream, id)) {
            watcher.reported_revision = revision;
        }
    }

    /// Returns a paused watcher to a broadcast, unless its client has cancelled it.
    pub fn resume(&mut self, stream: u64, id: i64) {
        match self.places.remove(&(stream, id)) {
            Some(Place::Paused(watcher)) => self.add(*watcher),
            place => assert!(place.is_none(), "only catching up ends a pause"),
        }
    }

    /// Returns the nearest broadcast of `topic` that has not passed `revision`, and `fits`.
    fn find(
        &self,
        topic: &Topic,
        revision: i64,
        fits: impl Fn(WatchNumber, &Broadcast) -> bool,
    ) -> Option<WatchNumber> {
        let earlier =
            self.positions.range((topic.clone(), 0, 0)..=(topic.clone(), revision, WatchNumber::MAX));
        let mut nearest = earlier.rev().take(CANDIDATES_MAX).map(|(_, _, number)| *number);
        nearest.find(|number| fits(*number, &self.broadcasts[number]))
    }

    fn start(&mut self, topic: Topic, start_revision: i64) -> WatchNumber {
        let number = self.next_number;
        self.next_number += 1;

        let (range, token) = &topic;
        self.feeds.start(token, number, range.clone(), start_revision);

        self.positions.insert((topic.clone(), start_revision, number));
        let broadcast =
            Broadcast { topic, next_revision: start_revision, created_at: None, watchers: BTreeMap::new() };
        self.broadcasts.insert(number, broadcast);
        metrics::WATCHERS_COALESCING.add(-1);
        number
    }

    /// Ends a broadcast and its upstream watch. The caller must give each of its watchers a new place.
    fn stop(&mut self, number: WatchNumber) -> Broadcast {
        let broadcast = self.broadcasts.remove(&number).expect("the broadcast exists");
        self.positions.remove(&(broadcast.topic.clone(), broadcast.next_revision, number));
        let (_, token) = &broadcast.topic;
        self.feeds.stop(token, number);
        metrics::WATCHERS_COALESCING.add(1 - broadcast.watchers.len() as i64);
        broadcast
    }

    fn attach(&mut self, number: WatchNumber, watcher: Watcher) {
        let key = (watcher.stream.outbox.id(), watcher.id);
        self.places.insert(key, Place::Broadcast(number));
        self.broadcasts.get_mut(&number).expect("the broadcast exists").watchers.insert(key, watcher);
        metrics::WATCHERS_COALESCING.add(1);
    }

    fn detach(&mut self, number: WatchNumber, key: Key) -> Watcher {
        let watchers = &mut self.broadcasts.get_mut(&number).expect("the broadcast exists").watchers;
        let watcher = watchers.remove(&key).expect("a watcher is in its place");
        metrics::WATCHERS_COALESCING.add(-1);
        if watchers.is_empty() {
            self.stop(number);
        }
        watcher
    }

    fn notify(&mut self, number: WatchNumber, notification: Notification) {
        // Notifications are still on their way when a broadcast stops.
        let Some(broadcast) = self.broadcasts.get_mut(&number) else { return };
        if notification.canceled {
            return self.end(number, &notification);
        }

        // Events may follow the creation of a watch from an explicit revision, even if they are older.
        if !notification.created || broadcast.next_revision == 0 {
            self.positions.remove(&(broadcast.topic.clone(), broadcast.next_revision, number));
            broadcast.next_revision = broadcast.next_revision.max(notification.header.revision + 1);
            self.positions.insert((broadcast.topic.clone(), broadcast.next_revision, number));
        }
        metrics::EVENTS_COALESCING.add(broadcast.watchers.len().saturating_sub(1) as u64);

        if notification.created {
            broadcast.created_at = Some(notification.header.revision);
            broadcast.watchers.values_mut().for_each(|watcher| watcher.confirm(Some(notification.header)));
        } else {
            self.deliver(number, &notification);
        }
        self.merge(number);
    }

    fn deliver(&mut self, number: WatchNumber, notification: &Notification) {
        let watchers = &mut self.broadcasts.get_mut(&number).expect("the broadcast exists").watchers;
        let mut responses = Responses::new(notification, watchers.len());
        let slow: Vec<Key> = watchers
            .iter_mut()
            .filter_map(|(key, watcher)| (!watcher.deliver(&mut responses, Outbox::is_full)).then_some(*key))
            .collect();

        for key in slow {
            let watcher = self.detach(number, key);
            watcher.stream.pause(watcher.id);
            self.places.insert(key, Place::Paused(Box::new(watcher)));
        }
    }

    fn merge(&mut self, number: WatchNumber) {
        let Some(source) = self.broadcasts.get(&number) else { return };
        let fits = |other: WatchNumber, target: &Broadcast| {
            other != number
                && target.is_ready_for(source.next_revision)
                && target.watchers.len() >= source.watchers.len()
        };
        let Some(target) = self.find(&source.topic, source.next_revision, fits) else { return };

        let source = self.stop(number);
        for mut watcher in source.watchers.into_values() {
            watcher.next_revision = watcher.next_revision.max(source.next_revision);
            self.attach(target, watcher);
        }
    }

    /// True if a client that presents this token has not logged in again, although it was asked to.
    pub fn is_long_outdated(&self, token: &Token) -> bool {
        self.outdated.iter().any(|(known, since)| known == token && since.elapsed() > LOGIN_TIME_MAX)
    }

    /// Tells each watcher of a stream that `cause` is about to end where to resume. Its last event may be compacted.
    pub fn prepare_retry(&mut self, stream: &Stream, cause: &Error) {
        if needs_new_token(cause) && self.outdated.iter().all(|(known, _)| *known != stream.token) {
            self.outdated.truncate(OUTDATED_MAX - 1);
            self.outdated.push_front((stream.token.clone(), Instant::now()));
        }

        let stream = stream.outbox.id();
        for (key, place) in self.places.range((stream, 0)..=(stream, i64::MAX)) {
            match place {
                Place::Broadcast(number) => self.broadcasts[number].watchers[key].report_progress(),
                Place::Paused(watcher) => watcher.report_progress(),
                Place::Ended(_) => {}
            }
        }
    }

    /// Handles the end of an upstream watch.
    fn end(&mut self, number: WatchNumber, last: &Notification) {
        if let Some(error) = last.close_error.as_ref().filter(|_| last.is_refused) {
            let running = self.broadcasts[&number].watchers.iter().filter(|(_, it)| it.retries_after(error));
            let streams = BTreeMap::from_iter(running.map(|((id, _), it)| (*id, Arc::clone(&it.stream))));
            streams.values().for_each(|stream| self.prepare_retry(stream, error));
        }

        // After a restore, a member also cancels a watch that is ahead of it. That concerns all watchers.
        let broadcast = self.stop(number);
        let is_compacted = broadcast.next_revision < last.compact_revision;
        for (key, mut watcher) in broadcast.watchers {
            if is_compacted && watcher.pass_compaction(last.compact_revision) {
                self.add(watcher);
            } else {
                report_end(&mut watcher, last);
                self.places.insert(key, Place::Ended(watcher.last_header));
            }
        }
    }
}

fn report_end(watcher: &mut Watcher, last: &Notification) {
    match &last.close_error {
        Some(error) if last.is_refused && !watcher.retries_after(error) => {
            watcher.stream.refuse(&error.to_string())
        }
        Some(error) if last.is_refused => watcher.stream.outbox.end(Status::unavailable(error.to_string())),
        Some(error) => watcher.stream.outbox.end(stream_status(error)),
        None => {
            watcher.confirm(None);
            watcher.last_header = Some(last.header);
            let response = WatchResponse {
                header: watcher.last_header,
                canceled: true,
                compact_revision: last.compact_revision,
                cancel_reason: last.cancel_reason.clone(),
                ..WatchResponse::default()
            };
            watcher.stream.tell(watcher.id, &response);
        }
    }
}
