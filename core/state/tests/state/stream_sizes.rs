//! A stream's messages end by bytes, whatever the order of the sizes of its keys and values.

use crate::world::{World, finished};
use proto::{Message, etcdserverpb as pb};
use seeded::Rng;
use state::{
    Bounds, Failure, Fetched, Options, Reject,
    kv::{KEYS_PER_TURN_MAX, MessageSizes, RangeStream, StreamStep},
};

/// The memory for one response. Many of the ranges here are larger.
const BUDGET_BYTES: usize = 1 << 20;

fn put(world: &mut World, key: Vec<u8>, value: Vec<u8>, lease: i64) {
    let put = pb::PutRequest { key: key.into(), value: value.into(), lease, ..Default::default() };
    let request = pb::InternalRaftRequest { put: Some(put), ..Default::default() };
    assert!(world.apply(request).unwrap().result.is_ok());
}

fn all_keys() -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

/// Writes runs of keys of similar sizes, in random order. Some end up in the file, and some stay in memory.
fn fill(rng: &mut Rng) -> World {
    let mut world = World::new(Options::default());
    let lease_grant = Some(pb::LeaseGrantRequest { id: 7, ttl: 1000 });
    world.apply(pb::InternalRaftRequest { lease_grant, ..Default::default() }).unwrap();

    let mut rows = Vec::new();
    for _ in 0..rng.between(1, 6) {
        let (keys_max, key_bytes, value_bytes) = *rng.pick(&[
            (KEYS_PER_TURN_MAX, 1, 4),
            (300, 10, 300),
            (60, 10, 30_000),
            (60, 10_000, 100),
            (3, 10, 300_000),
            (3, 100_000, 10),
        ]);
        for _ in 0..=rng.index(keys_max) {
            let mut key = format!("k{:05}", rows.len()).into_bytes();
            // A key that extends its predecessor by a zero byte is the first one at which a stream can resume.
            if let Some((previous, _)) = rows.last().filter(|_| rng.one_in(5)) {
                key = [Vec::as_slice(previous), &[0]].concat();
            } else {
                key.resize(key.len() + rng.index(key_bytes), b'-');
            }
            let mut value = rng.number().to_be_bytes().to_vec();
            value.resize(rng.index(value_bytes), 0);
            rows.push((key, value));
        }
    }

    rng.shuffle(&mut rows);
    let committed = rng.index(2 * rows.len()).min(rows.len() - 1);
    for (position, (key, value)) in rows.iter().cloned().enumerate() {
        put(&mut world, key, value, *rng.pick(&[0, 7]));
        if position == committed {
            world.commit();
        }
    }
    // A restart forgets the lengths of the rows in the file.
    if rng.one_in(2) {
        world.crash();
    }
    for _ in 0..10 {
        put(&mut world, rng.pick(&rows).0.clone(), Vec::new(), 0);
    }
    world
}

/// Returns the stream's next message, and whether it is the last one.
fn next_message(world: &mut World, stream: &mut RangeStream) -> Result<(pb::RangeResponse, bool), Failure> {
    let (reply, last) = loop {
        match world.state.step_stream(stream)? {
            StreamStep::Again => {}
            StreamStep::TooManyToSort => panic!("too many keys"),
            StreamStep::Chunk { reply, last } => break (reply, last),
            StreamStep::Fetch { fetch, last } => match finished(*fetch, Bounds::whole(BUDGET_BYTES)) {
                Fetched::Reply(reply) => break (reply, last),
                Fetched::Partial { reply, unsent } => {
                    stream.put_back(unsent);
                    break (reply, false);
                }
                other => panic!("{other:?}"),
            },
        }
    };
    stream.sent_bytes(reply.body_len());
    Ok((reply.message().unwrap(), last))
}

#[test]
fn messages_are_bounded_and_add_up_to_the_range() {
    for seed in 0..sample::size(6, 150) {
        let mut rng = Rng::new(seed);
        let mut world = fill(&mut rng);
        let all = world.range(pb::RangeRequest { count_only: true, ..all_keys() }).unwrap().count as u64;

        for _ in 0..12 {
            let limits = [0, 0, -1, all as i64, rng.between(1, all + 1) as i64];
            let request = pb::RangeRequest {
                limit: *rng.pick(&limits),
                keys_only: rng.one_in(3),
                count_only: rng.one_in(20),
                sort_target: if all <= 10_000 && rng.one_in(3) { rng.between(1, 4) as i32 } else { 0 },
                revision: world.state.revision() - rng.below(10) as i64,
                ..all_keys()
            };
            let sizes = MessageSizes {
                target: *rng.pick(&[5000, 3 << 19]),
                max: *rng.pick(&[2000, 50_000, 256 << 10]),
            };
            let case = format!("seed {seed}, {sizes:?}, {request:?}");

            let mut stream = world.state.begin_stream(request.clone(), sizes).unwrap();
            let mut kvs = Vec::new();
            let last = loop {
                let (mut message, is_last) = next_message(&mut world, &mut stream).unwrap();
                let only_kvs = pb::RangeResponse { kvs: message.kvs.clone(), ..Default::default() };
                assert!(only_kvs.encoded_len() <= sizes.max || message.kvs.len() == 1, "{case}");
                assert!(is_last || !message.more && message.count == 0 && !message.kvs.is_empty(), "{case}");
                kvs.append(&mut message.kvs);
                if is_last {
                    break message;
                }
            };
            assert!(pb::RangeResponse { kvs, ..last } == world.range(request).unwrap(), "{case}");
        }
    }
}

#[test]
fn a_compaction_fails_a_sorted_stream() {
    let mut world = World::new(Options::default());
    (0..3).for_each(|n| put(&mut world, vec![b'k', n], vec![n; 1000], 0));
    let request = pb::RangeRequest { sort_target: pb::range_request::SortTarget::Mod.into(), ..all_keys() };
    let mut stream = world.state.begin_stream(request, MessageSizes { target: 1000, max: 1500 }).unwrap();
    assert_eq!(next_message(&mut world, &mut stream).unwrap().0.kvs.len(), 1);

    put(&mut world, vec![b'k', 2], Vec::new(), 0);
    let compaction = Some(pb::CompactionRequest { revision: world.state.revision(), physical: false });
    world.apply(pb::InternalRaftRequest { compaction, ..Default::default() }).unwrap();
    assert!(matches!(next_message(&mut world, &mut stream), Err(Failure::Reject(Reject::Compacted))));
}
