//! When memory is short, work waits its turn, and its cause waits first. All times are simulated.

use crate::links::Links;
use call::{CallId, Purpose, Work};
use proto::{
    etcdserverpb::{self as pb, request_op::Request, watch_request::RequestUnion},
    method::Rpc,
};

/// The speeds of links, in bytes per millisecond.
pub const FAST: usize = 100_000;
pub const SLOW: usize = 30;
/// The connection of the writes, which [`start`] opens.
pub const WRITER: u64 = 0;

pub fn start(budget_bytes: usize) -> Links {
    let mut links = Links::start(budget_bytes);
    assert_eq!(links.connect(FAST), WRITER);
    links
}

/// Writes `count` keys, with one revision for each hundred.
pub fn fill(links: &mut Links, prefix: &str, count: usize, value_bytes: usize) {
    let put = |n| pb::PutRequest {
        key: format!("{prefix}/{n:06}").into(),
        value: vec![7; value_bytes].into(),
        ..Default::default()
    };
    for first in (0..count).step_by(100) {
        let puts = (first..count.min(first + 100))
            .map(|n| pb::RequestOp { request: Some(Request::RequestPut(put(n))) });
        let call =
            links.call(WRITER, Rpc::Txn, &pb::TxnRequest { success: puts.collect(), ..Default::default() });
        links.finish::<()>(call, 100).unwrap();
    }
}

pub fn list(prefix: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: format!("{prefix}/").into(),
        range_end: format!("{prefix}0").into(),
        ..Default::default()
    }
}

fn watch(links: &mut Links, connection: u64, prefix: &str) -> CallId {
    let pb::RangeRequest { key, range_end, .. } = list(prefix);
    let create = pb::WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() };
    links.call(
        connection,
        Rpc::Watch,
        &pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) },
    )
}

/// Counts a watch's events, each of which must be the next version of one key.
fn versions_seen(links: &Links, watch: CallId) -> usize {
    let events = links.messages::<pb::WatchResponse>(watch).into_iter().flat_map(|response| response.events);
    (1..)
        .zip(events)
        .inspect(|(version, event)| assert_eq!(event.kv.as_ref().unwrap().version, *version))
        .count()
}

/// Waits for a list, and counts its keys, which must ascend.
#[track_caller]
fn listed(links: &mut Links, rpc: Rpc, call: CallId, ms: u64) -> usize {
    let responses: Vec<pb::RangeResponse> = match rpc {
        Rpc::RangeStream => {
            let messages = links.finish::<pb::RangeStreamResponse>(call, ms).unwrap();
            messages.into_iter().filter_map(|message| message.range_response).collect()
        }
        _ => links.finish(call, ms).unwrap(),
    };
    let keys: Vec<_> = responses.into_iter().flat_map(|response| response.kvs).map(|kv| kv.key).collect();
    assert!(keys.is_sorted_by(|a, b| a < b));
    keys.len()
}

#[test]
fn slow_watchers_stop_neither_lists_nor_fast_watchers_and_lose_nothing() {
    let mut links = start(16 << 20);
    fill(&mut links, "list", 100, 10_000);
    let mut watcher = |speed| {
        let connection = links.connect(speed);
        watch(&mut links, connection, "watched")
    };
    let slow = [SLOW; 50].map(&mut watcher);
    let fast = watcher(FAST);
    for version in 1..=30 {
        fill(&mut links, "watched", 1, 40_000);
        links.run(300);
        assert_eq!(versions_seen(&links, fast), version);
        let call = links.call(fast.connection, Rpc::Range, &list("list"));
        assert_eq!(listed(&mut links, Rpc::Range, call, 100), 100);
    }
    let waits = Work::ALL.map(|work| links.server.api().memory_waits().total_ms(work));
    assert_eq!(waits, [0; 3], "the watchers share their events");
    slow.iter().for_each(|watch| links.set_speed(watch.connection, FAST));
    links.run(3000);
    assert!(slow.iter().all(|watch| versions_seen(&links, *watch) == 30));
    assert!(links.peak < links.budget.limit(), "{}", links.peak);
}

#[test]
fn one_huge_message_to_a_slow_watcher_stops_nobody_else() {
    let mut links = start(8 << 20);
    for n in 0..8 {
        fill(&mut links, &format!("huge/{n}"), 1, 1 << 20);
    }
    let pb::RangeRequest { key, range_end, .. } = list("huge");
    let delete = pb::DeleteRangeRequest { key: key.clone(), range_end: range_end.clone(), prev_kv: false };
    let create = pb::WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() };
    let slow = links.connect(SLOW);
    links.call(
        slow,
        Rpc::Watch,
        &pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) },
    );
    links.call(WRITER, Rpc::DeleteRange, &delete);
    links.run(100);
    assert!(links.budget.used() < 2 << 20, "the message is produced as its client reads");
    let fast = watch(&mut links, WRITER, "k");
    fill(&mut links, "k", 1, 500_000);
    let call = links.call(WRITER, Rpc::Range, &list("k"));
    links.run(100);
    assert_eq!((listed(&mut links, Rpc::Range, call, 0), versions_seen(&links, fast)), (1, 1));
}

