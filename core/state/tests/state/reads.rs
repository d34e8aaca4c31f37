//! Read-only transactions over several turns, and responses whose values are too large or not in memory.

use crate::{
    parse,
    world::{World, fetched, finished, resolve},
};
use proptest::{prelude::*, sample::select};
use proto::etcdserverpb as pb;
use state::{Bounds, Failure, Fetched, KvResponse, Options, RangeStart, RangeStep, Reject, Reply, Stop};
use units::Index;

fn request(text: &str) -> pb::InternalRaftRequest {
    let (name, rest) = text.split_once(' ').unwrap();
    let mut request = pb::InternalRaftRequest::default();
    match name {
        "put" => request.put = Some(parse::put(rest)),
        "del" => request.delete_range = Some(parse::delete(rest)),
        "txn" => request.txn = Some(parse::txn(rest)),
        "compact" => {
            let revision = rest.parse().unwrap();
            request.compaction = Some(pb::CompactionRequest { revision, physical: false });
        }
        other => panic!("{other:?}"),
    }
    request
}

fn apply(world: &mut World, text: &str) -> Reply {
    world.apply(request(text)).unwrap().result.unwrap_or_else(|reject| panic!("{text}: {reject:?}"))
}

/// A state with `keys` keys, numbered from `k0000`. All are committed, and the page cache is disabled.
fn cold(keys: usize) -> World {
    let options = bolt::Options { cache_bytes: 0, ..bolt::Options::default() };
    let mut world = World::open(crate::world::committer(options), Options::default());
    for n in 0..keys {
        apply(&mut world, &format!("put k{n:04} {}", "x".repeat(100)));
    }
    world.commit();
    world
}

fn fetch_of(outcome: RangeStart, world: &mut World) -> state::RangeFetch {
    let RangeStart::Task(mut task) = outcome else { panic!("answered at once") };
    match world.state.step_range(&mut task).unwrap() {
        RangeStep::Fetch(fetch) => *fetch,
        step => panic!("{step:?}"),
    }
}

#[test]
fn values_that_are_not_in_memory_are_left_to_a_reader() {
    let mut world = cold(200);
    let outcome = world.state.range(parse::range("k0007")).unwrap();
    let fetch = fetch_of(outcome, &mut world);
    let response: pb::RangeResponse = fetched(fetch).message().unwrap();
    assert_eq!((response.count, response.kvs.len(), &response.kvs[0].key[..]), (1, 1, &b"k0007"[..]));
    let outcome = world.state.txn_read(parse::txn("then { get k0007; get k0008 } else { }")).unwrap();
    assert_eq!(fetch_of(outcome, &mut world).len(), 2);
    assert!(matches!(world.state.range(parse::range("missing")), Ok(RangeStart::Reply(_))));

    let texts =
        ["put k0007 new prev", "del k0003 k0005 prev", "txn then { put k0001 new prev; get k0001 } else { }"];
    let lengths = texts.map(|text| match apply(&mut world, text) {
        Reply::Put(KvResponse::Fetch(fetch)) => {
            let response: pb::PutResponse = fetched(*fetch).message().unwrap();
            response.prev_kv.unwrap().value.len()
        }
        Reply::DeleteRange(KvResponse::Fetch(fetch)) => {
            let response: pb::DeleteRangeResponse = fetched(*fetch).message().unwrap();
            response.prev_kvs.iter().map(|kv| kv.value.len()).sum()
        }
        Reply::Txn(KvResponse::Fetch(fetch)) => {
            fetched(*fetch).message::<pb::TxnResponse>().unwrap().responses.len()
        }
        reply => panic!("{text}: {reply:?}"),
    });
    assert_eq!(lengths, [100, 200, 2]);
    assert!(
        matches!(world.state.range(parse::range("k0007")), Ok(RangeStart::Reply(_))),
        "not committed yet"
    );
}

