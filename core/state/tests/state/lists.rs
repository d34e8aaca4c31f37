//! Large lists whose rows were written in another order than that of their keys.

use crate::{
    parse,
    world::{World, fetched, finished},
};
use bytes::{Bytes, BytesMut};
use disk::{
    Disk, OpenMode,
    sim::{PageCache, SimDisk},
};
use proto::{Message, etcdserverpb as pb};
use seeded::Rng;
use state::{Bounds, ChunkedResponse, Fetched, Options, RangeFetch, RangeStart, RangeStep};
use std::{collections::BTreeMap, sync::Arc};

const BOUNDS: Bounds = Bounds { whole: usize::MAX, chunked: Some(usize::MAX) };
/// The cache holds the branches, and few leaves.
const CACHE_BYTES: usize = 64 << 10;

fn open(disk: &SimDisk, places_bytes: usize) -> World {
    let options = bolt::Options { cache_bytes: CACHE_BYTES, places_bytes, ..Default::default() };
    let committer = backend::Committer::open(Arc::new(disk.clone()), "db".as_ref(), options).unwrap();
    World::open(committer, Options::default())
}

fn key(n: u64) -> Bytes {
    format!("k{:05}", n * 7919 % 10_007).into()
}

fn put(world: &mut World, key: Bytes, value: Bytes) {
    let put = Some(pb::PutRequest { key, value, ..Default::default() });
    world.apply(pb::InternalRaftRequest { put, ..Default::default() }).unwrap();
}

/// A restarted member with this many values of 450 bytes.
fn filled(disk: &SimDisk, keys: u64) -> World {
    let mut world = open(disk, usize::MAX);
    (0..keys).for_each(|n| put(&mut world, key(n), format!("value {n:0444}").into()));
    world.commit();
    drop(world);
    open(disk, usize::MAX)
}

/// Returns the fetch, unless the response is built inline, and the number of turns.
fn scan(world: &mut World, request: pb::RangeRequest) -> (Result<RangeFetch, pb::RangeResponse>, usize) {
    let mut task = match world.state.range(request).unwrap() {
        RangeStart::Reply(reply) => return (Err(reply.message().unwrap()), 1),
        RangeStart::Task(task) => task,
    };
    for turns in 2..1000 {
        match world.state.step_range(&mut task).unwrap() {
            RangeStep::Again => {}
            RangeStep::Reply(reply) => return (Err(reply.message().unwrap()), turns),
            RangeStep::Fetch(fetch) => return (Ok(*fetch), turns),
        }
    }
    panic!("a range does not end");
}

fn list_all(world: &mut World) -> RangeFetch {
    scan(world, parse::range("k 0")).0.unwrap()
}

fn total(reads: &[(u64, usize)]) -> usize {
    reads.iter().map(|(_, len)| len).sum()
}

#[test]
fn a_list_reads_each_leaf_once_and_then_only_what_it_sends() {
    let disk = SimDisk::new();
    let mut world = filled(&disk, 2000);
    let file_bytes = world.state.read_tx().size() as usize;
    let fetch = list_all(&mut world);
    let sent = fetched(fetch.clone()).body_len();

    let again = total(&disk.reads_of(|| drop(fetched(fetch))));
    assert!((sent * 9 / 10..=sent).contains(&again), "{again} for {sent}");

    drop(world);
    let fetch = list_all(&mut open(&disk, usize::MAX));
    let first = total(&disk.reads_of(|| drop(fetched(fetch))));
    assert!(first <= file_bytes + sent, "{first} for {sent}");
}

#[test]
fn a_list_with_known_places_still_starts_slowly() {
    let mut world = filled(&SimDisk::new(), 2000);
    fetched(list_all(&mut world));

    let mut fetch = list_all(&mut world);
    fetch.start_slowly();
    let Fetched::Chunked { first, .. } = finished(fetch, BOUNDS) else { panic!("as a whole") };
    assert!(first.body_len() < 40_000, "{}", first.body_len());
}