#[test]
fn slow_readers_of_long_lists_do_not_hold_up_a_fast_one() {
    let mut links = start(8 << 20);
    let prefix = "k".repeat(1000);
    fill(&mut links, &prefix, 2000, 1);
    let names = pb::RangeRequest { keys_only: true, ..list(&prefix) };
    for _ in 0..3 {
        let slow = links.connect(SLOW);
        links.call(slow, Rpc::Range, &names);
    }
    links.run(100);
    let call = links.call(WRITER, Rpc::Range, &names);
    assert_eq!(listed(&mut links, Rpc::Range, call, 200), 2000);
}

#[test]
fn unread_lists_give_up_their_keys_when_another_list_needs_the_memory() {
    for connections in [1, 7] {
        let mut links = start(8 << 20);
        let prefix = "k".repeat(1000);
        fill(&mut links, &prefix, 2000, 1);
        let _shortage = links.budget.charge_for(Purpose::Events, 2 << 20);

        let names = pb::RangeRequest { keys_only: true, ..list(&prefix) };
        let stopped = Vec::from_iter((0..connections).map(|_| links.connect(0)));
        for connection in stopped.into_iter().cycle().take(7) {
            links.call(connection, Rpc::Range, &names);
        }
        links.run(100);
        assert!(links.budget.used_for(Purpose::Lists) > links.budget.limit());

        let call = links.call(WRITER, Rpc::Range, &names);
        assert_eq!(listed(&mut links, Rpc::Range, call, 2500), 2000);
    }
}

#[test]
fn unread_gets_of_a_large_value_take_a_small_chunk_each() {
    let mut links = start(8 << 20);
    let value = Vec::from_iter((0..500_000).map(|n| (n % 251) as u8));
    let put = pb::PutRequest { key: "k/0".into(), value: value.into(), ..Default::default() };
    links.call(WRITER, Rpc::Put, &put);
    for _ in 0..40 {
        links.run(10);
        let stopped = links.connect(0);
        links.call(stopped, Rpc::Range, &list("k"));
    }

    let call = links.call(WRITER, Rpc::Range, &list("k"));
    assert!(links.finish::<pb::RangeResponse>(call, 200).unwrap()[0].kvs[0].value == put.value);
    assert!(links.peak < links.budget.limit() / 2, "{}", links.peak);
}

#[test]
fn lists_that_arrive_together_are_queued() {
    let mut links = start(2 << 20);
    fill(&mut links, "k", 2500, 10);
    let mut calls = Vec::new();
    for n in 0..30 {
        let rpc = if n % 3 == 0 { Rpc::RangeStream } else { Rpc::Range };
        let connection = links.connect(FAST);
        calls.push((rpc, links.call(connection, rpc, &pb::RangeRequest { keys_only: true, ..list("k") })));
    }
    // A list that begins again still reads its own revision.
    links.run(10);
    fill(&mut links, "k/later", 1, 10);
    for (rpc, call) in calls {
        assert_eq!(listed(&mut links, rpc, call, 5000), 2500);
    }
    assert!(links.peak < links.budget.limit(), "{}", links.peak);
}

#[test]
fn a_stream_of_large_values_after_small_ones_may_exceed_the_budget() {
    let mut links = start(1 << 20);
    fill(&mut links, "k/a", 700, 10);
    fill(&mut links, "k/b", 300, 10_000);
    let by_mod = pb::range_request::SortTarget::Mod as i32;
    for (limit, sort_target, keys) in [(0, 0, 1000), (-1, 0, 1000), (900, 0, 900), (900, by_mod, 900)] {
        let connection = links.connect(FAST);
        let request = pb::RangeRequest { limit, sort_target, ..list("k") };
        let call = links.call(connection, Rpc::RangeStream, &request);
        assert_eq!(listed(&mut links, Rpc::RangeStream, call, 5000), keys);
    }
}

