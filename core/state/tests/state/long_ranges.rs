//! Ranges longer than a turn, and streams of chunks.

use crate::{
    parse,
    world::{World, fetched, finished},
};
use proto::{
    etcdserverpb::{self as pb, request_op::Request},
    mvccpb::KeyValue,
};
use state::{
    Bounds, ChunkedResponse, Failure, Fetched, KvReply, KvResponse, Options, RangeStart, RangeStep, Reject,
    Reply,
    kv::{INLINE_ROWS_MAX, KEYS_PER_TURN_MAX, MessageSizes, StreamStep},
};

/// Enough keys for more than two turns, and too many for an inline response.
const KEYS: usize = 2 * KEYS_PER_TURN_MAX + 300;

/// A size limit that no message of these tests reaches.
const SIZES: MessageSizes = MessageSizes { target: 1000, max: 3 << 20 };

/// A state with `keys` keys, numbered from `k00000`. The first half is committed to the file.
fn filled(keys: usize) -> World {
    let mut world = World::new(Options::default());
    for i in 0..keys {
        put(&mut world, &format!("k{i:05} {i}"));
        if i == keys / 2 {
            world.commit();
        }
    }
    world
}

fn put(world: &mut World, text: &str) {
    let request = pb::InternalRaftRequest { put: Some(parse::put(text)), ..Default::default() };
    assert!(world.apply(request).unwrap().result.is_ok());
}

fn compact(world: &mut World, revision: i64) {
    let compaction = Some(pb::CompactionRequest { revision, physical: false });
    world.apply(pb::InternalRaftRequest { compaction, ..Default::default() }).unwrap();
}

/// Runs a range. Returns the number of steps, whether it needed a reader thread, and the response.
fn steps(world: &mut World, text: &str) -> (usize, bool, pb::RangeResponse) {
    let RangeStart::Task(mut task) = world.state.range(parse::range(text)).unwrap() else {
        panic!("{text:?} was answered at once")
    };
    for turn in 1.. {
        match world.state.step_range(&mut task).unwrap() {
            RangeStep::Again => {}
            RangeStep::Reply(reply) => return (turn, false, reply.message().unwrap()),
            RangeStep::Fetch(fetch) => {
                assert!(fetch.len() > INLINE_ROWS_MAX);
                return (turn, true, fetched(*fetch).message().unwrap());
            }
        }
    }
    unreachable!()
}

#[test]
fn a_long_range_needs_several_turns_and_a_reader() {
    let mut world = filled(KEYS);
    let (turns, fetched, reply) = steps(&mut world, "k 0");
    assert_eq!((turns, fetched, reply.kvs.len(), reply.count), (2, true, KEYS, KEYS as i64));
    let (_, fetched, short) = steps(&mut world, "k 0 limit=5");
    assert_eq!((fetched, short.more, short.count), (false, true, KEYS as i64));
    assert_eq!(short.kvs, reply.kvs[..5]);
    let (_, fetched, keys) = steps(&mut world, "k 0 keys");
    assert_eq!((fetched, keys.kvs.len()), (true, KEYS));
    let (_, fetched, count) = steps(&mut world, "k 0 count");
    assert_eq!((fetched, count.kvs.len(), count.count), (false, 0, KEYS as i64));
}

#[test]
fn a_sorted_or_filtered_range_holds_about_its_limit() {
    let keys = 6 * KEYS_PER_TURN_MAX;
    let mut world = filled(keys);
    (0..keys).for_each(|i| put(&mut world, &format!("k{:05} again", i * i % keys)));

    for (sort_target, sort_order) in (0..4).flat_map(|target| (0..3).map(move |order| (target, order))) {
        for min_mod_revision in [0, keys as i64, world.state.revision()] {
            let request =
                pb::RangeRequest { sort_target, sort_order, min_mod_revision, ..parse::range("k 0 keys") };
            let (whole, _) = with_peak_bytes(&mut world, request.clone());

            for limit in [1, 7, 700] {
                let (first, peak_bytes) =
                    with_peak_bytes(&mut world, pb::RangeRequest { limit, ..request.clone() });
                let count = whole.kvs.len().min(limit as usize);
                assert!(first.kvs == whole.kvs[..count], "{limit} of {request:?}");
                assert_eq!((first.more, first.count), (count < whole.kvs.len(), whole.count));
                assert!(
                    limit > 7 || peak_bytes < 200 * KEYS_PER_TURN_MAX,
                    "{peak_bytes} bytes for {request:?}"
                );
            }
        }
    }
}