#[test]
fn a_short_list_that_is_repeated_gets_into_the_cache() {
    let disk = SimDisk::new();
    drop(filled(&disk, 2000));
    let options = bolt::Options { cache_bytes: 900_000, ..Default::default() };
    let committer = backend::Committer::open(Arc::new(disk), "db".as_ref(), options).unwrap();
    let mut world = World::open(committer, Options::default());
    fetched(list_all(&mut world));

    let is_inline = [(); 3].map(|()| scan(&mut world, parse::range("k 0 limit=100")).0.map(fetched).is_err());
    assert!(!is_inline[0] && is_inline[2], "{is_inline:?}");
}

#[test]
fn short_lists_that_take_turns_stay_in_the_cache() {
    let disk = SimDisk::new();
    let mut world = filled(&disk, 1500);
    (0..100).for_each(|n| put(&mut world, format!("z{n}").into(), vec![0; 40_000].into()));
    world.commit();
    drop(world);

    let options = bolt::Options { cache_bytes: 4_000_000, ..Default::default() };
    let committer = backend::Committer::open(Arc::new(disk.clone()), "db".as_ref(), options).unwrap();
    let mut world = World::open(committer, Options::default());
    let mut list_each = || {
        for n in 0..10 {
            _ = scan(&mut world, parse::range(&format!("k0{n} k0{n}z"))).0.map(fetched);
        }
    };
    list_each();
    assert_eq!(disk.reads_of(list_each), []);
}

#[test]
fn the_first_list_of_a_few_large_rows_evicts_nothing() {
    let disk = SimDisk::new();
    let mut world = open(&disk, usize::MAX);
    put(&mut world, "a".into(), "hot".into());
    (0..300).for_each(|n| put(&mut world, key(n), vec![0; 3000].into()));
    world.commit();
    drop(world);

    let mut world = open(&disk, usize::MAX);
    let is_inline = |world: &mut World| scan(world, parse::range("a b")).0.map(fetched).is_err();
    assert!([(); 3].map(|()| is_inline(&mut world))[2]);
    fetched(list_all(&mut world));
    assert!(is_inline(&mut world));
}

#[test]
fn uncached_rows_are_read_in_the_order_of_the_file() {
    let disk = SimDisk::new();
    let fetch = list_all(&mut filled(&disk, 2000));
    let sent = fetched(fetch.clone()).body_len();

    for page_cache in [PageCache::Cold, PageCache::Opaque] {
        disk.set_page_cache(page_cache);
        let reads = disk.reads_of(|| drop(fetched(fetch.clone())));
        let ascending = 1 + reads.windows(2).take_while(|pair| pair[0].0 < pair[1].0).count();
        assert!(
            total(&reads[..ascending]) >= sent * 9 / 10,
            "{page_cache:?}: {ascending} of {}",
            reads.len()
        );
    }
}

#[test]
fn a_flipped_bit_in_a_row_that_was_read_before_is_not_sent() {
    let disk = SimDisk::new();
    let fetch = list_all(&mut filled(&disk, 2000));
    fetched(fetch.clone());

    let file = disk.open("db".as_ref(), OpenMode::ReadWrite).unwrap();
    let mut bytes = vec![0; file.len().unwrap().min(2 << 20) as usize];
    file.read_at(&mut bytes, 0).unwrap();
    let value = format!("value {:0444}", 1000);
    let offset = bytes.windows(value.len()).position(|bytes| bytes == value.as_bytes()).unwrap() + 100;
    file.write_at(&[bytes[offset] ^ 4], offset as u64).unwrap();

    let mut outcome = fetch.run(Bounds::whole(usize::MAX));
    while let Ok(Fetched::Unfinished(fetch)) = outcome {
        outcome = fetch.run(Bounds::whole(usize::MAX));
    }
    let error = outcome.map(drop).unwrap_err();
    assert!(error.to_string().contains("checksum"), "{error}");
}

