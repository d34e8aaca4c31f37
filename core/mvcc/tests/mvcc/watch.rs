//! Watch deliveries under any interleaving of blocked streams, history reads and compactions.

use crate::world::{World, range};
use mvcc::{
    Change,
    watch::{
        ALL_QUEUED_BYTES_MAX, Allowance, CatchUp, Create, Delivery, Events, Filters, Hub,
        PASS_QUEUED_BYTES_MAX, Part, QUEUED_BYTES_MAX, Refused,
    },
};
use proptest::{prelude::*, sample::select};
use proto::{Message, etcdserverpb::WatchResponse, mvccpb};
use std::collections::BTreeMap;

pub const STREAM: u64 = 3;

pub fn create(key: &str, end: &str, start_revision: i64) -> Create {
    Create {
        range: range(key, end),
        start_revision,
        watch_id: 0,
        prev_kv: false,
        fragment: false,
        progress_notify: true,
        filters: Filters::default(),
    }
}

/// Decodes a delivery. Stored events are read in small steps.
pub fn decode(events: Events) -> Vec<mvccpb::Event> {
    let mut bytes = Vec::new();
    match events {
        Events::Loaded(events) => events.iter().for_each(|event| event.encode(&mut bytes)),
        Events::Stored(mut stored) => {
            let mut announced = 0;
            while !stored.is_finished() {
                for part in stored.read(&mut Allowance::new(1000)).unwrap() {
                    match part {
                        Part::Begin { length, .. } => announced += length.protobuf,
                        Part::Events(events) => events.iter().for_each(|event| event.encode(&mut bytes)),
                    }
                }
            }
            assert_eq!(bytes.len(), announced);
        }
    }
    WatchResponse::decode(&bytes[..]).unwrap().events
}

/// A hub with its store, and the pass over history in flight, if any.
pub struct Watched {
    pub world: World,
    pub hub: Hub,
    pass: Option<(backend::View, CatchUp)>,
}

impl Watched {
    pub fn new() -> Watched {
        let mut hub = Hub::default();
        hub.open(STREAM);
        Watched { world: World::new(), hub, pass: None }
    }

    pub fn notify(&mut self, changes: &[Change]) {
        self.hub.notify(changes, &self.world.mvcc, &mut self.world.buffer);
    }

    pub fn put(&mut self, key: &str, value: &str) {
        let changes = self.world.put(key, value);
        self.notify(&changes);
    }

    pub fn delete(&mut self, key: &str, end: &str) {
        let changes = self.world.delete(key, end);
        self.notify(&changes);
    }

    pub fn revision(&self) -> i64 {
        self.world.mvcc.revision()
    }

    pub fn begin_pass(&mut self) -> bool {
        while self.hub.may_catch_up() {
            let pass = self.hub.catch_up(&self.world.mvcc, &mut self.world.buffer);
            self.pass = pass.map(|pass| (self.world.buffer.view(), pass));
        }
        self.pass.is_some()
    }

    pub fn end_pass(&mut self, revisions_max: usize) {
        let Some((view, pass)) = self.pass.take() else { return };
        let history = Box::new(pass.read(view, revisions_max).unwrap());
        self.hub.caught_up(history, &self.world.mvcc, &mut self.world.buffer);
    }

    pub fn catch_up(&mut self) {
        while self.begin_pass() {
            self.end_pass(2);
        }
    }

    /// Deliveries since the last call, as text.
    pub fn sent(&mut self) -> Vec<String> {
        let event = |event: mvccpb::Event| {
            let kv = event.kv.unwrap();
            let kind = if event.r#type == 0 { "put" } else { "del" };
            let prev = event.prev_kv.map_or_else(String::new, |prev| format!(" was r{}", prev.mod_revision));
            format!(" {kind} {} r{}{prev}", kv.key.escape_ascii(), kv.mod_revision)
        };
        let text = |delivery: Delivery| match delivery {
            Delivery::Created { watch_id, revision, .. } => format!("{watch_id} created r{revision}"),
            Delivery::Canceled { watch_id, revision, .. } => format!("{watch_id} canceled r{revision}"),
            Delivery::Compacted { watch_id, compact_revision, .. } => {
                format!("{watch_id} compacted {compact_revision}")
            }
            Delivery::Events { watch_id, revision, events, .. } => {
                format!(
                    "{watch_id} r{revision}:{}",
                    decode(events).into_iter().map(event).collect::<Vec<_>>().join(",")
                )
            }
            Delivery::Progress { watch_id, revision, .. } => format!("{watch_id} progress r{revision}"),
        };
        self.hub.take().into_iter().map(text).collect()
    }
}

