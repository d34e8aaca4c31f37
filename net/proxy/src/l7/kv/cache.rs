//! An LRU cache of range responses, for serializable reads.
//!
//! A request has at most one entry, which is served only to the token that fetched it. Any other token gets a miss, and
//! its response replaces the entry.
//!
//! A write through this proxy invalidates the responses whose key range overlaps the written keys. A read enters the
//! interval tree before it is sent, so a write also invalidates the reads in flight, whose responses are then not cached.
//! The proxy learns nothing of other writes, of expired leases or of changed permissions, so no response is served for longer
//! than [`AGE_MAX`].
//!
//! The cache copies all that it keeps, because a slice of a request or of a header would keep a larger buffer alive.

use crate::l7::store::AGE_MAX;
use bytes::Bytes;
use intervals::{End, Interval, Intervals};
use prost::Message;
use proto::etcdserverpb::RangeRequest;
use proto::keys::KeyRange;
use std::{
    collections::{BTreeMap, HashMap},
    sync::{Mutex, MutexGuard, PoisonError},
};
use tokio::time::Instant;

/// Limit on the number of cached responses, as in etcd's proxy.
const ENTRIES_MAX: usize = 2048;
/// Limit on the total size of the entries, in bytes. It leaves room for several lists of a large Kubernetes cluster.
const BYTES_MAX: usize = 256 << 20;
/// An upper bound on the bytes of an entry's slots in the three tables, and of the headers of its allocations.
const BOOKKEEPING_BYTES: usize = 2048;

/// A range request and its caller.
#[derive(Debug)]
pub struct Query<'a> {
    /// The cache key: the encoded request.
    id: Bytes,
    token: Option<&'a [u8]>,
    keys: KeyRange,
    began: Instant,
}

/// A read in flight. If it is dropped before [`Read::finish`], nothing of it stays in the cache.
#[derive(Debug)]
pub struct Read<'a> {
    cache: &'a Cache,
    query: Query<'a>,
    /// The read's place in `Inner::intervals`; `None` once it has finished.
    place: Option<(Interval, Reader)>,
}

/// A read that no write has invalidated.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reader {
    /// The value of `Inner::clock` when the read began.
    InFlight(u64),
    /// The cache key of the read's entry.
    Cached(Bytes),
}

#[derive(Debug)]
pub struct Cache(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    entries: HashMap<Bytes, Entry>,
    /// The cache keys by `Entry::used`, so that the least recently used comes first.
    uses: BTreeMap<u64, Bytes>,
    intervals: Intervals<Reader>,
    /// The last number that [`Inner::tick`] has returned.
    clock: u64,
    /// The sum of `Entry::bytes`.
    bytes: usize,
    bytes_max: usize,
}

#[derive(Debug)]
struct Entry {
    response: Bytes,
    token: Option<Box<[u8]>>,
    /// The entry's place in `Inner::intervals`.
    interval: Interval,
    expires: Instant,
    /// The value of `Inner::clock` when this entry was last inserted or hit.
    used: u64,
    /// All the memory that this entry keeps alive.
    bytes: usize,
}

impl<'a> Query<'a> {
    /// The query ignores `serializable`, so that a linearizable read fills the cache too.
    pub fn new(request: &RangeRequest, token: Option<&'a [u8]>, began: Instant) -> Query<'a> {
        let id = exact(RangeRequest { serializable: true, ..request.clone() }.encode_to_vec());
        Query { id, token, keys: KeyRange::new(request.key.clone(), request.range_end.clone()), began }
    }
}

impl Default for Cache {
    fn default() -> Cache {
        Cache::new(BYTES_MAX)
    }
}

impl Cache {
    fn new(bytes_max: usize) -> Cache {
        Cache(Mutex::new(Inner { bytes_max, ..Inner::default() }))
    }

    pub fn get(&self, query: &Query) -> Option<Bytes> {
        self.lock().touch(query)
    }

    /// Registers a read. Call it before the request is sent.
    pub fn begin_read<'a>(&'a self, query: Query<'a>) -> Read<'a> {
        let interval = interval(&query.keys.detached());
        let mut inner = self.lock();
        let reader = Reader::InFlight(inner.tick());
        inner.intervals.insert(interval.clone(), reader.clone());
        Read { cache: self, query, place: Some((interval, reader)) }
    }