/// Only the rows that an entry's outcome depends on are loaded before it is applied.
#[test]
fn try_apply_stops_at_cold_rows() {
    let cases = [
        ("put k0001 new ignore-lease", 1),
        ("put k0001 new prev", 0),
        ("put new ", 0),
        ("del k 0 prev", 0),
        ("txn mod(k0001) > 0 then { get k0002; put k0003 x } else { }", 0),
        ("txn value(k0001) = x then { } else { }", 1),
        ("txn value(missing) = x then { put a b } else { }", 0),
        ("txn lease(k,l) = 0 then { } else { }", 200),
        ("txn then { } else { txn value(k0001) = x then { put k0002 x ignore-lease } else { } }", 2),
    ];
    for (text, rows) in cases {
        let mut world = cold(200);
        let entry = world.entry(request(text));
        let revision = world.state.revision();
        let stopped = match world.state.try_apply(&entry, &world.context, usize::MAX) {
            Ok(applied) => {
                assert!(applied.result.is_ok(), "{text}");
                0
            }
            Err(stop @ (Stop::LongEntry | Stop::Disputed)) => panic!("{text}: {stop}"),
            Err(Stop::Fault(fault)) => panic!("{text}: {fault}"),
            Err(Stop::Cold(cold)) => {
                assert_eq!(
                    (world.state.revision(), world.state.consistent_index()),
                    (revision, Index(200)),
                    "{text}"
                );
                cold.warm().unwrap();
                assert!(world.state.apply(&entry, &world.context).unwrap().result.is_ok(), "{text}");
                cold.rows.len()
            }
        };
        assert_eq!(stopped, rows, "{text}");
        assert_eq!(world.state.consistent_index(), Index(201), "{text}");
    }
}

/// Only compares and deletes of key ranges count towards a long entry, in both branches and at all nesting levels.
#[test]
fn try_apply_leaves_a_long_entry_unapplied() {
    let cases = [
        ("put k0001 new", 0),
        ("del k0001", 0),
        ("del k0010 k0020", 10),
        ("del k 0", 200),
        ("del x z", 0),
        ("txn mod(k0001) > 0 then { get k0002; del k0003 } else { }", 0),
        ("txn lease(k0000,k0005) = 0 then { get k0010 k0020 } else { del k0010 k0020 }", 15),
        ("txn then { del k0010 k0020 } else { txn then { del k0030 k0035 } else { get k 0 } }", 15),
    ];
    for (text, keys) in cases {
        let mut world = World::new(Options::default());
        (0..200).for_each(|n| drop(world.apply(request(&format!("put k{n:04} v"))).unwrap()));
        let entry = world.entry(request(text));
        let revision = world.state.revision();
        if keys > 0 {
            let stopped = world.state.try_apply(&entry, &world.context, keys);
            assert!(matches!(stopped, Err(Stop::LongEntry)), "{text}");
            assert_eq!(
                (world.state.revision(), world.state.consistent_index()),
                (revision, Index(200)),
                "{text}"
            );
        }
        let applied = world.state.try_apply(&entry, &world.context, keys + 1);
        assert!(applied.is_ok_and(|applied| applied.result.is_ok()), "{text}");
    }
}

#[test]
fn a_plain_password_makes_a_long_entry() {
    for (password, is_long) in [("plain", true), ("", false)] {
        let add =
            pb::AuthUserAddRequest { name: "app".into(), password: password.into(), ..Default::default() };
        let change = pb::AuthUserChangePasswordRequest {
            name: "app".into(),
            password: password.into(),
            ..Default::default()
        };

        for request in [
            pb::InternalRaftRequest { auth_user_add: Some(add), ..Default::default() },
            pb::InternalRaftRequest { auth_user_change_password: Some(change), ..Default::default() },
        ] {
            let mut world = World::new(Options::default());
            let entry = world.entry(request);
            let tried = world.state.try_apply(&entry, &world.context, usize::MAX);
            assert_eq!(matches!(tried, Err(Stop::LongEntry)), is_long);
        }
    }
}