/// The memory estimate includes the watched keys, whose length is limited only by the size of a request.
#[test]
fn the_memory_of_watchers_is_known() {
    let mut hub = Hub::default();
    (1..3).for_each(|stream| hub.open(stream));
    let short = create("a", "", 0);
    let long = create(&"k".repeat(5000), &"l".repeat(3000), 0);
    assert!(long.bytes() > 8000 && short.bytes() < 1000);
    let all = short.bytes() + 2 * long.bytes();
    let id = hub.create(1, short, 5).unwrap();
    (1..3).for_each(|stream| assert!(hub.create(stream, long.clone(), 5).is_ok()));
    assert_eq!(hub.bytes(), all);
    hub.cancel(1, id, 5);
    hub.close(2);
    hub.remove_closed();
    assert_eq!(hub.bytes(), long.bytes());
    hub.close(1);
    hub.remove_closed();
    assert_eq!(hub.bytes(), 0);
}

#[test]
fn progress_is_reported_before_the_first_write() {
    let mut watched = Watched::new();
    watched.hub.create(STREAM, create("a", "", 0), 1).unwrap();
    watched.hub.progress(STREAM, 1);
    watched.hub.progress_tick(STREAM, 1);
    assert_eq!(watched.sent(), ["0 created r1", "-1 progress r1", "0 progress r1"]);
}

#[test]
fn progress_is_not_reported_before_the_start_revision() {
    let mut watched = Watched::new();
    watched.hub.create(STREAM, create("a", "", 3), 1).unwrap();
    watched.sent();
    for expected in [vec![], vec!["-1 progress r3", "0 progress r3"]] {
        watched.put("b", "");
        let revision = watched.revision();
        watched.hub.progress(STREAM, revision);
        watched.hub.progress_tick(STREAM, revision);
        assert_eq!(watched.sent(), expected, "at {revision}");
    }
}

#[test]
fn a_progress_tick_skips_watchers_with_recent_events() {
    let mut watched = Watched::new();
    watched.hub.create(STREAM, create("a", "", 0), 1).unwrap();
    watched.hub.create(STREAM, Create { progress_notify: false, ..create("b", "", 0) }, 1).unwrap();
    watched.sent();
    watched.put("a", "");
    watched.hub.progress_tick(STREAM, 2);
    assert_eq!(watched.sent(), ["0 r2: put a r2"]);
    watched.hub.progress_tick(STREAM, 2);
    assert_eq!(watched.sent(), ["0 progress r2"]);
    watched.hub.set_blocked(STREAM, true);
    watched.hub.progress_tick(STREAM, 2);
    watched.hub.progress(STREAM, 2);
    assert!(watched.sent().is_empty());
}

#[test]
fn progress_waits_for_every_watcher_of_the_stream() {
    let mut watched = Watched::new();
    watched.put("a", "");
    watched.hub.progress(STREAM, 2);
    assert!(watched.sent().is_empty(), "nothing is watched");
    watched.hub.create(STREAM, create("a", "", 0), 2).unwrap();
    watched.hub.create(STREAM, create("a", "", 1), 2).unwrap();
    watched.sent();
    watched.hub.progress(STREAM, 2);
    assert!(watched.sent().is_empty(), "one is behind");
    watched.catch_up();
    watched.hub.progress(STREAM, 2);
    assert_eq!(watched.sent(), ["1 r2: put a r2", "-1 progress r2"]);
}