#[test]
fn a_further_page_walks_only_its_own_keys() {
    const KEYS: i64 = 6000;
    let mut world = World::new(Options::default());
    (0..KEYS as u64).for_each(|n| put(&mut world, key(n), Bytes::new()));
    let first = pb::RangeRequest { limit: 300, revision: world.state.revision(), ..parse::range("k 0") };

    // Two clients read at one revision, the second at half the pace, while keys are added.
    let mut clients = [(first.clone(), KEYS), (first, KEYS)];
    for (page, client) in [0, 0, 1].into_iter().cycle().take(21).enumerate() {
        let (request, left) = &mut clients[client];
        let (response, turns) = scan(&mut world, request.clone());
        let response = response.unwrap_err();
        assert_eq!((response.count, response.more, response.kvs.len()), (*left, true, 300));
        assert!(page == 0 || turns <= 3, "page {page} took {turns} turns");

        *left -= 300;
        request.key = [&response.kvs[299].key[..], b"\0"].concat().into();
        put(&mut world, format!("k9{page}").into(), Bytes::new());
    }
}

/// A list that is being sent.
struct Sending {
    fetch: Option<RangeFetch>,
    rest: Option<Box<ChunkedResponse>>,
    bytes: BytesMut,
    expected: Expected,
}

#[derive(Debug, PartialEq)]
struct Expected {
    rows: Vec<(Bytes, Bytes)>,
    count: i64,
}

impl Expected {
    fn check(&self, response: pb::RangeResponse) {
        let rows = response.kvs.into_iter().map(|kv| (kv.key, kv.value)).collect();
        assert!(*self == Expected { rows, count: response.count }, "another response");
    }
}

impl Sending {
    /// Does one job on the newest view that has the rows. Returns false after the last.
    fn advance(&mut self, world: &mut World, rng: &mut Rng) -> bool {
        let view = world.state.view();
        let compacted = world.state.mvcc().compact_revision();
        if let Some(mut fetch) = self.fetch.take() {
            fetch.view_mut().renew(view, compacted);
            match fetch.run(BOUNDS).unwrap() {
                Fetched::Unfinished(fetch) => self.fetch = Some(*fetch),
                Fetched::Reply(reply) => reply.encode_body(&mut self.bytes),
                Fetched::Chunked { first, rest } => {
                    first.encode_body(&mut self.bytes);
                    self.rest = Some(rest);
                }
                Fetched::TooLarge { .. } | Fetched::Partial { .. } => unreachable!("there is no limit"),
            }
        } else if let Some(rest) = &mut self.rest {
            rest.view_mut().renew(view, compacted);
            let bytes_max = *rng.pick(&[20_000, 100_000, usize::MAX]);
            rest.limit_chunks(bytes_max);
            let chunk = rest.next_chunk().unwrap();
            assert!(chunk.capacity() / 5 <= bytes_max, "a slow client holds {} bytes", chunk.capacity());
            self.bytes.extend_from_slice(&chunk);
            self.rest.take_if(|rest| rest.remaining() == 0);
        }

        let goes_on = self.fetch.is_some() || self.rest.is_some();
        if !goes_on {
            self.expected.check(pb::RangeResponse::decode(&self.bytes[..]).unwrap());
        }
        goes_on
    }
}

/// A member, and the history that it must list.
struct Model {
    disk: SimDisk,
    world: World,
    places_bytes: usize,
    /// Each write's key, and its value unless it is a delete. The first has revision 2.
    writes: Vec<(Bytes, Option<Bytes>)>,
}

impl Model {
    const KEYS: u64 = 1500;

    fn new(places_bytes: usize) -> Model {
        let disk = SimDisk::new();
        Model { world: open(&disk, places_bytes), disk, places_bytes, writes: Vec::new() }
    }

    fn write(&mut self, key: Bytes, value: Option<Bytes>) {
        let before = self.world.state.revision();
        match value.clone() {
            Some(value) => put(&mut self.world, key.clone(), value),
            None => {
                let delete_range = Some(pb::DeleteRangeRequest { key: key.clone(), ..Default::default() });
                self.world.apply(pb::InternalRaftRequest { delete_range, ..Default::default() }).unwrap();
            }
        }
        if self.world.state.revision() > before {
            self.writes.push((key, value));
        }
    }