#[test]
fn a_response_above_the_limit_is_not_built() {
    let mut world = cold(200);
    let range = || parse::range("k 0");
    let outcome = world.state.range(range()).unwrap();
    let fetch = fetch_of(outcome, &mut world);
    let whole = fetched(fetch.clone()).body_len();
    assert!(matches!(finished(fetch.clone(), Bounds::whole(whole)), Fetched::Reply(_)));
    let Fetched::TooLarge { bytes } = finished(fetch.clone(), Bounds::whole(5000)) else { panic!("built") };
    // The limit is checked after each slice of the measuring.
    assert!((5001..=whole).contains(&bytes), "{bytes}");
    let sorted = pb::RangeRequest {
        sort_target: pb::range_request::SortTarget::Value as i32,
        sort_order: pb::range_request::SortOrder::Descend as i32,
        ..range()
    };
    let outcome = world.state.range(sorted).unwrap();
    let Fetched::TooLarge { bytes } = finished(fetch_of(outcome, &mut world), Bounds::whole(5000)) else {
        panic!("built")
    };
    assert!((5001..whole).contains(&bytes), "{bytes}");
}

#[test]
fn a_task_reports_its_memory() {
    let mut world = World::new(Options::default());
    for n in 0..3000 {
        apply(&mut world, &format!("put k{n:04} x"));
    }
    let ranges = ["get k 0"; 10].join("; ");
    let RangeStart::Task(mut task) =
        world.state.txn_read(parse::txn(&format!("then {{ {ranges} }} else {{ }}"))).unwrap()
    else {
        panic!("answered at once")
    };
    let mut last = 0;
    let fetch = loop {
        assert!(task.bytes() > last);
        last = task.bytes();
        match world.state.step_range(&mut task).unwrap() {
            RangeStep::Again => {}
            RangeStep::Fetch(fetch) => break fetch,
            RangeStep::Reply(_) => panic!("a long answer encoded at once"),
        }
    };
    assert!(fetch.bytes() >= 10 * 3000 * 16, "{}", fetch.bytes());
    assert_eq!(fetch.len(), 30_000);
}

/// A read-only transaction is not affected by writes and compactions between its turns, even if one of its ranges reads
/// an older revision.
#[test]
fn a_transaction_sees_one_state() {
    let mut world = World::new(Options::default());
    for n in 0..2500 {
        apply(&mut world, &format!("put k{n:04} old"));
    }
    let revision = world.state.revision();
    let text =
        format!("ver(k,0) = 1 then {{ get k 0 count; get k 0 rev={}; get k0000 }} else {{ }}", revision - 2);
    let RangeStart::Task(mut task) = world.state.txn_read(parse::txn(&text)).unwrap() else {
        panic!("answered at once")
    };
    let mut turns = 0;
    let reply = loop {
        turns += 1;
        apply(&mut world, &format!("del k{:04} ", 2499 - turns));
        apply(&mut world, "put k0000 new");
        let now = world.state.revision();
        apply(&mut world, &format!("compact {now}"));
        for _ in 0..20 {
            world.compaction_step();
        }
        match world.state.step_range(&mut task).unwrap() {
            RangeStep::Again => {}
            RangeStep::Fetch(fetch) => break fetched(*fetch),
            RangeStep::Reply(reply) => break reply,
        }
    };
    assert!(turns > 5, "{turns}");
    let response: pb::TxnResponse = reply.message().unwrap();
    assert_eq!((response.succeeded, response.header.unwrap().revision), (true, revision));
    let ranges = response.responses.into_iter().map(|op| match op.response {
        Some(pb::response_op::Response::ResponseRange(range)) => range,
        other => panic!("{other:?}"),
    });
    let ranges: Vec<_> = ranges.collect();
    assert_eq!((ranges[0].count, ranges[1].count, ranges[1].kvs.len()), (2500, 2498, 2498));
    assert_eq!(ranges[2].kvs[0].value, "old");
    // The finished transaction has released its pinned revision, so the compaction can finish.
    let mut finished = false;
    for _ in 0..100 {
        finished |= matches!(world.compaction_step(), mvcc::CompactionStep::Finished { .. });
        world.commit();
    }
    assert!(finished);
}

