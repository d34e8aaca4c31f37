//! The keys that this proxy owns, and their cached values.
//!
//! A write evicts the value but keeps the ownership. The next read caches the value again, unless it overlaps with a
//! write. A value is served only to callers with the token that it was read with, since only the cluster can check
//! permissions. A released key is not claimed again immediately.

use crate::l7::keys::Keys;
use bytes::Bytes;
use proto::etcdserverpb::RangeResponse;
use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;
use tonic::metadata::AsciiMetadataValue;

/// Limit on the number of owned keys. At this limit or [`BYTES_MAX`], reads of other keys are forwarded.
const KEYS_MAX: usize = 100_000;
const BYTES_MAX: usize = 256 << 20;
/// How long the proxy waits before it claims a released key again.
const PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub struct Owned(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The create revision of the ownership key of each owned key.
    revisions: HashMap<Bytes, i64>,
    values: HashMap<Bytes, Value>,
    bytes: usize,
    writes: HashMap<u64, Vec<Keys>>,
    given_up: HashMap<Bytes, Instant>,
    numbers: u64,
}

#[derive(Debug)]
enum Value {
    /// The read with this number is fetching the value.
    Awaited(u64),
    Known {
        response: RangeResponse,
        bytes: usize,
        token: Token,
    },
}

/// The authentication token of a read.
type Token = Option<AsciiMetadataValue>;

/// How to serve a single-key read.
#[derive(Debug)]
pub enum Read<'a> {
    Known(RangeResponse),
    /// Read from the cluster and cache the response through the [`CacheFill`].
    Learn(Learner<'a>),
    /// Read from the cluster without caching.
    Ask,
}

impl Owned {
    pub fn read(&self, key: &Bytes, token: &Token) -> Read<'_> {
        let mut inner = self.lock();
        match inner.values.get(key) {
            Some(Value::Known { response, token: known, .. }) if known == token => {
                return Read::Known(response.clone());
            }
            Some(_) => return Read::Ask,
            None => {}
        }
        let now = Instant::now();
        inner.given_up.retain(|_, since| now.duration_since(*since) < PAUSE);
        let keys = Keys::one(key);
        let written = inner.writes.values().flatten().any(|write| write.overlap(&keys));
        let full = inner.revisions.len().max(inner.values.len()) >= KEYS_MAX || inner.bytes >= BYTES_MAX;
        if written || full || inner.given_up.contains_key(key) {
            return Read::Ask;
        }
        let number = inner.number();
        inner.values.insert(key.clone(), Value::Awaited(number));
        Read::Learn(Learner { owned: self, key: key.clone(), token: token.clone(), number })
    }

    /// Evicts the values of `keys`, and keeps them uncached until the guard is dropped.
    pub fn write(&self, keys: Vec<Keys>) -> Writer<'_> {
        let mut inner = self.lock();
        for keys in &keys {
            inner.forget(keys);
        }
        let number = inner.number();
        inner.writes.insert(number, keys);
        Writer { owned: self, number }
    }

    /// Returns the create revision of the key's ownership key, or 0 if this proxy does not own it.
    pub fn revision(&self, key: &Bytes) -> i64 {
        self.lock().revisions.get(key).copied().unwrap_or_default()
    }

    pub fn own(&self, key: Bytes, revision: i64) {
        self.lock().revisions.insert(key, revision);
    }

    /// Releases a key because another proxy has requested it.
    pub fn give_up(&self, key: &Bytes) {
        let mut inner = self.lock();
        inner.forget(&Keys::one(key));
        inner.revisions.remove(key);
        inner.given_up.insert(key.clone(), Instant::now());
    }

    /// Drops all ownership and values when the session ends.
    pub fn clear(&self) {
        let mut inner = self.lock();
        inner.revisions.clear();
        inner.values.clear();
        inner.bytes = 0;
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    fn forget(&mut self, keys: &Keys) {
        let bytes = &mut self.bytes;
        let mut gone = |value: &Value| {
            if let Value::Known { bytes: held, .. } = value {
                *bytes -= held;
            }
        };
        if keys.end.is_empty() {
            self.values.remove(&keys.key).iter().for_each(gone);
            return;
        }
        self.values.retain(|key, value| {
            let stays = !keys.overlap(&Keys::one(key));
            if !stays {
                gone(value);
            }
            stays
        });
    }
}

/// A read in flight whose response may be cached.
#[derive(Debug)]
pub struct Learner<'a> {
    owned: &'a Owned,
    key: Bytes,
    token: Token,
    number: u64,
}

impl Learner<'_> {
    /// Caches a response that was read while the key was owned, unless the key was written or released since.
    pub fn learn(self, response: RangeResponse) {
        let mut inner = self.owned.lock();
        if matches!(inner.values.get(&self.key), Some(Value::Awaited(number)) if *number == self.number) {
            let bytes = response.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
            inner.bytes += bytes;
            inner
                .values
                .insert(self.key.clone(), Value::Known { response, bytes, token: self.token.clone() });
        }
    }
}

impl Drop for Learner<'_> {
    fn drop(&mut self) {
        let mut inner = self.owned.lock();
        if matches!(inner.values.get(&self.key), Some(Value::Awaited(number)) if *number == self.number) {
            inner.values.remove(&self.key);
        }
    }
}

/// Marks a write as in flight.
#[derive(Debug)]
pub struct Writer<'a> {
    owned: &'a Owned,
    number: u64,
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        self.owned.lock().writes.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Bytes = Bytes::from_static(b"k");

    fn learner(owned: &Owned) -> Learner<'_> {
        match owned.read(&KEY, &None) {
            Read::Learn(learner) => learner,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_value_is_known_until_a_write_begins() {
        let owned = Owned::default();
        learner(&owned).learn(RangeResponse { count: 1, ..RangeResponse::default() });
        assert!(matches!(owned.read(&KEY, &None), Read::Known(response) if response.count == 1));
        let somebody = Some(AsciiMetadataValue::from_static("token"));
        assert!(matches!(owned.read(&KEY, &somebody), Read::Ask), "the members know whether he may");
        let write = owned.write(vec![Keys { key: "a".into(), end: "z".into() }]);
        assert!(matches!(owned.read(&KEY, &None), Read::Ask));
        drop(write);
        drop(learner(&owned));
    }

    #[test]
    fn a_read_that_a_write_came_across_teaches_nothing() {
        let owned = Owned::default();
        let learner = learner(&owned);
        assert!(matches!(owned.read(&KEY, &None), Read::Ask));
        drop(owned.write(vec![Keys::one(&KEY)]));
        learner.learn(RangeResponse::default());
        assert!(matches!(owned.read(&KEY, &None), Read::Learn(_)));
    }

    #[test]
    fn a_key_that_was_given_up_is_left_alone() {
        let owned = Owned::default();
        owned.own(KEY, 5);
        assert_eq!(owned.revision(&KEY), 5);
        owned.give_up(&KEY);
        assert_eq!(owned.revision(&KEY), 0);
        assert!(matches!(owned.read(&KEY, &None), Read::Ask));
    }
}