#[test]
fn a_pause_delays_events_and_loses_none() {
    let mut watched = Watched::new();
    watched.hub.create(STREAM, create("a", "", 0), 1).unwrap();
    watched.hub.set_room(0);
    watched.put("a", "1");
    assert!(!watched.begin_pass());
    assert_eq!(watched.sent(), ["0 created r1"]);
    watched.hub.set_room(usize::MAX);
    watched.catch_up();
    assert_eq!(watched.sent(), ["0 r2: put a r2"]);
}

#[test]
fn a_blocked_stream_catches_up_from_history() {
    let mut watched = Watched::new();
    watched.hub.create(STREAM, create("a", "c", 0), 1).unwrap();
    watched.put("a", "1");
    watched.hub.set_blocked(STREAM, true);
    watched.put("b", "1");
    watched.put("c", "1");
    watched.put("a", "2");
    assert_eq!(watched.sent(), ["0 created r1", "0 r2: put a r2"]);
    assert_eq!((watched.hub.slow_count(), watched.begin_pass()), (1, false));
    watched.hub.set_blocked(STREAM, false);
    watched.catch_up();
    assert_eq!(watched.sent(), ["0 r5: put b r3, put a r5"]);
    assert_eq!(watched.hub.slow_count(), 0);
    watched.delete("a", "c");
    assert_eq!(watched.sent(), ["0 r6: del a r6, del b r6"]);
}

/// The hub must limit the events that it queues for a stream between two calls of `take`. Backpressure alone is not
/// enough, because a client that does not read is noticed only later.
#[test]
fn events_beyond_the_stream_limit_come_from_history() {
    let mut watched = Watched::new();
    watched.hub.create(STREAM, create("a", "", 0), 1).unwrap();
    let value = "v".repeat(QUEUED_BYTES_MAX / 2);
    for _ in 0..4 {
        watched.put("a", &value);
    }
    assert_eq!(watched.hub.slow_count(), 1);
    assert_eq!(watched.sent(), ["0 created r1", "0 r2: put a r2", "0 r3: put a r3"]);
    watched.catch_up();
    assert_eq!(watched.sent(), ["0 r4: put a r4", "0 r5: put a r5"]);
    watched.put("a", "");
    assert_eq!(watched.sent(), ["0 r6: put a r6"]);
}

/// A pass over history must stop queuing events for a stream's watchers once that stream has `QUEUED_BYTES_MAX` queued.
#[test]
fn a_history_pass_respects_the_stream_limit() {
    let mut watched = Watched::new();
    watched.put("a", &"v".repeat(QUEUED_BYTES_MAX));
    for _ in 0..2 {
        watched.hub.create(STREAM, create("a", "", 2), 2).unwrap();
    }
    watched.sent();
    for expected in ["0 r2: put a r2", "1 r2: put a r2"] {
        assert!(watched.begin_pass());
        watched.end_pass(10);
        assert_eq!(watched.sent(), [expected]);
    }
    assert_eq!((watched.hub.slow_count(), watched.begin_pass()), (0, false));
}

/// The hub must also limit the events of all streams together, both live and from history. Otherwise it could queue a
/// megabyte for each of thousands of streams at once.
#[test]
fn events_beyond_the_total_limit_come_in_several_passes() {
    let mut watched = Watched::new();
    let streams = 2 * ALL_QUEUED_BYTES_MAX / QUEUED_BYTES_MAX;
    for stream in 0..streams as u64 {
        watched.hub.open(STREAM + 1 + stream);
        watched.hub.set_copies_events(STREAM + 1 + stream);
        watched.hub.create(STREAM + 1 + stream, create("a", "", 0), 1).unwrap();
    }
    watched.sent();
    watched.put("a", &"v".repeat(QUEUED_BYTES_MAX));
    let mut sent = vec![watched.sent().len()];
    while watched.begin_pass() {
        watched.end_pass(10);
        sent.push(watched.sent().len());
    }
    let live = ALL_QUEUED_BYTES_MAX / QUEUED_BYTES_MAX;
    let passes = PASS_QUEUED_BYTES_MAX / QUEUED_BYTES_MAX;
    assert_eq!((sent[0], sent[1]), (live, passes), "{sent:?}");
    assert_eq!(sent.iter().sum::<usize>(), streams);
    assert_eq!(watched.hub.slow_count(), 0);
}

