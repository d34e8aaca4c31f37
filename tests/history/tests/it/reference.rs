//! A reference store with concurrent clients. It generates random histories that every checker must accept.
//!
//! Each operation takes effect atomically after its call. Some requests are lost or delayed, and some responses are
//! lost.

use bytes::Bytes;
use history::{Call, Change, Keys, Kv, Observed, Operation, Outcome, Recorder, Response, Revisions};
use seeded::Rng;
use std::collections::BTreeMap;

#[derive(Default)]
struct Store {
    keys: BTreeMap<Bytes, Kv>,
    revisions: Revisions,
}

impl Store {
    fn revision(&self) -> i64 {
        self.revisions.last()
    }

    fn put(&mut self, key: &Bytes, value: &Bytes) {
        let revision = self.revision() + 1;
        let change = Change::put(key.clone(), value.clone(), 0);
        self.revisions.record("reference", revision, vec![change]).unwrap();
        let kv = self.keys.entry(key.clone()).or_insert_with(|| Kv {
            key: key.clone(),
            value: Bytes::new(),
            create_revision: revision,
            mod_revision: 0,
            version: 0,
            lease: 0,
        });
        kv.value = value.clone();
        kv.mod_revision = revision;
        kv.version += 1;
    }

    fn find(&self, keys: &Keys) -> Vec<Kv> {
        self.keys.values().filter(|kv| keys.contains(&kv.key)).cloned().collect()
    }

    fn execute(&mut self, call: &Call) -> Response {
        let seen = match call {
            Call::Put { key, value, .. } => {
                self.put(key, value);
                Observed::Put
            }
            Call::Delete { keys } => {
                let found = self.find(keys);
                let changes: Vec<Change> = found.iter().map(|kv| Change::delete(kv.key.clone())).collect();
                if !changes.is_empty() {
                    self.revisions.record("reference", self.revision() + 1, changes).unwrap();
                }
                self.keys.retain(|key, _| !keys.contains(key));
                Observed::Deleted(found.len() as u64)
            }
            Call::Get { keys, .. } => Observed::Found(self.find(keys)),
            Call::Swap { key, expected, value } => {
                if self.keys.get(key).map_or(0, |kv| kv.mod_revision) == *expected {
                    self.put(key, value);
                    Observed::Swapped
                } else {
                    Observed::NotSwapped(self.keys.get(key).cloned())
                }
            }
        };
        Response { revision: self.revision(), observed: seen }
    }
}

/// A client's operation in flight.
struct InFlight {
    id: history::OperationId,
    call: Call,
    answer: Option<Response>,
    /// The request is lost and will have no effect.
    lost: bool,
}

fn call(rng: &mut Rng, number: u64, keys: u64, store: &Store) -> Call {
    let key = Bytes::from(format!("k{}", rng.below(keys)));
    let value = Bytes::from(format!("v{number}"));
    match rng.below(10) {
        0..=3 => Call::Put { key, value, lease: 0 },
        4 => Call::Delete { keys: Keys::One(key) },
        5 if rng.one_in(4) => Call::Delete { keys: Keys::Between(key, "k2".into()) },
        5 | 6 => {
            let expected = store.keys.get(&key).map_or(0, |kv| kv.mod_revision);
            Call::Swap { key, expected, value }
        }
        7 => Call::Get { keys: Keys::all(), revision: 0, serializable: false },
        _ => Call::Get { keys: Keys::One(key), revision: 0, serializable: false },
    }
}

/// Generates a valid history of `count` operations by `clients` concurrent clients. Each kind of loss or delay has a
/// probability of one in `lossy`.
pub fn history(seed: u64, clients: u64, keys: u64, count: u64, lossy: u64) -> (Vec<Operation>, Revisions) {
    let mut rng = Rng::new(seed);
    let mut store = Store::default();
    let mut recorder = Recorder::default();
    let mut open: BTreeMap<u64, InFlight> = BTreeMap::new();
    let mut late: Vec<Call> = Vec::new();
    let mut now = 0;
    let mut number = 0;
    while number < count || !open.is_empty() {
        now += rng.below(3);
        if !late.is_empty() && rng.one_in(8) {
            store.execute(&late.swap_remove(0));
        }
        let client = rng.below(clients);
        match open.remove(&client) {
            None if number < count => {
                number += 1;
                let call = call(&mut rng, number, keys, &store);
                let id = recorder.call(client, call.clone(), now);
                open.insert(client, InFlight { id, call, answer: None, lost: rng.one_in(lossy) });
            }
            None => {}
            Some(open) if open.lost => {
                let outcome = if rng.one_in(2) { Outcome::Failed } else { Outcome::Unknown };
                recorder.end(open.id, outcome, now);
            }
            Some(mut running) if running.answer.is_none() => {
                if rng.one_in(lossy) {
                    late.push(running.call);
                    recorder.end(running.id, Outcome::Unknown, now);
                    continue;
                }
                running.answer = Some(store.execute(&running.call));
                open.insert(client, running);
            }
            Some(open) => {
                let answer = open.answer.expect("checked before");
                let outcome = if rng.one_in(lossy) { Outcome::Unknown } else { Outcome::Succeeded(answer) };
                recorder.end(open.id, outcome, now);
            }
        }
    }
    (recorder.operations().to_vec(), store.revisions)
}
