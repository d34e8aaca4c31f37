//! The keys that this proxy owns, and their cached values.
//!
//! A write evicts the value but keeps the ownership. The next read caches the value again, unless the key is written
//! during that read. After releasing a key, the proxy waits for [`PAUSE`] before it claims the key again.
//!
//! Only the cluster can check permissions. A cached value therefore records the token of the read that fetched it, and
//! is served only to callers with the same token, for at most [`AGE_MAX`].

use crate::l7::store::AGE_MAX;
use bytes::Bytes;
use proto::etcdserverpb::RangeResponse;
use proto::keys::KeyRange;
use std::{
    collections::{HashMap, HashSet},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;
use tonic::metadata::AsciiMetadataValue;

/// Limit on the number of owned keys. At this limit or [`BYTES_MAX`], reads of other keys are forwarded.
const KEYS_MAX: usize = 100_000;
/// Limit on the total size of the cached keys and values, in bytes.
const BYTES_MAX: usize = 256 << 20;
/// How long the proxy waits before it claims a released key again.
const PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub struct Owned(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// For each owned key, the revision at which this proxy claimed it by creating an ownership key in the cluster.
    revisions: HashMap<Bytes, i64>,
    values: HashMap<Bytes, Value>,
    /// The total size of the cached keys and values.
    bytes: usize,
    /// The key ranges of each write in flight, by the write's number.
    writes: HashMap<u64, Vec<KeyRange>>,
    /// The owned keys that a failed or abandoned write may still change. They are not cached until they are released.
    doubtful: HashSet<Bytes>,
    /// When each recently released key was released.
    released: HashMap<Bytes, Instant>,
    /// A counter that gives each read and write in flight a unique number.
    numbers: u64,
}

#[derive(Debug)]
enum Value {
    /// The read with this number is fetching the value.
    Pending(u64),
    Cached {
        response: RangeResponse,
        bytes: usize,
        token: Token,
        expires: Instant,
    },
}

/// The authentication token of a read.
type Token = Option<AsciiMetadataValue>;

/// How to serve a single-key read.
#[derive(Debug)]
pub enum Read<'a> {
    Cached(RangeResponse),
    /// Read from the cluster and cache the response through the [`CacheFill`].
    Fill(CacheFill<'a>),
    /// Read from the cluster without caching.
    Forward,
}

impl Owned {
    pub fn read(&self, key: &Bytes, token: &Token, now: Instant) -> Read<'_> {
        let mut inner = self.lock();
        match inner.values.get(key) {
            Some(Value::Cached { expires, .. }) if now >= *expires => {
                inner.evict(&KeyRange::one(key.clone()))
            }
            Some(Value::Cached { response, token: known, .. }) if known == token => {
                return Read::Cached(response.clone());
            }
            Some(_) => return Read::Forward,
            None => {}
        }

        inner.released.retain(|_, since| now.duration_since(*since) < PAUSE);
        let keys = KeyRange::one(key.clone());
        let written = inner.writes.values().flatten().any(|write| write.overlaps(&keys));
        let full = inner.revisions.len().max(inner.values.len()) >= KEYS_MAX || inner.bytes >= BYTES_MAX;
        if written || full || inner.doubtful.contains(key) || inner.released.contains_key(key) {
            return Read::Forward;
        }

        let number = inner.number();
        inner.values.insert(key.clone(), Value::Pending(number));
        Read::Fill(CacheFill {
            owned: self,
            key: key.clone(),
            token: token.clone(),
            number,
            expires: now + AGE_MAX,
        })
    }

    /// Evicts the values of `keys`, and keeps them uncached until the guard is dropped.
    pub fn write(&self, keys: Vec<KeyRange>) -> WriteGuard<'_> {
        let mut inner = self.lock();
        for keys in &keys {
            inner.evict(keys);
        }
        let number = inner.number();
        inner.writes.insert(number, keys);
        WriteGuard { owned: self, number, may_be_applied: false }
    }

    /// Returns the revision at which this proxy claimed `key`, or 0 if it does not own the key.
    pub fn revision(&self, key: &Bytes) -> i64 {
        self.lock().revisions.get(key).copied().unwrap_or_default()
    }

    /// Records that this proxy claimed `key` at `revision`.
    pub fn own(&self, key: Bytes, revision: i64) {
        self.lock().revisions.insert(key, revision);
    }

    /// Releases a key because another proxy has requested it.
    pub fn release(&self, key: &Bytes) {
        let mut inner = self.lock();
        inner.evict(&KeyRange::one(key.clone()));
        inner.revisions.remove(key);
        inner.doubtful.remove(key);
        inner.released.insert(key.clone(), Instant::now());
    }

    /// Drops all ownership and values when the session ends.
    pub fn clear(&self) {
        let mut inner = self.lock();
        inner.revisions.clear();
        inner.doubtful.clear();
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

    fn evict(&mut self, keys: &KeyRange) {
        let bytes = &mut self.bytes;
        let mut gone = |value: &Value| {
            if let Value::Cached { bytes: held, .. } = value {
                *bytes -= held;
            }
        };

        if keys.range_end().is_empty() {
            if let Some(value) = self.values.remove(&keys.key) {
                gone(&value);
            }
            return;
        }

        self.values.retain(|key, value| {
            let stays = !keys.contains(key);
            if !stays {
                gone(value);
            }
            stays
        });
    }
}

