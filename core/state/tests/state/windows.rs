//! Large lists whose rows were written in another order than that of their keys.

use crate::{
    parse,
    world::{World, fetched},
};
use bytes::BytesMut;
use disk::sim::SimDisk;
use proptest::prelude::*;
use proto::etcdserverpb as pb;
use state::{Bounds, Fetched, Options, RangeFetch, RangeStart, RangeStep};
use std::sync::Arc;

/// Stores values of these sizes in a file without a cache, and lists them.
fn list(disk: &SimDisk, sizes: &[usize]) -> RangeFetch {
    let options = bolt::Options { cache_bytes: 0, ..Default::default() };
    let committer = backend::Committer::open(Arc::new(disk.clone()), "db".as_ref(), options).unwrap();
    let mut world = World::open(committer, Options::default());
    for (n, size) in sizes.iter().enumerate() {
        let key = format!("k{:05}", n * 7919 % 10_007).into();
        let put = Some(pb::PutRequest { key, value: vec![n as u8; *size].into(), ..Default::default() });
        world.apply(pb::InternalRaftRequest { put, ..Default::default() }).unwrap();
    }
    world.commit();

    let RangeStart::Task(mut task) = world.state.range(parse::range("k 0")).unwrap() else {
        panic!("at once")
    };
    loop {
        if let RangeStep::Fetch(fetch) = world.state.step_range(&mut task).unwrap() {
            return *fetch;
        }
    }
}

/// Each job gets the next limit for its window.
fn send(mut fetch: RangeFetch, limits: &[usize], chunk_bytes: usize) -> BytesMut {
    let mut limits = limits.iter().copied().cycle();
    fetch.start_slowly();
    let (first, mut rest) = loop {
        fetch.limit_window(limits.next().unwrap());
        match fetch.run(Bounds { whole: usize::MAX, chunked: Some(usize::MAX) }).unwrap() {
            Fetched::Unfinished(next) => fetch = *next,
            Fetched::Chunked { first, rest } => break (first, rest),
            other => panic!("{other:?}"),
        }
    };

    let mut bytes = BytesMut::new();
    first.encode_body(&mut bytes);
    for limit in limits.take(10_000) {
        rest.limit_window(limit);
        rest.limit_chunks(chunk_bytes);
        bytes.extend(rest.next_chunk().unwrap());
        assert!(rest.window_bytes() <= limit, "{} of {limit}", rest.window_bytes());
        if rest.remaining() == 0 {
            break;
        }
    }
    bytes
}

#[test]
fn a_window_reads_each_leaf_once() {
    const LEAVES: u64 = 100;
    // These rows are read to find out that the response is not short.
    const FIRST_ROWS: u64 = 150;
    let disk = SimDisk::new();
    let fetch = list(&disk, &[450; 8 * LEAVES as usize]);

    for (window_bytes, passes) in [(1 << 20, 1), (500_000, 3)] {
        disk.fail_reads(FIRST_ROWS + passes * LEAVES..u64::MAX);
        assert!(send(fetch.clone(), &[window_bytes], 16 << 10).len() > 450 * 800);
    }
}

proptest! {
    #![proptest_config(sample::cases(2, 40))]

    #[test]
    fn no_limit_on_the_window_changes_the_response(
        sizes in prop::collection::vec(prop_oneof![8 => 0..300usize, 4 => 1000..9000usize, 1 => 20_000..90_000usize], 200..900),
        limits in prop::collection::vec((0..25u32).prop_map(|bits| 1 << bits), 1..20),
        chunk_bytes in 10_000..300_000usize,
    ) {
        let fetch = list(&SimDisk::new(), &sizes);
        let mut whole = BytesMut::new();
        fetched(fetch.clone()).encode_body(&mut whole);
        prop_assert!(send(fetch, &limits, chunk_bytes) == whole);
    }
}