/// A snapshot brings changes that were never passed to the hub. Watchers must get these changes from history.
#[test]
fn synced_watchers_catch_up_after_a_snapshot() {
    let mut watched = Watched::new();
    watched.hub.create(STREAM, create("k", "", 0), watched.revision()).unwrap();
    watched.put("k", "seen");
    let seen = watched.revision();
    watched.hub.take();
    for value in ["missed", "missed too"] {
        watched.world.put("k", value);
    }
    watched.hub.fall_behind(seen);
    assert_eq!((watched.hub.slow_count(), watched.begin_pass()), (1, true));
    watched.end_pass(10);
    watched.put("k", "later");
    let events = |delivery| match delivery {
        Delivery::Events { events, .. } => {
            decode(events).into_iter().map(|event| event.kv.unwrap().value).collect()
        }
        other => panic!("{other:?}"),
    };
    let values: Vec<Vec<_>> = watched.hub.take().into_iter().map(events).collect();
    assert_eq!(values, [vec!["missed", "missed too"], vec!["later"]]);
}

/// A watcher can start at the compacted revision, but not below it.
#[test]
fn history_ends_at_the_compacted_revision() {
    let mut watched = Watched::new();
    for value in ["1", "2", "3"] {
        watched.put("a", value);
    }
    watched.world.mvcc.compact(&mut watched.world.buffer, 3).unwrap();
    watched.hub.create(STREAM, create("a", "", 2), 4).unwrap();
    watched.hub.create(STREAM, create("a", "", 3), 4).unwrap();
    watched.sent();
    watched.catch_up();
    assert_eq!(watched.sent(), ["0 compacted 3", "1 r4: put a r3, put a r4"]);
    watched.hub.progress(STREAM, 4);
    watched.put("a", "4");
    assert_eq!(watched.sent(), ["1 r5: put a r5"], "who was cut off gets no more and holds back progress");
    watched.hub.cancel(STREAM, 0, 5);
    watched.hub.progress(STREAM, 5);
    assert_eq!(watched.sent(), ["0 canceled r5", "-1 progress r5"]);
}

#[test]
fn previous_values_are_those_before_the_revision() {
    let mut watched = Watched::new();
    let with_prev = Create { prev_kv: true, ..create("a", "c", 0) };
    watched.hub.create(STREAM, with_prev.clone(), 1).unwrap();
    watched.put("a", "1");
    watched.put("a", "2");
    watched.delete("a", "");
    watched.put("a", "3");
    assert_eq!(
        watched.sent()[1..],
        ["0 r2: put a r2", "0 r3: put a r3 was r2", "0 r4: del a r4 was r3", "0 r5: put a r5"]
    );
    watched.world.mvcc.compact(&mut watched.world.buffer, 3).unwrap();
    watched.hub.create(STREAM, Create { start_revision: 3, ..with_prev }, 5).unwrap();
    watched.catch_up();
    let last = watched.sent().pop().unwrap();
    assert_eq!(last, "1 r5: put a r5", "the last of the pass");
}

#[test]
fn a_cached_key_stays_cached_and_supplies_its_previous_value() {
    let mut watched = Watched::new();
    let first = watched.world.put("a", "1");
    watched.world.mvcc.cache_row(&first[0].kv);
    watched.hub.create(STREAM, Create { prev_kv: true, ..create("a", "", 0) }, 2).unwrap();
    let large = "v".repeat(5000);
    for values in [&["2"][..], &["longer"], &["twice", "in one write"], &[&large], &["3"]] {
        let mut write = watched.world.mvcc.write(&mut watched.world.buffer);
        values.iter().for_each(|value| write.put(b"a", value.as_bytes(), 0));
        write.end();
        let changes = watched.world.mvcc.changes().to_vec();
        watched.notify(&changes);
        let cached = (watched.revision() <= 5).then(|| &changes[changes.len() - 1].kv[..]);
        assert_eq!(watched.world.mvcc.read_cached(b"a"), cached);
    }
    assert_eq!(
        watched.sent()[1..],
        [
            "0 r3: put a r3 was r2",
            "0 r4: put a r4 was r3",
            "0 r5: put a r5 was r4, put a r5 was r4",
            "0 r6: put a r6 was r5",
            "0 r7: put a r7 was r6"
        ]
    );
}

