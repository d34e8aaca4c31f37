//! One API server's cache of one resource, which checks the list and the events that fill it.
//!
//! Each event's `prev_kv` must be the version that the cache holds. A watcher whose cache ends at every object's last
//! acknowledged revision has therefore received every event.

use super::resource;
use crate::response::{self, KeyValue, WATCH_CANCELED, WATCH_CREATED, WATCH_EVENTS, field, fields};
use rustc_hash::FxHashMap;
use std::time::Duration;

#[derive(Debug, Default)]
pub struct Watcher {
    value_bytes: usize,
    /// The revision and the write time of each object.
    objects: FxHashMap<usize, (u64, Duration)>,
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

    /// The object's revision in the cache, or 0.
    pub fn revision_of(&self, object: usize) -> u64 {
        self.objects.get(&object).map_or(0, |version| version.0)
    }

    /// Handles a `RangeStreamResponse`.
    pub fn on_list(&mut self, message: &[u8]) {
        let range = field(message, &[1]).bytes;
        self.revision = self.revision.max(response::revision(range));
        for kv in fields(range).filter(|field| field.number == 2) {
            self.faults += u64::from(!self.replace(KeyValue::default(), KeyValue::read(kv.bytes)));
        }
    }

    /// Handles a `WatchResponse`, and passes the write time of each event to `received`.
    pub fn on_watch(&mut self, message: &[u8], mut received: impl FnMut(Duration)) {
        let mut is_progress = true;
        for part in fields(message) {
            match part.number {
                WATCH_CREATED => self.is_created = true,
                WATCH_CANCELED => self.faults += 1,
                WATCH_EVENTS => {
                    let [kv, prev_kv] =
                        [2, 3].map(|number| KeyValue::read(field(part.bytes, &[number]).bytes));
                    self.faults += u64::from(!self.replace(prev_kv, kv) || kv.mod_revision <= self.revision);
                    self.revision = kv.mod_revision;
                    received(resource::written_at(kv.value));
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

    /// Stores `new`. Returns true if both values are complete and the cache held `old`.
    fn replace(&mut self, old: KeyValue, new: KeyValue) -> bool {
        let Some(object) = resource::object(new.key) else { return false };
        let version = |kv: KeyValue| (kv.mod_revision, resource::written_at(kv.value));
        let follows = match self.objects.insert(object, version(new)) {
            Some(cached) => cached == version(old) && old.value.len() == self.value_bytes,
            None => old.mod_revision == 0,
        };
        follows && new.value.len() == self.value_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use proto::{etcdserverpb as pb, mvccpb};

    fn event(revision: i64, previous: Option<i64>) -> pb::WatchResponse {
        let kv = |mod_revision: i64| mvccpb::KeyValue {
            key: "/object-000000007".into(),
            mod_revision,
            value: mod_revision.to_le_bytes().to_vec().into(),
            ..Default::default()
        };
        let event = mvccpb::Event { kv: Some(kv(revision)), prev_kv: previous.map(kv), ..Default::default() };
        pb::WatchResponse { events: vec![event], ..Default::default() }
    }

    #[test]
    fn only_a_complete_history_is_free_of_faults() {
        let progress = |revision| pb::WatchResponse {
            header: Some(pb::ResponseHeader { revision, ..Default::default() }),
            ..Default::default()
        };
        for (case, responses, faults) in [
            ("complete", vec![progress(4), event(5, Some(2))], 0),
            ("lost event", vec![event(5, Some(3))], 1),
            ("no prev_kv", vec![event(5, None)], 1),
            ("repeated event", vec![event(2, None)], 1),
            ("early progress", vec![progress(5), event(5, Some(2))], 1),
            ("canceled", vec![pb::WatchResponse { canceled: true, ..Default::default() }], 1),
        ] {
            let mut watcher = Watcher::new(8);
            for response in [event(2, None)].iter().chain(&responses) {
                watcher.on_watch(&response.encode_to_vec(), |_| {});
            }
            assert_eq!(watcher.faults, faults, "{case}");
        }
    }
}