    /// Invalidates the responses and the reads in flight that overlap `keys`.
    pub fn invalidate(&self, keys: &KeyRange) {
        let written = interval(keys);
        let mut stale = Vec::new();
        let mut inner = self.lock();
        inner.intervals.overlapping(&written, &mut |interval, readers| {
            stale.extend(readers.iter().map(|reader| (interval.clone(), reader.clone())));
        });

        for (interval, reader) in &stale {
            match reader {
                Reader::InFlight(_) => _ = inner.intervals.remove(interval, reader),
                Reader::Cached(id) => inner.remove(id),
            }
        }
    }

    pub fn len(&self) -> usize {
        self.lock().entries.len()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Read<'_> {
    /// Caches the encoded response if it is still valid, and returns it.
    pub fn finish(mut self, response: Vec<u8>) -> Bytes {
        let response = exact(response);
        let Query { id, token, keys, began } = &self.query;
        let token_bytes = token.map_or(0, <[u8]>::len);
        let bytes = BOOKKEEPING_BYTES + id.len() + token_bytes + interval_bytes(keys) + response.len();

        let (interval, reader) = self.place.take().expect("a read finishes once");
        let mut inner = self.cache.lock();
        let is_valid = inner.intervals.remove(&interval, &reader);
        if is_valid && bytes <= inner.bytes_max {
            let token = token.map(Box::from);
            let used = inner.tick();
            let expires = *began + AGE_MAX;
            inner.insert(id, Entry { response: response.clone(), token, interval, expires, used, bytes });
        }
        response
    }
}

impl Drop for Read<'_> {
    fn drop(&mut self) {
        if let Some((interval, reader)) = &self.place {
            self.cache.lock().intervals.remove(interval, reader);
        }
    }
}

impl Inner {
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    fn touch(&mut self, query: &Query) -> Option<Bytes> {
        let now = self.tick();
        let entry = self.entries.get_mut(&query.id)?;
        if query.began >= entry.expires || !entry.belongs_to(query.token) {
            return None;
        }

        let id = self.uses.remove(&entry.used)?;
        entry.used = now;
        self.uses.insert(now, id);
        Some(entry.response.clone())
    }

    fn insert(&mut self, id: &Bytes, entry: Entry) {
        self.remove(id);
        self.intervals.insert(entry.interval.clone(), Reader::Cached(id.clone()));
        self.bytes += entry.bytes;
        self.uses.insert(entry.used, id.clone());
        self.entries.insert(id.clone(), entry);

        while self.entries.len() > ENTRIES_MAX || self.bytes > self.bytes_max {
            let Some((_, oldest)) = self.uses.pop_first() else { break };
            self.remove(&oldest);
        }
    }