#[test]
fn watch_ids_are_the_smallest_free_ones() {
    let mut watched = Watched::new();
    let numbered = |watch_id| Create { watch_id, ..create("a", "", 0) };
    let hub = &mut watched.hub;
    assert_eq!(hub.create(STREAM, numbered(1), 1), Ok(1));
    assert_eq!(hub.create(STREAM, numbered(0), 1), Ok(0));
    assert_eq!(hub.create(STREAM, numbered(0), 1), Ok(2));
    assert_eq!(hub.create(STREAM, numbered(1), 1), Err(Refused::DuplicateId));
    assert_eq!(hub.create(STREAM, create("b", "a", 0), 1), Err(Refused::EmptyRange));
    assert_eq!(hub.create(STREAM, create("b", "b", 0), 1), Err(Refused::EmptyRange));
    assert_eq!((hub.watcher_count(), hub.stream_count()), (3, 1));
    hub.close(STREAM);
    assert_eq!((hub.watcher_count(), hub.stream_count()), (0, 0));
    watched.sent();
    watched.put("a", "");
    assert!(watched.sent().is_empty());
}

#[derive(Clone, Debug)]
enum Op {
    Put(&'static str),
    Delete(&'static str, &'static str),
    Watch { stream: u64, key: &'static str, end: &'static str, back: i64, filters: Filters },
    Cancel { stream: u64, watch_id: i64 },
    Block(u64, bool),
    BeginPass,
    EndPass(usize),
    Compact(i64),
    Progress(u64),
    Replace,
    Short(bool),
}

const KEYS: [&str; 4] = ["a", "b", "c", "d"];

fn op() -> impl Strategy<Value = Op> {
    let filters = prop_oneof![4 => Just((false, false)), 1 => Just((true, false)), 1 => Just((false, true))]
        .prop_map(|(no_put, no_delete)| Filters { no_put, no_delete });
    prop_oneof![
        12 => select(&KEYS[..]).prop_map(Op::Put),
        3 => (select(&KEYS[..]), select(&["", "c", "\0"][..])).prop_map(|(k, e)| Op::Delete(k, e)),
        4 => (0..2u64, select(&KEYS[..]), select(&["", "e", "\0"][..]), -2..6i64, filters)
            .prop_map(|(stream, key, end, back, filters)| Op::Watch { stream, key, end, back, filters }),
        1 => (0..2u64, 0..4i64).prop_map(|(stream, watch_id)| Op::Cancel { stream, watch_id }),
        4 => (0..2u64, any::<bool>()).prop_map(|(stream, blocked)| Op::Block(stream, blocked)),
        6 => Just(Op::BeginPass),
        6 => (1..4usize).prop_map(Op::EndPass),
        1 => (0..4i64).prop_map(Op::Compact),
        3 => (0..2u64).prop_map(Op::Progress),
        1 => Just(Op::Replace),
        2 => any::<bool>().prop_map(Op::Short),
    ]
}

/// One watcher as its client sees it.
#[derive(Debug)]
struct Client {
    request: Create,
    /// The first revision that the watcher must receive.
    from: i64,
    /// The events received, as (revision, key).
    got: Vec<(i64, String)>,
    compacted: bool,
}

impl Client {
    /// The events up to `revision` that the watcher must receive.
    fn expected_events(&self, changes: &[Change], revision: i64) -> Vec<(i64, String)> {
        let Create { range, filters, .. } = &self.request;
        let wants = |c: &&Change| {
            (self.from..=revision).contains(&c.revision.main)
                && range.contains(c.key())
                && !(if c.tombstone { filters.no_delete } else { filters.no_put })
        };
        let seen = |c: &Change| (c.revision.main, c.key().escape_ascii().to_string());
        changes.iter().filter(wants).map(seen).collect()
    }
}

#[derive(Default)]
struct Clients {
    open: BTreeMap<(u64, i64), Client>,
    changes: Vec<Change>,
}

impl Clients {
    fn take(&mut self, hub: &mut Hub) {
        for delivery in hub.take() {
            match delivery {
                Delivery::Events { stream, watch_id, revision, events, .. } => {
                    let client = self.open.get_mut(&(stream, watch_id)).expect("a watcher that is open");
                    let may_be_empty = matches!(events, Events::Stored(_));
                    let events = decode(events);
                    assert!((may_be_empty || !events.is_empty()) && !client.compacted);
                    for event in events {
                        let kv = event.kv.unwrap();
                        assert!(kv.mod_revision <= revision);
                        client.got.push((kv.mod_revision, kv.key.escape_ascii().to_string()));
                    }
                    assert_eq!(client.got, client.expected_events(&self.changes, revision), "{client:?}");
                }
                Delivery::Compacted { stream, watch_id, .. } => {
                    self.open.get_mut(&(stream, watch_id)).unwrap().compacted = true;
                }
                Delivery::Progress { stream, watch_id: -1, revision } => {
                    for client in self.open.range((stream, 0)..(stream + 1, 0)).map(|(_, client)| client) {
                        assert_eq!(client.got, client.expected_events(&self.changes, revision), "{client:?}");
                    }
                }
                _ => {}
            }
        }
    }
}

fn run(ops: &[Op]) {
    let mut watched = Watched::new();
    let mut clients = Clients::default();
    (0..2).for_each(|stream| watched.hub.open(stream));
    watched.hub.set_pace(0, 10);
    for op in ops {
        let revision = watched.revision();
        match op {
            Op::Put(key) => {
                let changes = watched.world.put(key, "");
                watched.notify(&changes);
                clients.changes.extend(changes);
            }
            Op::Delete(key, end) => {
                let changes = watched.world.delete(key, end);
                watched.notify(&changes);
                clients.changes.extend(changes);
            }
            Op::Watch { stream, key, end, back, filters } => {
                let start = (revision - back).max(0);
                let request = Create { filters: *filters, ..create(key, end, start) };
                let watch_id = watched.hub.create(*stream, request.clone(), revision).unwrap();
                let from = if start == 0 { revision + 1 } else { start };
                let client = Client { request, from, got: Vec::new(), compacted: false };
                clients.open.insert((*stream, watch_id), client);
            }
            Op::Cancel { stream, watch_id } => {
                watched.hub.cancel(*stream, *watch_id, revision);
                clients.take(&mut watched.hub);
                clients.open.remove(&(*stream, *watch_id));
            }
            Op::Block(stream, blocked) => watched.hub.set_blocked(*stream, *blocked),
            Op::BeginPass => _ = watched.begin_pass(),
            Op::EndPass(revisions_max) => watched.end_pass(*revisions_max),
            Op::Compact(back) => {
                _ = watched.world.mvcc.compact(&mut watched.world.buffer, revision - back);
            }
            Op::Progress(stream) => watched.hub.progress(*stream, revision),
            Op::Short(is_short) => watched.hub.set_memory_short(*is_short),
            Op::Replace => watched.hub.fall_behind(revision),
        }
        clients.take(&mut watched.hub);
    }
    (0..2).for_each(|stream| watched.hub.set_blocked(stream, false));
    watched.hub.set_memory_short(false);
    watched.end_pass(100);
    watched.catch_up();
    clients.take(&mut watched.hub);
    let revision = watched.revision();
    for client in clients.open.values() {
        let expected_events = client.expected_events(&clients.changes, revision);
        if client.compacted {
            assert_eq!(client.got, expected_events[..client.got.len()]);
        } else {
            assert_eq!(client.got, expected_events, "{client:?}");
        }
    }
}

proptest! {
    #![proptest_config(sample::cases(60, 600))]

    /// No event is skipped, duplicated or reordered, and no header is ahead of events that are still to come.
    #[test]
    fn every_watcher_sees_its_changes_once(ops in prop::collection::vec(op(), 1..60)) {
        run(&ops);
    }
}