#[test]
fn a_list_that_can_never_fit_fails_at_once_and_names_the_flag() {
    let mut links = start(256 << 10);
    fill(&mut links, "k", 4000, 100);
    let by_value = pb::range_request::SortTarget::Value as i32;
    for request in [
        pb::RangeRequest { keys_only: true, ..list("k") },
        pb::RangeRequest {
            sort_target: by_value,
            range_end: "k/002048".into(),
            key: "k/000100".into(),
            ..list("k")
        },
    ] {
        fill(&mut links, "k", 200, 1000);
        let call = links.call(WRITER, Rpc::Range, &request);
        let error = links.finish::<()>(call, 50).unwrap_err();
        assert!(
            error.contains("larger than max") && error.contains("--quorate-client-memory-bytes"),
            "{error}"
        );
    }
    let call = links.call(WRITER, Rpc::Range, &list("k"));
    assert_eq!(listed(&mut links, Rpc::Range, call, 500), 4000, "its values are read as they are sent");
}

#[test]
fn a_client_that_asks_faster_than_it_reads_delays_only_itself() {
    for (value_bytes, count) in [(20_000, 1000), (500_000, 40)] {
        let mut links = start(8 << 20);
        fill(&mut links, "k", 1, value_bytes);
        let get = pb::RangeRequest { key: "k/000000".into(), ..Default::default() };
        let greedy = links.connect(SLOW);
        let calls: Vec<CallId> = (0..count).map(|_| links.call(greedy, Rpc::Range, &get)).collect();
        links.run(10_000);
        let other = links.call(WRITER, Rpc::Range, &get);
        // A large value starts slowly, and each report of its progress takes a step here.
        assert_eq!(listed(&mut links, Rpc::Range, other, 100), 1);
        links.set_speed(greedy, FAST);
        assert!(calls.into_iter().all(|call| listed(&mut links, Rpc::Range, call, 5000) == 1));
        assert!(links.peak < links.budget.limit() / 2, "{}", links.peak);
    }
}

#[test]
fn postponed_reads_are_charged_and_bounded() {
    let mut links = start(8 << 20);
    fill(&mut links, "k", 1, 20_000);
    let get = pb::RangeRequest { key: "k/000000".into(), ..Default::default() };
    let stopped = links.connect(0);
    (0..300).for_each(|_| _ = links.call(stopped, Rpc::Range, &get));
    links.run(100);
    let large = pb::RangeRequest { key: vec![1; 1_000_000].into(), ..Default::default() };
    let calls: Vec<CallId> = (0..20).map(|_| links.call(stopped, Rpc::Range, &large)).collect();
    links.run(100);
    let charged = links.budget.used_for(Purpose::Requests);
    assert!((8_000_000..=8 << 20).contains(&charged), "{charged}");
    let other = links.call(WRITER, Rpc::Range, &get);
    assert_eq!(listed(&mut links, Rpc::Range, other, 50), 1);

    links.set_speed(stopped, FAST);
    let errors: Vec<String> =
        calls.into_iter().filter_map(|call| links.finish::<()>(call, 5000).err()).collect();
    assert_eq!(errors, ["etcdserver: too many requests"; 12]);
    assert!(links.budget.used_for(Purpose::Requests) < 10_000, "only the table of calls remains");
}

#[test]
fn a_list_beyond_the_budget_may_take_minutes_unless_its_client_stops() {
    let mut links = start(4 << 20);
    fill(&mut links, "k", 800, 10_000);
    let [slow, stopped] = [SLOW, 0].map(|speed| links.connect(speed));
    let [slow, stopped] = [slow, stopped].map(|connection| links.call(connection, Rpc::Range, &list("k")));
    assert_eq!(listed(&mut links, Rpc::Range, slow, 290_000), 800);
    links.finish::<()>(stopped, 100_000).unwrap_err();
}

#[test]
fn a_call_that_is_canceled_before_its_response_begins_holds_nothing() {
    let mut links = start(8 << 20);
    fill(&mut links, "list", 20_000, 300);
    let client = links.connect(FAST);
    let pb::RangeRequest { key, range_end, .. } = list("list");
    let calls = [
        links.call(client, Rpc::Range, &list("list")),
        links.call(client, Rpc::RangeStream, &list("list")),
        links.call(client, Rpc::DeleteRange, &pb::DeleteRangeRequest { key, range_end, prev_kv: true }),
    ];
    calls.into_iter().for_each(|call| links.cancel(call));
    links.run(1000);
    assert!(links.server.api().is_idle());
    assert_eq!(links.budget.used(), links.budget.used_for(Purpose::Requests));
}