fn with_peak_bytes(world: &mut World, request: pb::RangeRequest) -> (pb::RangeResponse, usize) {
    let mut task = match world.state.range(request).unwrap() {
        RangeStart::Task(task) => task,
        RangeStart::Reply(reply) => return (reply.message().unwrap(), 0),
    };
    let mut peak_bytes = 0;
    loop {
        peak_bytes = peak_bytes.max(task.bytes());
        match world.state.step_range(&mut task).unwrap() {
            RangeStep::Again => {}
            RangeStep::Reply(reply) => return (reply.message().unwrap(), peak_bytes),
            RangeStep::Fetch(fetch) => return (fetched(*fetch).message().unwrap(), peak_bytes),
        }
    }
}

#[test]
fn a_range_sees_one_state() {
    let mut world = filled(KEYS);
    let revision = world.state.revision();
    let RangeStart::Task(mut task) = world.state.range(parse::range("k 0")).unwrap() else {
        panic!("answered at once")
    };
    // Between the range's steps, overwrite all keys and compact.
    for i in 0..KEYS {
        put(&mut world, &format!("k{i:05} new"));
    }
    let now = world.state.revision();
    compact(&mut world, now);
    let fetch = loop {
        match world.state.step_range(&mut task).unwrap() {
            RangeStep::Again => {
                // The compaction must not remove the rows that the range needs.
                world.compaction_step();
            }
            RangeStep::Fetch(fetch) => break fetch,
            RangeStep::Reply(_) => panic!("few values"),
        }
    };
    // The view keeps its rows even when they are removed now.
    for _ in 0..100 {
        world.compaction_step();
    }
    let reply = fetched(*fetch);
    assert_eq!(reply.revision, revision);
    let kvs = reply.message::<pb::RangeResponse>().unwrap().kvs;
    assert_eq!((kvs.len(), &kvs[KEYS - 1].value[..]), (KEYS, (KEYS - 1).to_string().as_bytes()));
}

#[test]
fn an_abandoned_task_pins_nothing() {
    let mut world = filled(KEYS);
    let RangeStart::Task(mut task) = world.state.range(parse::range("k 0")).unwrap() else {
        panic!("answered at once")
    };
    world.state.end_range(&mut task);
    let now = world.state.revision();
    compact(&mut world, now);
    let mut finished = false;
    for _ in 0..100 {
        finished |= matches!(world.compaction_step(), mvcc::CompactionStep::Finished { .. });
        world.commit();
    }
    assert!(finished);
}

#[test]
fn compaction_pauses_after_a_batch() {
    for (batch, pauses) in [(0, 0), (10, 3)] {
        let mut world = World::new(Options { compaction_batch_rows: batch, ..Options::default() });
        for i in 0..36 {
            put(&mut world, &format!("k {i}"));
        }
        let now = world.state.revision();
        compact(&mut world, now);
        let mut steps = Vec::new();
        while !matches!(steps.last(), Some(mvcc::CompactionStep::Finished { .. })) {
            assert!(steps.len() < 100, "{steps:?}");
            steps.push(world.compaction_step());
            world.commit();
        }
        let paused = steps.iter().filter(|step| **step == mvcc::CompactionStep::Pause).count();
        assert_eq!(paused, pauses, "{steps:?}");
    }
}

/// Collects all messages of a stream, reporting `bytes` as the encoded size of each.
fn stream(world: &mut World, text: &str, bytes: usize) -> Result<Vec<pb::RangeResponse>, Failure> {
    let mut stream = world.state.begin_stream(parse::range(text), SIZES)?;
    let mut messages = Vec::new();
    loop {
        let (reply, last) = match world.state.step_stream(&mut stream)? {
            StreamStep::Again => continue,
            StreamStep::TooManyToSort => return Ok(messages),
            StreamStep::Chunk { reply, last } => (reply, last),
            StreamStep::Fetch { fetch, last } => (fetched(*fetch), last),
        };
        messages.push(reply.message().unwrap());
        if last {
            return Ok(messages);
        }
        stream.sent_bytes(bytes);
    }
}