    fn write_some(&mut self, count: u64, rng: &mut Rng) {
        for _ in 0..count {
            let len_max = *rng.weighted(&[(200, 300), (40, 9000), (1, 90_000)]);
            let value = rng.number().to_le_bytes().repeat(rng.below(len_max / 8) as usize);
            self.write(key(rng.below(Model::KEYS)), rng.percent(90).then(|| value.into()));
        }
    }

    fn readable_revision(&self, rng: &mut Rng) -> i64 {
        let state = &self.world.state;
        let oldest = state.mvcc().compact_revision().max(state.revision() - 300).max(1);
        // Few different revisions let lists meet each other's counts.
        (rng.between(oldest as u64, state.revision() as u64) as i64 / 100 * 100).max(oldest)
    }

    fn compact(&mut self, revision: i64) {
        let compaction = Some(pb::CompactionRequest { revision, physical: false });
        self.world.apply(pb::InternalRaftRequest { compaction, ..Default::default() }).unwrap();
        while self.world.compaction_step() != mvcc::CompactionStep::Idle {}
    }

    fn defragment(&mut self) {
        self.world.commit();
        let read_tx = self.world.committer.defragment().unwrap().unwrap();
        self.world.state.reopened(read_tx);
    }

    /// Another database takes the place of this one. Its rows have the same revisions and lengths, and other values.
    fn install_snapshot(&mut self) {
        let mut other = Model::new(self.places_bytes);
        for (key, value) in std::mem::take(&mut self.writes) {
            other.write(key, value.map(|value| value.iter().map(|byte| byte ^ 1).collect()));
        }
        other.world.commit();
        *self = other;
    }

    fn expected(&self, request: &pb::RangeRequest) -> Expected {
        let mut values = BTreeMap::new();
        for (key, value) in &self.writes[..request.revision as usize - 1] {
            values.insert(key.clone(), value.clone());
        }

        let live = values.split_off(&request.key).into_iter().filter_map(|(key, value)| Some((key, value?)));
        let mut rows: Vec<_> = live.collect();
        let count = rows.len() as i64;
        if request.sort_order != 0 {
            rows.sort_by(|(_, a), (_, b)| a.cmp(b));
        }
        if request.limit > 0 {
            rows.truncate(request.limit as usize);
        }
        Expected { rows, count }
    }

    fn list(&mut self, rng: &mut Rng) -> Option<Sending> {
        let request = pb::RangeRequest {
            key: format!("k{:05}", rng.below(4) * rng.below(500)).into(),
            limit: *rng.pick(&[0, 0, 20, 100, 1100]),
            revision: self.readable_revision(rng),
            ..parse::range(if rng.percent(15) { "k 0 sort=value:ascend" } else { "k 0" })
        };
        let expected = self.expected(&request);

        let mut fetch = scan(&mut self.world, request).0.map_err(|response| expected.check(response)).ok()?;
        if rng.percent(30) {
            fetch.start_slowly();
        }
        if rng.percent(20) {
            fetch.measure_json();
        }
        Some(Sending { fetch: Some(fetch), rest: None, bytes: BytesMut::new(), expected })
    }
}

#[test]
fn lists_match_a_model_while_their_rows_move() {
    for seed in 0..sample::size(2, 40) {
        println!("seed {seed}");
        let rng = &mut Rng::new(seed);
        let mut model = Model::new(if seed % 3 == 1 { 20_000 } else { usize::MAX });
        model.write_some(3000, rng);
        let mut lists = Vec::new();

        for _ in 0..sample::size(100, 300) {
            match rng.below(100) {
                0..25 => model.write_some(rng.below(100), rng),
                25..45 => model.world.commit(),
                45..55 => model.compact(model.readable_revision(rng)),
                55..58 => model.defragment(),
                58..60 => model.install_snapshot(),
                60..65 => {
                    model.disk.set_page_cache(*rng.pick(&[
                        PageCache::Warm,
                        PageCache::Cold,
                        PageCache::Opaque,
                    ]));
                }
                _ => lists.extend(model.list(rng)),
            }
            lists.retain_mut(|list: &mut Sending| list.advance(&mut model.world, rng));
        }

        while !lists.is_empty() {
            lists.retain_mut(|list| list.advance(&mut model.world, rng));
        }
    }
}
