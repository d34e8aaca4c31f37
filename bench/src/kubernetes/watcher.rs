//! One API server's cache of one resource, which checks the list and the events that fill it.
//!
//! Revisions must rise, and each put must have the version after the cached one. That misses a put that is lost just before
//! a deletion, so the generator also compares a [`Digest`] of the events with one of the acknowledged writes.

use super::resource;
use crate::response::{self, KeyValue, WATCH_CANCELED, WATCH_CREATED, WATCH_EVENTS, field, fields};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

/// A key whose number lies this far beyond all known objects is wrong, and must not make the cache grow.
const OBJECTS_AHEAD_MAX: usize = 1_000_000;

/// A checksum of writes that does not depend on their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(u64);

impl Digest {
    /// `written` is the time in the value, or `None` for a deletion.
    pub fn add(&mut self, object: usize, revision: u64, written: Option<Duration>) {
        let mut hasher = DefaultHasher::new();
        (object, revision, written.map(|time| time.as_millis() as u64)).hash(&mut hasher);
        self.0 = self.0.wrapping_add(hasher.finish());
    }
}

/// The last change of an object.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cached {
    pub revision: u64,
    /// The number of puts since the object's creation, or 0 if it does not exist.
    pub version: u64,
}

#[derive(Debug, Default)]
pub struct Watcher {
    value_bytes: usize,
    objects: Vec<Cached>,
    pub digest: Digest,
    /// The revision up to which the server claims to have sent everything.
    pub revision: u64,
    pub is_created: bool,
    pub progress_notifications: u64,
    /// The number of wrong objects, wrong events and cancellations.
    pub faults: u64,
}

impl Watcher {
    pub fn new(value_bytes: usize) -> Watcher {
        Watcher { value_bytes, ..Watcher::default() }
    }

    pub fn cached(&self, object: usize) -> Cached {
        self.objects.get(object).copied().unwrap_or_default()
    }

    /// Handles a `RangeStreamResponse`.
    pub fn on_list(&mut self, message: &[u8]) {
        let range = field(message, &[1]).bytes;
        self.revision = self.revision.max(response::revision(range));
        for kv in fields(range).filter(|field| field.number == 2) {
            self.faults += u64::from(!self.store(KeyValue::read(kv.bytes), false));
        }
    }

    /// Handles a `WatchResponse`, and passes the write time of each put to `received`.
    pub fn on_watch(&mut self, message: &[u8], mut received: impl FnMut(Duration)) {
        let mut is_progress = true;
        for part in fields(message) {
            match part.number {
                WATCH_CREATED => self.is_created = true,
                WATCH_CANCELED => self.faults += 1,
                WATCH_EVENTS => {
                    let [kind, kv, prev_kv] = [1, 2, 3].map(|number| field(part.bytes, &[number]));
                    let kv = KeyValue::read(kv.bytes);
                    let is_deletion = kind.integer != 0;
                    let follows = self.store(kv, is_deletion) && kv.mod_revision > self.revision;
                    self.faults += u64::from(!follows || !prev_kv.bytes.is_empty());
                    self.revision = kv.mod_revision;
                    if !is_deletion {
                        received(resource::written_at(kv.value));
                    }
                }
                _ => continue,
            }
            is_progress = false;
        }
        if is_progress {
            self.progress_notifications += 1;
            self.revision = self.revision.max(response::revision(message));
        }
    }

    /// Returns true if the change is complete and follows the cached version.
    fn store(&mut self, kv: KeyValue, is_deletion: bool) -> bool {
        let limit = self.objects.len() + OBJECTS_AHEAD_MAX;
        let Some(object) = resource::object(kv.key).filter(|object| *object < limit) else { return false };
        if object >= self.objects.len() {
            self.objects.resize(object + 1, Cached::default());
        }
        let previous = self.objects[object].version;
        self.objects[object] = Cached { revision: kv.mod_revision, version: kv.version };
        self.digest.add(object, kv.mod_revision, (!is_deletion).then(|| resource::written_at(kv.value)));
        if is_deletion {
            previous > 0 && kv.version == 0
        } else {
            kv.version == previous + 1 && kv.value.len() == self.value_bytes
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use proto::{etcdserverpb as pb, mvccpb};

    /// Version 0 makes a deletion.
    fn event(mod_revision: i64, version: i64) -> pb::WatchResponse {
        let kv = mvccpb::KeyValue {
            key: "/object-000000007".into(),
            mod_revision,
            version,
            value: mod_revision.to_le_bytes().to_vec().into(),
            ..Default::default()
        };
        let event = mvccpb::Event { r#type: i32::from(version == 0), kv: Some(kv), ..Default::default() };
        pb::WatchResponse { events: vec![event], ..Default::default() }
    }

    #[test]
    fn the_digest_shows_a_put_that_is_lost_before_a_deletion() {
        let mut written = Digest::default();
        for (revision, time) in [(4, None), (2, Some(2)), (3, Some(3))] {
            written.add(7, revision, time.map(Duration::from_millis));
        }
        for events in [&[(2, 1), (3, 2), (4, 0)][..], &[(2, 1), (4, 0)]] {
            let mut watcher = Watcher::new(8);
            for &(revision, version) in events {
                watcher.on_watch(&event(revision, version).encode_to_vec(), |_| {});
            }
            assert_eq!(watcher.digest == written, events.len() == 3);
        }
    }

    #[test]
    fn only_a_complete_history_is_free_of_faults() {
        let progress = |revision| pb::WatchResponse {
            header: Some(pb::ResponseHeader { revision, ..Default::default() }),
            ..Default::default()
        };
        for (case, responses, faults) in [
            ("complete", vec![progress(4), event(5, 2)], 0),
            ("lost event", vec![event(5, 3)], 1),
            ("created again", vec![event(5, 0), event(6, 1)], 0),
            ("lost deletion", vec![event(6, 1)], 1),
            ("deleted twice", vec![event(5, 0), event(6, 0)], 1),
            ("repeated event", vec![event(2, 1)], 1),
            ("early progress", vec![progress(5), event(5, 2)], 1),
            ("canceled", vec![pb::WatchResponse { canceled: true, ..Default::default() }], 1),
        ] {
            let mut watcher = Watcher::new(8);
            for response in [event(2, 1)].iter().chain(&responses) {
                watcher.on_watch(&response.encode_to_vec(), |_| {});
            }
            assert_eq!(watcher.faults, faults, "{case}");
        }
    }
}