/// Clients come, change their speed, stop and cancel at random. Once all read again, all work must end.
#[test]
fn no_mix_of_clients_leaves_work_waiting() {
    let seeds = sample::size(3, 100);
    let mut seeds_with_waits = 0;
    for seed in 0..seeds {
        let mut draw = seeded::Rng::new(seed);
        let mut links = start(1 << (20 + draw.below(4)));
        fill(&mut links, "small", 2200, 10);
        // A stream sends these in one message, which must fit into the smallest budget.
        fill(&mut links, "large", 8, 120_000);
        let connections = [SLOW; 8].map(|speed| links.connect(speed));
        let mut calls = Vec::<(Rpc, CallId, usize)>::new();
        let mut versions = 0;
        for _ in 0..100 {
            let connection = connections[draw.below(8) as usize];
            let rpc = [Rpc::Range, Rpc::RangeStream][draw.below(2) as usize];
            let small = pb::RangeRequest { keys_only: draw.below(2) == 0, ..list("small") };
            match draw.below(9) {
                0 => links.set_speed(connection, [0, SLOW, 1000, FAST][draw.below(4) as usize]),
                1 => calls.push((Rpc::Watch, watch(&mut links, connection, "watched"), 0)),
                2 => calls.push((rpc, links.call(connection, rpc, &small), 2200)),
                3 => calls.push((rpc, links.call(connection, rpc, &list("large")), 8)),
                4 if draw.below(4) == 0 => {
                    calls.push((Rpc::Snapshot, links.call(connection, Rpc::Snapshot, &()), 0))
                }
                5 if !calls.is_empty() => {
                    links.cancel(calls.swap_remove(draw.below(calls.len() as u64) as usize).1)
                }
                6 => links.run(draw.below(2000)),
                _ => {
                    fill(&mut links, "watched", 1, 1 << draw.below(19));
                    versions += 1;
                }
            }
        }
        seeds_with_waits += u64::from(links.server.api().memory_waits().total_ms(Work::SlowClients) > 0);
        assert!(links.peak < 2 * links.budget.limit() + (4 << 20), "seed {seed}: {}", links.peak);
        connections.into_iter().for_each(|connection| links.set_speed(connection, FAST));
        links.run(10_000);
        for (rpc, call, keys) in calls {
            match rpc {
                Rpc::Watch => assert_eq!(versions_seen(&links, call), versions, "seed {seed}"),
                Rpc::Snapshot => assert_eq!(links.outputs[&call].end, Some(Ok(())), "seed {seed}"),
                _ => assert_eq!(listed(&mut links, rpc, call, 0), keys, "seed {seed}"),
            }
        }
        let held = links.budget.used() - links.budget.used_for(Purpose::Requests);
        assert!(links.server.api().is_idle(), "seed {seed}");
        assert_eq!(held, 0, "seed {seed}");
    }
    assert!(seeds_with_waits > seeds * 3 / 4, "memory was short in only {seeds_with_waits} seeds");
}

#[test]
fn a_long_transaction_gets_gos_error_unless_only_memory_is_lacking() {
    let mut links = start(16 << 20);
    let range = Request::RequestRange(pb::RangeRequest { key: "k".into(), ..Default::default() });
    let list = |len, request: Option<Request>| pb::TxnRequest {
        success: vec![pb::RequestOp { request }; len],
        ..Default::default()
    };
    let cube =
        |side, request| (0..2).fold(list(side, request), |txn, _| list(side, Some(Request::RequestTxn(txn))));
    let mut error_of = |txn| {
        let call = links.call(WRITER, Rpc::Txn, &txn);
        links.finish::<()>(call, 5000).err().unwrap_or_default()
    };

    assert_eq!(error_of(list(100_000, None)), "etcdserver: too many operations in txn request");
    assert_eq!(error_of(cube(42, None)), "etcdserver: key not found");
    assert!(error_of(cube(42, Some(range.clone()))).contains("too many operations for the member's memory"));

    // Only one of these fits at a time.
    let txn = cube(32, Some(range));
    for _ in 0..2 {
        let [first, second] = [(); 2].map(|()| links.call(WRITER, Rpc::Txn, &txn));
        assert_eq!(links.finish::<()>(second, 5000).unwrap_err(), "etcdserver: too many requests");
        links.finish::<()>(first, 5000).unwrap();
    }
}

#[test]
fn puts_that_keep_a_large_value_fill_their_batches() {
    let mut links = Links::start_with(16 << 20, |config| config.member.batch_bytes_max = 100_000);
    let writer = links.connect(FAST);
    fill(&mut links, "a", 1, 200_000);
    let before = links.server.member().batches_committed();

    let put = pb::PutRequest { key: "a/000000".into(), ignore_value: true, ..Default::default() };
    for call in [(); 20].map(|()| links.call(writer, Rpc::Put, &put)) {
        links.finish::<()>(call, 100).unwrap();
    }
    assert!(links.server.member().batches_committed() - before >= 19);
}
