//! A key-value client that runs and records one operation at a time.

use crate::{
    form::{self, RequestForm},
    rpc::{CallId, CallResult},
    scene::Scene,
    schedule::{MS, Micros, SECOND},
};
use bytes::Bytes;
use history::{Call, Keys, Observed, OperationId, Outcome, Response};
use seeded::Rng;
use std::collections::BTreeMap;

const KEYS: u64 = 5;

/// A read at a past revision goes back by fewer than this many revisions.
const BACK_MAX: u64 = 30;

#[derive(Debug)]
struct Current {
    call: CallId,
    operation: OperationId,
    form: RequestForm,
}

#[derive(Debug)]
pub struct Client {
    id: u64,
    /// The index of the machine that this client calls.
    slot: usize,
    /// The number of values generated so far, which makes each value unique.
    puts: u64,
    /// The longest pause between two operations.
    think_max: Micros,
    current: Option<Current>,
    /// The number of filler keys still to put. They are put all at once, and exist to make range responses long.
    fills: u64,
    fill_bytes: usize,
    /// The puts of filler keys that are in flight.
    filling: BTreeMap<CallId, OperationId>,
    /// The mod revision that this client last saw for each key. Its next compare-and-swap expects that revision.
    known: BTreeMap<Bytes, i64>,
    /// The revision of the last response.
    revision: i64,
}

impl Client {
    pub fn new(id: u64, fills: u64, fill_bytes: usize, think_min: Micros, draw: &mut Rng) -> Client {
        Client {
            id,
            slot: 0,
            puts: 0,
            think_max: think_min.max([2, 20, 100, 300][draw.below(4) as usize] * MS),
            current: None,
            fills,
            fill_bytes,
            filling: BTreeMap::new(),
            known: BTreeMap::new(),
            revision: 0,
        }
    }

    pub fn is_idle(&self) -> bool {
        self.current.is_none()
    }

    pub fn wake(&mut self, scene: &mut Scene<'_>) {
        if self.current.is_some() || scene.closing {
            return;
        }
        let connected = scene.slots.get(self.slot).is_some_and(|slot| slot.up && !slot.learner);
        if !connected || scene.draw.percent(5) {
            let Some(slot) = scene.any_up() else { return scene.wake(100 * MS) };
            self.slot = slot;
        }
        for n in 0..std::mem::take(&mut self.fills) {
            let mut value = self.next_value().to_vec();
            value.resize(value.len().max(self.fill_bytes), b' ');
            let call = Call::Put { key: format!("f{n:04}").into(), value: value.into(), lease: 0 };
            let request = form::request(&call, RequestForm::Plain);
            let operation = scene.evidence.recorder.call(self.id, call, scene.now);
            self.filling.insert(scene.call(self.slot, request, 5 * SECOND), operation);
        }
        let call = self.next_call(scene.draw);
        let form = RequestForm::draw(&call, scene.draw);
        self.begin(call, form, scene);
    }

    /// Reads all keys from the member on machine `slot`, for the final check.
    pub fn read_all(&mut self, slot: usize, scene: &mut Scene<'_>) {
        self.slot = slot;
        self.begin(
            Call::Get { keys: Keys::all(), revision: 0, serializable: false },
            RequestForm::Plain,
            scene,
        );
    }

    fn begin(&mut self, call: Call, form: RequestForm, scene: &mut Scene<'_>) {
        let request = form::request(&call, form);
        let operation = scene.evidence.recorder.call(self.id, call, scene.now);
        let hurries = !scene.closing && scene.draw.percent(10);
        let timeout =
            if hurries { scene.draw.between(MS, 300 * MS) } else { scene.draw.between(SECOND, 5 * SECOND) };
        self.current = Some(Current { call: scene.call(self.slot, request, timeout), operation, form });
    }

    /// Returns a unique value.
    fn next_value(&mut self) -> Bytes {
        self.puts += 1;
        format!("{}.{}", self.id, self.puts).into()
    }

    fn next_call(&mut self, draw: &mut Rng) -> Call {
        let key = Bytes::from(format!("k{}", draw.below(KEYS)));
        let value = self.next_value();
        let get = |keys, revision, serializable| Call::Get { keys, revision, serializable };
        match draw.below(21) {
            0..=7 => Call::Put { key, value, lease: 0 },
            8 => Call::Delete { keys: Keys::One(key) },
            9 => Call::Delete { keys: Keys::Between(key, "k3".into()) },
            10..=12 => {
                let expected = self.known.get(&key).copied().unwrap_or(0);
                Call::Swap { key, expected, value }
            }
            13..=16 => get(Keys::One(key), 0, false),
            17 => get(Keys::all(), 0, false),
            18 => get(Keys::all(), 0, true),
            19 => get(Keys::all(), (self.revision - draw.below(BACK_MAX) as i64).max(0), false),
            _ => get(Keys::One(key), 0, true),
        }
    }

    pub fn answered(&mut self, call: CallId, response: &CallResult, scene: &mut Scene<'_>) {
        if let Some(operation) = self.filling.remove(&call) {
            let outcome = scene.evidence.outcome(operation, RequestForm::Plain, response);
            return scene.evidence.recorder.end(operation, outcome, scene.now);
        }
        let Some(current) = self.current.take_if(|current| current.call == call) else { return };
        let operation = current.operation;
        let outcome = scene.evidence.outcome(operation, current.form, response);
        if let Outcome::Succeeded(Response { revision, observed: seen }) = &outcome {
            self.revision = *revision;
            self.learn(*revision, seen, operation, scene);
        } else {
            // After a failure, pick a member again.
            self.slot = scene.any_up().unwrap_or(self.slot);
        }
        scene.evidence.recorder.end(operation, outcome, scene.now);
        let think = scene.draw.between(0, self.think_max);
        scene.wake(think);
    }

    /// Updates the known mod revisions from a successful response.
    fn learn(&mut self, revision: i64, seen: &Observed, operation: OperationId, scene: &Scene<'_>) {
        match seen {
            Observed::Found(kvs) => {
                self.known.extend(kvs.iter().map(|kv| (kv.key.clone(), kv.mod_revision)));
            }
            Observed::NotSwapped(Some(kv)) => drop(self.known.insert(kv.key.clone(), kv.mod_revision)),
            Observed::Put | Observed::Swapped => {
                if let Some((key, _)) = scene.evidence.recorder.get(operation).puts() {
                    self.known.insert(key.clone(), revision);
                }
            }
            Observed::NotSwapped(None) | Observed::Deleted(_) => self.known.clear(),
        }
    }
}