#[test]
fn chunks_add_up_to_the_range() {
    let mut world = filled(500);
    for text in [
        "k 0",
        "k 0 limit=1",
        "k 0 limit=10",
        "k 0 limit=11",
        "k 0 limit=99",
        "k 0 limit=500",
        "k 0 limit=-1",
        "k 0 rev=100",
        "k 0 keys limit=30",
        "k 0 sort=value:none",
        "k 0 sort=value:none limit=30",
        "k 0 count",
        "k00007",
        "k00100 k00150",
        "x z",
        "nothing",
    ] {
        let whole = world.range(parse::range(text)).unwrap();
        let messages = stream(&mut world, text, 100).unwrap();
        let (last, others) = messages.split_last().unwrap();
        assert!(others.iter().all(|m| !m.more && m.count == 0 && !m.kvs.is_empty()), "{text}");
        let kvs: Vec<KeyValue> = messages.iter().flat_map(|m| m.kvs.clone()).collect();
        assert_eq!(
            (&last.header, last.more, last.count, &kvs),
            (&whole.header, whole.more, whole.count, &whole.kvs),
            "{text}"
        );
    }
}

#[test]
fn a_stream_sorts_a_bounded_number_of_keys() {
    let mut world = filled(10_001);
    assert_eq!(stream(&mut world, "k00001 0 sort=mod:none limit=1", 100).unwrap().len(), 1);
    assert_eq!(stream(&mut world, "k 0 sort=mod:none limit=1", 100).unwrap(), []);
}

#[test]
fn chunks_adapt_to_their_encoded_size() {
    let mut world = filled(100);
    let sizes = |messages: Vec<pb::RangeResponse>| messages.iter().map(|m| m.kvs.len()).collect::<Vec<_>>();
    assert_eq!(sizes(stream(&mut world, "k 0", 499).unwrap()), [10, 20, 40, 30]);
    assert_eq!(sizes(stream(&mut world, "k 0", 500).unwrap()), [10; 10]);
    assert_eq!(sizes(stream(&mut world, "k 0 limit=20", 2001).unwrap()), [10, 5, 2, 1, 1, 1]);
    assert_eq!(sizes(stream(&mut world, "k 0 limit=-7", 500).unwrap()), [100]);
}

#[test]
fn deleted_keys_do_not_hold_a_stream_up() {
    let mut world = filled(900);
    let delete_range = Some(parse::delete("k00010 k00890"));
    world.apply(pb::InternalRaftRequest { delete_range, ..Default::default() }).unwrap();
    let mut stream = world.state.begin_stream(parse::range("k 0"), SIZES).unwrap();
    // Ten keys before the gap and ten after it: each chunk takes one step.
    assert!(matches!(world.state.step_stream(&mut stream), Ok(StreamStep::Chunk { last: false, .. })));
    assert!(matches!(world.state.step_stream(&mut stream), Ok(StreamStep::Chunk { last: true, .. })));
}

#[test]
fn a_compaction_fails_a_stream() {
    let mut world = filled(100);
    let revision = world.state.revision();
    let mut stream = world.state.begin_stream(parse::range("k 0"), SIZES).unwrap();
    assert!(matches!(world.state.step_stream(&mut stream), Ok(StreamStep::Chunk { last: false, .. })));
    put(&mut world, "k00099 new");
    let StreamStep::Chunk { reply, .. } = world.state.step_stream(&mut stream).unwrap() else {
        panic!("no chunk")
    };
    assert_eq!(reply.message::<pb::RangeResponse>().unwrap().kvs.len(), 10);
    compact(&mut world, revision + 1);
    let refused = world.state.step_stream(&mut stream);
    assert!(matches!(refused, Err(Failure::Reject(Reject::Compacted))));
    world.state.end_stream(&mut stream);
    let future = world.state.begin_stream(parse::range("k 0 rev=1000"), SIZES);
    assert!(matches!(future, Err(Failure::Reject(Reject::FutureRevision))));
}