#[test]
fn a_refused_transaction_pins_nothing() {
    let mut world = World::new(Options::default());
    for value in 0..5 {
        apply(&mut world, &format!("put k {value}"));
    }
    apply(&mut world, "compact 4");
    for (revision, reject) in [(3, Reject::Compacted), (7, Reject::FutureRevision)] {
        let text = format!("ver(k) > 0 then {{ get k rev=5; get k rev={revision} }} else {{ }}");
        let refused = world.state.txn_read(parse::txn(&text));
        assert!(matches!(refused, Err(Failure::Reject(found)) if found == reject), "{refused:?}");
        let other = format!("ver(k) > 0 then {{ get k }} else {{ get k rev={revision} }}");
        assert!(world.state.txn_read(parse::txn(&other)).is_ok(), "only the chosen branch is checked");
    }
    apply(&mut world, "compact 6");
    let steps: Vec<_> = (0..20).map(|_| world.compaction_step()).collect();
    assert!(!steps.contains(&mvcc::CompactionStep::Pause), "{steps:?}");
}

fn any_range() -> impl Strategy<Value = String> {
    let end = select(&["", "", "c", "0"][..]);
    let options =
        select(&["", "", "count", "keys", "limit=1", "limit=2 keys", "rev=3", "rev=90", "min-mod=4"][..]);
    let sorts = select(
        &["", "", "sort=version:descend", "sort=mod:none", "sort=value:ascend", "sort=value:none"][..],
    );
    ("[a-d]", end, options, sorts)
        .prop_map(|(key, end, options, sort)| format!("get {key} {end} {options} {sort}"))
}

#[test]
fn a_compaction_spares_an_old_value_that_a_deferred_transaction_has_found() {
    let mut world = World::new(Options { txn_keys_max: 1, ..Options::default() });
    ["put a old", "put a new", "put b 1", "put c 1"].into_iter().for_each(|text| _ = apply(&mut world, text));
    let Reply::Deferred(deferred) = apply(&mut world, "txn then { put d 1; get a rev=2; get b 0 } else { }")
    else {
        panic!("answered at once")
    };
    apply(&mut world, "compact 6");
    for _ in 0..10 {
        world.compaction_step();
        world.commit();
    }
    let mut task = world.state.read_deferred(*deferred);
    let reply = loop {
        match world.state.step_range(&mut task).unwrap() {
            RangeStep::Again => {}
            RangeStep::Reply(reply) => break reply,
            RangeStep::Fetch(fetch) => break fetched(*fetch),
        }
    };
    let Some(pb::response_op::Response::ResponseRange(range)) =
        reply.message::<pb::TxnResponse>().unwrap().responses.remove(1).response
    else {
        panic!("no range")
    };
    assert_eq!(range.kvs[0].value, "old");
}

fn any_op() -> impl Strategy<Value = String> {
    let delete = ("[a-d]", select(&["", "c", "0"][..])).prop_map(|(key, end)| format!("del {key} {end}"));
    prop_oneof![3 => any_range(), 1 => "[a-d]".prop_map(|key| format!("put {key} 2")), 1 => delete]
}

fn any_compare() -> impl Strategy<Value = String> {
    let target = select(&["ver", "mod", "create", "value", "lease"][..]);
    (target, "[a-d]", select(&["", ",0", ",c"][..]), select(&["=", "!=", ">", "<"][..]), 0..4i64)
        .prop_map(|(target, key, end, sign, number)| format!("{target}({key}{end}) {sign} {number}"))
}