    fn remove(&mut self, id: &[u8]) {
        let Some((id, entry)) = self.entries.remove_entry(id) else { return };
        self.uses.remove(&entry.used);
        self.bytes -= entry.bytes;
        self.intervals.remove(&entry.interval, &Reader::Cached(id));
    }
}

impl Entry {
    /// Compares all bytes, so that the time of a miss does not tell how much of another client's token was guessed.
    fn belongs_to(&self, token: Option<&[u8]>) -> bool {
        let (Some(own), Some(other)) = (&self.token, token) else { return self.token.as_deref() == token };
        own.len() == other.len() && own.iter().zip(other).fold(0, |bits, (a, b)| bits | (a ^ b)) == 0
    }
}

fn interval(keys: &KeyRange) -> Interval {
    Interval { start: keys.key.clone(), end: keys.end_key().map_or(End::Open, End::Before) }
}

/// Returns the bytes of two copies of an interval. The tree may keep the copy of an earlier read beside the entry's own.
fn interval_bytes(keys: &KeyRange) -> usize {
    let end_bytes = if keys.range_end().is_empty() { keys.key.len() + 1 } else { keys.range_end().len() };
    2 * (keys.key.len() + end_bytes)
}

/// Drops the vector's spare capacity, which `Bytes` would keep.
fn exact(bytes: Vec<u8>) -> Bytes {
    bytes.into_boxed_slice().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::{sync::LazyLock, time::Duration};

    const TOKENS: [Option<&[u8]>; 4] = [None, Some(b""), Some(b"ab"), Some(b"ac")];

    fn request(key: &'static str, end: &'static str, revision: i64) -> RangeRequest {
        RangeRequest { key: key.into(), range_end: end.into(), revision, ..RangeRequest::default() }
    }

    /// The time stands still for these queries.
    fn query<'a>(request: &RangeRequest, token: Option<&'a [u8]>) -> Query<'a> {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        Query::new(request, token, *START)
    }

    fn keep(cache: &Cache, request: &RangeRequest, token: Option<&[u8]>) {
        cache.begin_read(query(request, token)).finish(b"x".into());
    }

    fn has(cache: &Cache, request: &RangeRequest, token: Option<&[u8]>) -> bool {
        cache.get(&query(request, token)) == Some("x".into())
    }

    #[test]
    fn a_request_has_one_entry_which_only_its_token_gets() {
        let cache = Cache::default();
        let request = request("a", "", 0);
        for owner in TOKENS {
            keep(&cache, &request, owner);
            assert_eq!(TOKENS.map(|token| has(&cache, &request, token)), TOKENS.map(|token| token == owner));
            assert_eq!(cache.len(), 1);
        }
    }

    #[test]
    fn an_entry_expires_a_second_after_its_read_began_however_often_it_is_used() {
        let cache = Cache::default();
        for revision in [0, 5] {
            let request = request("a", "", revision);
            keep(&cache, &request, None);
            let start = query(&request, None).began;
            let hits = [0, 999, 1000].map(|ms| Query::new(&request, None, start + Duration::from_millis(ms)));
            assert_eq!(hits.map(|query| cache.get(&query).is_some()), [true, true, false]);
        }
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let cache = Cache::default();
        for revision in 1..=ENTRIES_MAX as i64 {
            keep(&cache, &request("a", "", revision), None);
        }
        assert!(has(&cache, &request("a", "", 1), None));
        keep(&cache, &request("b", "", 1), None);
        assert!(!has(&cache, &request("a", "", 2), None));
        assert!(has(&cache, &request("a", "", 1), None));
        assert_eq!(cache.len(), ENTRIES_MAX);
    }

    #[test]
    fn keys_and_tokens_count_towards_the_limit() {
        let long = Bytes::from(vec![b'k'; 100_000]);
        let cache = Cache::new(1_000_000);
        for limit in 0..20 {
            keep(&cache, &RangeRequest { limit, ..request("a", "", 0) }, Some(&long));
        }
        assert_eq!(cache.len(), 9);

        // A single key counts five times: in the encoded request, and as both bounds of two intervals.
        for limit in 0..20 {
            keep(&cache, &RangeRequest { limit, key: long.clone(), ..RangeRequest::default() }, None);
        }
        assert_eq!(cache.len(), 1);
    }

    #[test]
    fn an_entry_keeps_no_buffer_of_its_request_alive() {
        let cache = Cache::default();
        let buffer = Bytes::from(b"abc".to_vec());
        let request =
            RangeRequest { key: buffer.slice(..1), range_end: buffer.slice(1..), ..Default::default() };
        keep(&cache, &request, None);
        drop(request);
        assert_eq!(cache.len(), 1);
        assert!(buffer.is_unique());
    }

    #[derive(Clone, Debug)]
    enum Step {
        Begin(RangeRequest, Option<&'static [u8]>),
        /// Finishes a read in flight with a response of this size, or cancels it.
        End(prop::sample::Index, Option<usize>),
        Get(RangeRequest, Option<&'static [u8]>),
        Write(KeyRange),
    }

    /// A read in the model, which finds everything by linear search.
    struct Modelled {
        request: RangeRequest,
        token: Option<&'static [u8]>,
        response: Vec<u8>,
        is_valid: bool,
    }

    impl Modelled {
        fn bytes(&self) -> usize {
            let Query { id, keys, .. } = query(&self.request, None);
            let token = self.token.unwrap_or_default();
            BOOKKEEPING_BYTES + id.len() + token.len() + interval_bytes(&keys) + self.response.len()
        }
    }

    fn step() -> impl Strategy<Value = Step> {
        let ranges =
            [("a", ""), ("a\0", ""), ("b", ""), ("c", ""), ("a", "b"), ("a\0", "c"), ("b", "d"), ("b", "\0")];
        let range = || prop::sample::select(ranges.to_vec());
        let read = || {
            let revision = prop::sample::select(vec![-1, 0, 0, 0, 2]);
            let request = (range(), revision).prop_map(|((key, end), revision)| request(key, end, revision));
            (request, prop::sample::select(TOKENS[1..3].to_vec()))
        };
        let end = (any::<prop::sample::Index>(), prop::option::weighted(0.9, 0..12_000usize));
        prop_oneof![
            40 => read().prop_map(|(request, token)| Step::Begin(request, token)),
            40 => end.prop_map(|(index, size)| Step::End(index, size)),
            80 => read().prop_map(|(request, token)| Step::Get(request, token)),
            10 => range().prop_map(|(key, end)| Step::Write(KeyRange::new(key.into(), end.into()))),
        ]
    }

    proptest! {
        #![proptest_config(sample::cases(32, 1024))]

        #[test]
        fn the_cache_equals_a_list(
            steps in prop::collection::vec(step(), 0..400),
            bytes_max in 10_000..100_000usize,
        ) {
            let cache = Cache::new(bytes_max);
            let mut in_flight: Vec<(Read, Modelled)> = Vec::new();
            // The least recently used entry comes first.
            let mut entries: Vec<Modelled> = Vec::new();
            for (number, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Begin(request, token) => {
                        let read = cache.begin_read(query(&request, token));
                        in_flight.push((read, Modelled { request, token, response: Vec::new(), is_valid: true }));
                    }
                    Step::End(..) if in_flight.is_empty() => {}
                    Step::End(index, None) => drop(in_flight.remove(index.index(in_flight.len()))),
                    Step::End(index, Some(size)) => {
                        let (read, mut new) = in_flight.remove(index.index(in_flight.len()));
                        new.response = [&number.to_be_bytes()[..], &vec![0; size]].concat();
                        prop_assert_eq!(&read.finish(new.response.clone()), &new.response);
                        if new.is_valid && new.bytes() <= bytes_max {
                            entries.retain(|entry| entry.request != new.request);
                            entries.push(new);
                        }
                        while entries.iter().map(Modelled::bytes).sum::<usize>() > bytes_max {
                            entries.remove(0);
                        }
                    }
                    Step::Get(request, token) => {
                        let found = entries.iter().position(|entry| entry.request == request && entry.token == token);
                        let mut expected = None;
                        if let Some(at) = found {
                            expected = Some(entries[at].response.clone().into());
                            entries[at..].rotate_left(1);
                        }
                        prop_assert_eq!(cache.get(&query(&request, token)), expected);
                    }
                    Step::Write(keys) => {
                        cache.invalidate(&keys);
                        for read in in_flight.iter_mut().map(|(_, read)| read).chain(&mut entries) {
                            let RangeRequest { key, range_end, .. } = &read.request;
                            read.is_valid &= !keys.overlaps(&KeyRange::new(key.clone(), range_end.clone()));
                        }
                        entries.retain(|entry| entry.is_valid);
                    }
                }

                let reads = in_flight.iter().map(|(_, read)| read).chain(&entries);
                let intervals = reads.filter(|read| read.is_valid).count();
                let inner = cache.lock();
                let mut readers = 0;
                let all = Interval { start: Bytes::new(), end: End::Open };
                inner.intervals.overlapping(&all, &mut |_, found| readers += found.len());
                prop_assert_eq!(readers, intervals);
                prop_assert_eq!([inner.entries.len(), inner.uses.len()], [entries.len(); 2]);
                prop_assert_eq!(inner.bytes, entries.iter().map(Modelled::bytes).sum::<usize>());
            }
        }
    }
}