/// The chunks add up to the bytes of the unchunked response.
#[test]
fn a_large_response_is_chunked() {
    let mut world = World::new(Options::default());
    let value = "x".repeat(1000);
    (0..3500).for_each(|n| put(&mut world, &format!("k{n:04} {value}")));
    for limit in [0, 3400] {
        let request = pb::RangeRequest { limit, ..parse::range("k 0") };
        let RangeStart::Task(mut task) = world.state.range(request).unwrap() else { panic!("at once") };
        let fetch = loop {
            match world.state.step_range(&mut task).unwrap() {
                RangeStep::Again => {}
                RangeStep::Fetch(fetch) => break *fetch,
                RangeStep::Reply(_) => panic!("too long for that"),
            }
        };
        let whole = fetched(fetch.clone());
        let bounds = |pieces| Bounds { whole: 10, chunked: Some(pieces) };
        let too_large = finished(fetch.clone(), bounds(whole.body_len() - 1));
        assert!(matches!(too_large, Fetched::TooLarge { .. }));
        let Fetched::Chunked { first, rest } = finished(fetch, bounds(whole.body_len())) else {
            panic!("as a whole")
        };
        // Later writes do not affect the response.
        put(&mut world, "k0002 new");
        assert_chunks(&first, *rest, &whole);
    }
}

fn assert_chunks(first: &KvReply, mut rest: ChunkedResponse, whole: &KvReply) {
    let mut bytes = bytes::BytesMut::new();
    let mut expected = bytes::BytesMut::new();
    first.encode_body(&mut bytes);
    whole.encode_body(&mut expected);
    let mut late = rest.clone();
    late.disable_chunking();
    assert_eq!(late.next_chunk().unwrap()[..], expected[bytes.len()..]);
    assert_eq!(late.remaining(), 0);
    while rest.remaining() > 0 {
        assert_eq!(bytes.len() + rest.remaining(), expected.len());
        let chunk = rest.next_chunk().unwrap();
        assert!(chunk.len() < 300_000);
        bytes.extend_from_slice(&chunk);
    }
    assert!(bytes == expected, "other bytes");
}

#[test]
fn a_large_transaction_response_is_chunked() {
    let mut world = World::new(Options { txn_keys_max: usize::MAX, ..Options::default() });
    let value = "x".repeat(1000);
    (0..1000).for_each(|n| put(&mut world, &format!("k{n:04} {}{value}", n * 7 % 10)));
    let by_value = pb::RangeRequest {
        sort_target: pb::range_request::SortTarget::Value.into(),
        sort_order: pb::range_request::SortOrder::Descend.into(),
        limit: 300,
        ..parse::range("k 0")
    };
    let range = |range| Request::RequestRange(range);
    let delete = pb::DeleteRangeRequest { prev_kv: true, ..parse::delete("k0100 k0500") };
    let put_one = pb::PutRequest { prev_kv: true, ..parse::put("k0000 new") };
    let txn = |requests: Vec<Request>| pb::TxnRequest {
        success: requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect(),
        ..Default::default()
    };
    let nested = txn(vec![
        Request::RequestDeleteRange(delete),
        range(parse::range("k 0 keys")),
        range(parse::range("k0600 k0700")),
    ]);
    let request = txn(vec![
        range(parse::range("k 0")),
        Request::RequestPut(put_one),
        range(parse::range("none")),
        Request::RequestTxn(nested),
        range(by_value),
    ]);
    let applied = world.apply(pb::InternalRaftRequest { txn: Some(request), ..Default::default() }).unwrap();
    let Ok(Reply::Txn(KvResponse::Fetch(fetch))) = applied.result else { panic!("answered at once") };
    let fetch = *fetch;
    let whole = fetched(fetch.clone());
    let response: pb::TxnResponse = whole.message().unwrap();
    assert_eq!(response.responses.len(), 5);

    let bounds = |pieces| Bounds { whole: 1_200_000, chunked: Some(pieces) };
    let too_large = finished(fetch.clone(), bounds(whole.body_len() - 1));
    assert!(matches!(too_large, Fetched::TooLarge { .. }));
    // Sorting needs the values that begin alike in memory at once.
    let held = finished(fetch.clone(), Bounds { whole: 100_000, ..bounds(usize::MAX) });
    assert!(matches!(held, Fetched::TooLarge { .. }));
    let Fetched::Chunked { first, rest } = finished(fetch, bounds(whole.body_len())) else {
        panic!("as a whole")
    };
    assert!(rest.bytes() < 100_000, "{} bytes held", rest.bytes());
    assert_chunks(&first, *rest, &whole);
}