/// A read in flight whose response may be cached.
#[derive(Debug)]
pub struct CacheFill<'a> {
    owned: &'a Owned,
    key: Bytes,
    token: Token,
    number: u64,
    expires: Instant,
}

impl CacheFill<'_> {
    /// Caches the response, unless the key has been written or released since the read began. The response must have
    /// been read while this proxy owned the key.
    pub fn complete(self, response: RangeResponse) {
        let mut inner = self.owned.lock();
        if matches!(inner.values.get(&self.key), Some(Value::Pending(number)) if *number == self.number) {
            let bytes = response.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
            inner.bytes += bytes;
            inner.values.insert(
                self.key.clone(),
                Value::Cached { response, bytes, token: self.token.clone(), expires: self.expires },
            );
        }
    }
}

impl Drop for CacheFill<'_> {
    fn drop(&mut self) {
        let mut inner = self.owned.lock();
        if matches!(inner.values.get(&self.key), Some(Value::Pending(number)) if *number == self.number) {
            inner.values.remove(&self.key);
        }
    }
}

/// Marks a write as in flight.
#[derive(Debug)]
pub struct WriteGuard<'a> {
    owned: &'a Owned,
    number: u64,
    /// True while the write is sent, and its outcome is unknown.
    pub may_be_applied: bool,
}

impl Drop for WriteGuard<'_> {
    /// An unfinished write can still be applied under the present claims. A later claim makes its comparison fail.
    fn drop(&mut self) {
        let Inner { writes, revisions, doubtful, .. } = &mut *self.owned.lock();
        if let Some(written) = writes.remove(&self.number)
            && self.may_be_applied
        {
            let is_written = |key: &&Bytes| written.iter().any(|keys| keys.contains(key));
            doubtful.extend(revisions.keys().filter(is_written).cloned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::LazyLock;

    const KEY: Bytes = Bytes::from_static(b"k");
    /// The time stands still for the reads of these tests.
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);

    fn fill(owned: &Owned) -> CacheFill<'_> {
        match owned.read(&KEY, &None, *START) {
            Read::Fill(fill) => fill,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_value_is_read_again_after_a_second() {
        let owned = Owned::default();
        fill(&owned).complete(RangeResponse::default());
        assert!(matches!(owned.read(&KEY, &None, *START + AGE_MAX), Read::Fill(_)));
    }

    #[test]
    fn a_value_is_cached_until_a_write_begins() {
        let owned = Owned::default();
        fill(&owned).complete(RangeResponse { count: 1, ..RangeResponse::default() });
        assert!(matches!(owned.read(&KEY, &None, *START), Read::Cached(response) if response.count == 1));
        let other_token = Some(AsciiMetadataValue::from_static("token"));
        assert!(
            matches!(owned.read(&KEY, &other_token, *START), Read::Forward),
            "only the cluster can check another token"
        );
        let write = owned.write(vec![KeyRange::new("a".into(), "z".into())]);
        assert!(matches!(owned.read(&KEY, &None, *START), Read::Forward));
        drop(write);
        drop(fill(&owned));
    }

    #[test]
    fn a_read_that_overlaps_a_write_is_not_cached() {
        let owned = Owned::default();
        let fill = fill(&owned);
        assert!(matches!(owned.read(&KEY, &None, *START), Read::Forward));
        drop(owned.write(vec![KeyRange::one(KEY)]));
        fill.complete(RangeResponse::default());
        assert!(matches!(owned.read(&KEY, &None, *START), Read::Fill(_)));
    }

    #[test]
    fn a_key_is_not_cached_while_an_abandoned_write_may_change_it() {
        let owned = Owned::default();
        owned.own(KEY, 5);
        drop(owned.write(vec![KeyRange::one(KEY)]));
        drop(fill(&owned));

        owned.write(vec![KeyRange::one(KEY)]).may_be_applied = true;
        assert!(matches!(owned.read(&KEY, &None, *START), Read::Forward));
        owned.clear();
        drop(fill(&owned));
    }

    #[test]
    fn a_released_key_is_not_claimed_again_at_once() {
        let owned = Owned::default();
        owned.own(KEY, 5);
        assert_eq!(owned.revision(&KEY), 5);
        owned.release(&KEY);
        assert_eq!(owned.revision(&KEY), 0);
        assert!(matches!(owned.read(&KEY, &None, *START), Read::Forward));
    }
}
