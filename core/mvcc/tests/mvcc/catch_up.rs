//! Lagging watchers are served fairly and without needless work, counted in passes over history.

use crate::watch::{STREAM, Watched, create, decode};
use mvcc::watch::{Create, Delivery, Events, REVISIONS_PER_PASS_MAX};

/// The last revision, at which the key `quiet` changes.
const HEAD: i64 = 60;

fn with_history() -> Watched {
    let mut watched = Watched::new();
    (2..HEAD).for_each(|_| watched.put("busy", ""));
    watched.put("quiet", "");
    watched
}

fn resume(watched: &mut Watched, stream: u64, watch_id: i64, from: i64) {
    watched.hub.open(stream);
    watched.hub.create(stream, Create { watch_id, ..create("quiet", "r", from) }, HEAD).unwrap();
}

/// Counts the passes until a watcher has its event. Before each pass, a newcomer arrives at each of `arrivals`.
fn passes_beside(from: i64, arrivals: &[i64], shares_stream: bool) -> i64 {
    let mut watched = with_history();
    resume(&mut watched, STREAM, 1, from);

    let mut ids = 100..;
    let is_served = |_: &i64| {
        for (from, id) in arrivals.iter().zip(&mut ids) {
            resume(&mut watched, if shares_stream { STREAM } else { id as u64 }, id, *from);
        }
        watched.begin_pass();
        watched.end_pass(1);
        watched.sent().iter().any(|sent| sent.starts_with("1 r"))
    };
    (1..1000).find(is_served).expect("the watcher starves")
}

#[test]
fn no_stream_of_newcomers_stops_a_watcher() {
    for shares_stream in [false, true] {
        assert_eq!(passes_beside(HEAD, &[2], shares_stream), 1);
        assert!(passes_beside(2, &[2], shares_stream) <= 3 * HEAD);
        assert!(passes_beside(HEAD - 10, &[2, HEAD], shares_stream) <= 5 * HEAD);
    }
}

#[test]
fn watchers_that_resume_together_share_their_passes() {
    let mut watched = with_history();
    (2..HEAD).for_each(|from| resume(&mut watched, 100 + from as u64, 1, from));

    let mut passes = 0;
    while watched.begin_pass() {
        watched.end_pass(1);
        passes += 1;
    }
    assert!(passes <= 3 * HEAD, "{passes}");
    assert_eq!(watched.hub.slow_count(), 0, "{passes}");
}

#[test]
fn an_endless_fleet_is_served_within_two_sweeps() {
    for streams in [1, 7, 1000] {
        let mut watched = with_history();
        let mut waiting = std::collections::BTreeSet::new();

        // Each watcher's ID is the number of the pass before which it arrives.
        for pass in 1..10 * HEAD {
            resume(&mut watched, pass as u64 % streams, pass, 2 + pass * pass % (HEAD - 1));
            waiting.insert(pass);
            watched.begin_pass();
            watched.end_pass(1);

            for delivery in watched.hub.take() {
                if let Delivery::Events { watch_id, .. } = delivery {
                    waiting.remove(&watch_id);
                }
            }
            assert!(waiting.first().is_none_or(|oldest| pass - oldest <= 2 * 3 * HEAD), "{streams} streams");
        }
    }
}

#[test]
fn a_pass_in_flight_does_not_serve_a_watcher_that_began_after_a_compaction() {
    let mut watched = with_history();
    resume(&mut watched, STREAM, 1, 2);
    watched.begin_pass();
    watched.world.mvcc.compact(&mut watched.world.buffer, 9).unwrap();
    resume(&mut watched, STREAM, 2, 2);
    watched.sent();

    watched.end_pass(100);
    watched.catch_up();
    assert_eq!(watched.sent(), ["1 r60: put quiet r60", "2 compacted 9"]);
}

#[test]
fn short_memory_paces_history_and_not_live_events() {
    let mut watched = Watched::new();
    watched.hub.set_memory_short(true);
    watched.hub.set_pace(STREAM, 1);
    watched.hub.create(STREAM, create("a", "", 0), 1).unwrap();
    (0..2).for_each(|_| watched.put("a", ""));
    assert_eq!(watched.sent(), ["0 created r1", "0 r2: put a r2", "0 r3: put a r3"]);

    watched.hub.create(STREAM, create("a", "", 2), 3).unwrap();
    watched.begin_pass();
    watched.end_pass(10);
    assert_eq!(watched.sent(), ["1 created r3", "1 r2: put a r2"]);
}

#[test]
fn few_keys_are_served_without_reading_the_other_keys() {
    let mut watched = with_history();
    for (key, end) in [("quiet", ""), ("absent", ""), ("quiet", "r")] {
        watched.hub.create(STREAM, create(key, end, 2), HEAD).unwrap();
    }
    watched.sent();

    watched.begin_pass();
    watched.end_pass(1);
    assert_eq!(watched.sent(), ["0 r60: put quiet r60", "2 r60: put quiet r60"]);
    assert_eq!(watched.hub.slow_count(), 0);
}

#[test]
fn a_range_with_many_keys_is_served_from_a_scan() {
    let mut watched = Watched::new();
    watched.put("other", "");
    (0..2 * REVISIONS_PER_PASS_MAX).for_each(|n| watched.put(&format!("k{n}"), ""));
    watched.hub.create(STREAM, create("k", "l", 2), watched.revision()).unwrap();
    watched.sent();

    watched.begin_pass();
    watched.end_pass(2);
    assert_eq!(watched.sent(), ["0 r3: put k0 r3"]);
}

#[test]
fn keys_with_more_versions_than_a_pass_takes_lose_none() {
    let keys = ["a", "b", "c", "d"];
    let mut watched = Watched::new();
    let mut expected = keys.map(|_| Vec::new());
    for n in 0..10 * REVISIONS_PER_PASS_MAX {
        let key = [0, 1, 0, 2, 0, 1, 3][n % 7];
        watched.put(keys[key], "");
        expected[key].push(watched.revision());
    }
    for key in keys.iter().rev() {
        watched.hub.create(STREAM, create(key, "", 1), watched.revision()).unwrap();
    }

    let mut got = keys.map(|_| Vec::new());
    let mut passes = 0;
    while watched.begin_pass() {
        watched.end_pass(REVISIONS_PER_PASS_MAX);
        passes += 1;
        for delivery in watched.hub.take() {
            let Delivery::Events { watch_id, events, .. } = delivery else { continue };
            got[3 - watch_id as usize]
                .extend(decode(events).into_iter().map(|it| it.kv.unwrap().mod_revision));
        }
    }
    assert_eq!(got, expected);
    assert!(passes <= 20, "{passes}");
}

#[test]
fn previous_values_that_fill_a_response_are_sent_as_loaded() {
    let mut watched = Watched::new();
    (0..20).for_each(|_| watched.put("a", &"v".repeat(100_000)));
    watched.hub.create(STREAM, Create { prev_kv: true, ..create("a", "b", 3) }, watched.revision()).unwrap();

    let mut events = 0;
    while watched.begin_pass() {
        watched.end_pass(REVISIONS_PER_PASS_MAX);
        for delivery in watched.hub.take() {
            if let Delivery::Events { events: Events::Loaded(loaded), .. } = delivery {
                events += loaded.len();
            }
        }
    }
    assert_eq!(events, 19);
}
