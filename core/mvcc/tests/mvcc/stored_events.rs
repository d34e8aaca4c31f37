//! The hub leaves large revisions and cold previous values to a reader thread, which finds the same events.

use crate::watch::{STREAM, Watched, create, decode};
use mvcc::Length;
use mvcc::watch::{
    Allowance, Create, Delivery, Event, Events, Filters, LOADED_EVENTS_MAX, Part, RESPONSE_BYTES_MAX,
};
use proptest::{prelude::*, sample::select};

/// Runs the hub until it is idle, and returns the events that it has queued.
fn take_events(watched: &mut Watched) -> Vec<Events> {
    watched.catch_up();
    let events = |delivery| if let Delivery::Events { events, .. } = delivery { Some(events) } else { None };
    watched.hub.take().into_iter().filter_map(events).collect()
}

#[test]
fn a_cold_previous_value_is_stored_only_for_the_watchers_that_want_it() {
    let mut watched = Watched::new();
    watched.put("a", &"v".repeat(1 << 20));
    (0..200).for_each(|_| watched.put("filler", &"v".repeat(100)));
    watched.world.commit_all();
    for prev_kv in [false, true] {
        watched.hub.create(STREAM, Create { prev_kv, ..create("a", "", 0) }, 202).unwrap();
    }

    watched.put("a", "1");
    let mut events = take_events(&mut watched);
    assert!(matches!(events[..], [Events::Loaded(_), Events::Stored(_)]));
    assert_eq!(decode(events.remove(1))[0].prev_kv.as_ref().unwrap().value.len(), 1 << 20);
}

#[test]
fn each_watcher_gets_its_part_of_a_large_revision_live_and_from_history() {
    let keys = Vec::from_iter((0..2 * LOADED_EVENTS_MAX + 100).map(|n| format!("k{n:04}")));
    let mut watched = Watched::new();
    keys.iter().for_each(|key| watched.put(key, key));
    let revision = watched.revision() + 1;

    let no_delete = Filters { no_delete: true, no_put: false };
    let requests = [
        Create { prev_kv: true, ..create("k1000", "k4000", revision) },
        create("k2000", "\0", revision),
        Create { filters: no_delete, ..create("k", "l", revision) },
    ];
    for first_stream in [10, 20] {
        for (stream, request) in (first_stream..).zip(&requests) {
            watched.hub.open(stream);
            watched.hub.create(stream, request.clone(), watched.revision()).unwrap();
        }
        watched.delete("k", "l");

        let deliveries = take_events(&mut watched);
        assert!(matches!(deliveries[..], [Events::Stored(_), Events::Stored(_), Events::Stored(_)]));
        let mut deliveries = Vec::from_iter(deliveries.into_iter().map(decode));
        deliveries.sort_by_key(Vec::len);

        assert!(deliveries[0].is_empty() && deliveries[1].iter().all(|event| event.prev_kv.is_none()));
        assert!(deliveries[1].iter().map(|event| &event.kv.as_ref().unwrap().key).eq(&keys[2000..]));
        assert!(
            deliveries[2].iter().map(|event| &event.prev_kv.as_ref().unwrap().value).eq(&keys[1000..4000])
        );
    }
}

#[test]
fn one_pass_over_a_large_revision_serves_more_watchers_than_their_stream_has_room_for() {
    let keys = Vec::from_iter((0..2 * LOADED_EVENTS_MAX + 100).map(|n| format!("k{n:04}")));
    let mut watched = Watched::new();
    keys.iter().for_each(|key| watched.put(key, key));
    keys.iter().for_each(|key| watched.put(&format!("other/{key}"), ""));
    watched.delete("k", "l");

    watched.hub.set_memory_short(true);
    watched.hub.set_pace(STREAM, 1000);
    // A first watcher of many keys makes the pass read all rows.
    watched.hub.create(STREAM, create("other/", "other0", watched.revision()), watched.revision()).unwrap();
    for key in &keys {
        let request = Create { prev_kv: true, ..create(key, &format!("{key}/"), watched.revision()) };
        watched.hub.create(STREAM, request, watched.revision()).unwrap();
    }
    watched.begin_pass();
    watched.end_pass(1);
    assert!(!watched.begin_pass());

    let previous = |events| decode(events).remove(0).prev_kv.unwrap().value;
    assert!(take_events(&mut watched).into_iter().map(previous).eq(keys));
}