proptest! {
    #![proptest_config(sample::cases(30, 300))]
    /// A read-only transaction gets a byte-identical response with and without going through the log.
    #[test]
    fn reads_in_turns_equal_those_at_apply(
        puts in prop::collection::vec(("[a-d]", 0..4i64), 0..12),
        txns in prop::collection::vec(
            (
                prop::collection::vec(any_compare(), 0..3),
                prop::collection::vec(any_range(), 0..4),
                prop::collection::vec(any_range(), 0..4),
            ),
            1..6,
        ),
    ) {
        let mut world = World::new(Options::default());
        for (key, value) in puts {
            let text = if value == 3 { format!("del {key} ") } else { format!("put {key} {value}") };
            apply(&mut world, &text);
        }
        for (compares, success, failure) in txns {
            let condition = compares.join(" ");
            let text = format!("{condition} then {{ {} }} else {{ {} }}", success.join("; "), failure.join("; "));
            let txn = parse::txn(text.trim_start());
            let request = pb::InternalRaftRequest { txn: Some(txn.clone()), ..Default::default() };
            let applied = world.apply(request).unwrap();
            match (applied.result, world.txn_read(txn)) {
                (Ok(Reply::Txn(outcome)), Ok(reply)) => prop_assert_eq!(resolve(&outcome), reply, "{}", text),
                (Err(applied), Err(Failure::Reject(read))) => prop_assert_eq!(applied, read, "{}", text),
                (applied, read) => prop_assert!(false, "{}: {:?}, {:?}", text, applied, read),
            }
        }
    }

    /// Deferred ranges return the same results as inline ones, despite later writes and compactions.
    #[test]
    fn ranges_read_after_a_transaction_equal_those_within(
        puts in prop::collection::vec("[a-d]", 0..12),
        txns in prop::collection::vec(prop::collection::vec(any_op(), 1..7), 1..6),
    ) {
        let [mut within, mut after] =
            [1000, 1].map(|txn_keys_max| World::new(Options { txn_keys_max, ..Options::default() }));
        let mut log: Vec<String> = puts.into_iter().map(|key| format!("put {key} 1")).collect();
        for ops in txns {
            let (first, rest) = ops.split_at(ops.len() / 2);
            let nested = format!("txn then {{ {} }} else {{ }}", rest.join("; "));
            log.push(format!("txn then {{ {}; {nested} }} else {{ }}", first.join("; ")).replace("{ ;", "{"));
        }
        for text in log {
            let [expected, applied] =
                [&mut within, &mut after].map(|world| world.apply(request(&text)).unwrap().result);
            let changes = (within.state.changes().to_vec(), after.state.changes().to_vec());
            prop_assert_eq!(changes.0, changes.1);
            let expected = match expected {
                Ok(Reply::Txn(outcome)) => resolve(&outcome),
                Ok(_) => continue,
                Err(reject) => {
                    prop_assert_eq!(applied.err(), Some(reject));
                    continue;
                }
            };
            let outcome = match applied {
                Ok(Reply::Txn(outcome)) => resolve(&outcome),
                Ok(Reply::Deferred(deferred)) => {
                    for world in [&mut within, &mut after] {
                        apply(world, "put a later");
                        apply(world, "del b 0");
                        let now = world.state.revision();
                        apply(world, &format!("compact {now}"));
                        for _ in 0..10 {
                            world.compaction_step();
                        }
                    }
                    let mut task = after.state.read_deferred(*deferred);
                    loop {
                        match after.state.step_range(&mut task).unwrap() {
                            RangeStep::Again => {}
                            RangeStep::Reply(reply) => break reply,
                            RangeStep::Fetch(fetch) => break fetched(*fetch),
                        }
                    }
                }
                other => return Err(TestCaseError::fail(format!("{other:?}"))),
            };
            prop_assert_eq!(outcome, expected, "{}", text);
        }
    }
}