#[test]
fn a_narrow_watcher_skips_the_rows_between_its_events() {
    skips_rows([("k0000", "k0001"), ("k4999", "l")]);
    skips_rows([("k0000", ""), ("k4999", "")]);
}

fn skips_rows(ranges: [(&str, &str); 2]) {
    let mut watched = Watched::new();
    (0..5000).for_each(|n| watched.put(&format!("k{n:04}"), ""));
    let last_put = watched.revision();
    watched.delete("k", "l");

    // The first watcher uses up the stream's room.
    watched.hub.set_memory_short(true);
    watched.hub.set_pace(STREAM, 1);
    for (key, end) in ranges {
        watched.hub.create(STREAM, create(key, end, last_put), watched.revision()).unwrap();
    }
    let Some(Events::Stored(stored)) = take_events(&mut watched).pop() else { panic!("no stored events") };

    let mut one_job = stored.clone();
    one_job.read(&mut Allowance::new(1000)).unwrap();
    assert!(one_job.is_finished());
    let revisions = decode(Events::Stored(stored)).into_iter().map(|event| event.kv.unwrap().mod_revision);
    assert!(revisions.eq([last_put, last_put + 1]));
}

/// Returns the responses of a delivery as a client joins them: the revision of the first header, and the events.
fn responses(delivery: Delivery, fragment_bytes: usize) -> Vec<(i64, Vec<Event>)> {
    let (revision, mut stored) = match delivery {
        Delivery::Events { revision, events: Events::Stored(stored), .. } => (revision, stored),
        Delivery::Events { revision, events: Events::Loaded(events), .. } => return vec![(revision, events)],
        _ => return Vec::new(),
    };
    stored.set_fragment_bytes(fragment_bytes);

    let mut responses = Vec::new();
    let mut follows_fragment = false;
    let mut left = Length::default();
    while !stored.is_finished() {
        for part in stored.read(&mut Allowance::new(1000)).unwrap() {
            match part {
                Part::Begin { length, is_fragment, cut_after } => {
                    assert_eq!(std::mem::replace(&mut left, length), Length::default());
                    if !std::mem::replace(&mut follows_fragment, is_fragment) {
                        responses.push((cut_after.unwrap_or(revision), Vec::new()));
                    }
                }
                Part::Events(events) => {
                    left.protobuf -= events.iter().map(Event::encoded_len).sum::<usize>();
                    left.json -= events.iter().map(Event::json_len).sum::<usize>();
                    responses.last_mut().unwrap().1.extend(events);
                }
            }
        }
    }
    assert_eq!((left, follows_fragment), (Length::default(), false));
    responses
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn history_is_cut_between_revisions(
        writes in prop::collection::vec((0..8, prop_oneof![0..100usize, 0..1_100_000usize]), 1..30),
        fragment_bytes in select(vec![600_000, 2 << 20, usize::MAX]),
    ) {
        let mut watched = Watched::new();
        let mut expected = Vec::new();
        for (key, bytes) in writes {
            let changes = match key {
                0 => watched.world.delete("1", "6"),
                _ => watched.world.put(&key.to_string(), &"v".repeat(bytes)),
            };
            expected.extend(changes.iter().map(|change| change.revision.main));
        }
        watched.hub.create(STREAM, Create { prev_kv: true, ..create("1", "9", 1) }, watched.revision()).unwrap();

        while watched.begin_pass() {
            watched.end_pass(1000);
            for (header, events) in watched.hub.take().into_iter().flat_map(|it| responses(it, fragment_bytes)) {
                let due = Vec::from_iter(expected.extract_if(.., |revision| *revision <= header));
                let bytes: usize = events.iter().map(Event::encoded_len).sum();
                prop_assert!(bytes < RESPONSE_BYTES_MAX || due.first() == due.last());

                let revisions = decode(Events::Loaded(events)).into_iter().map(|it| it.kv.unwrap().mod_revision);
                prop_assert_eq!(Vec::from_iter(revisions), due);
            }
        }
        prop_assert!(expected.is_empty());
    }
}
