//! The hub's work on very many watchers is divided into slices, and its memory is bounded.

use crate::{
    watch::{STREAM, Watched, create},
    world::World,
};
use mvcc::watch::{Delivery, Events, Hub, WATCHERS_PER_SLICE};

fn hub_with(count: usize, key: &str, end: &str, start_revision: i64, revision: i64) -> Hub {
    let mut hub = Hub::default();
    hub.open(1);
    for _ in 0..count {
        hub.create(1, create(key, end, start_revision), revision).unwrap();
    }
    hub.take();
    hub
}

#[test]
fn the_watchers_of_a_closed_stream_are_silent_and_freed_in_slices() {
    for (end, start_revision) in [("", 0), ("b", 0), ("", 1)] {
        let mut world = World::new();
        let mut hub = hub_with(3 * WATCHERS_PER_SLICE, "a", end, start_revision, 1);
        let bytes = create("a", end, start_revision).bytes();
        let slice = (WATCHERS_PER_SLICE * (bytes - "a".len() - end.len())).div_ceil(bytes);
        hub.close(1);
        assert_eq!((hub.stream_count(), hub.slow_count(), hub.may_catch_up()), (0, 0, false));
        for _ in 0..4 {
            let changes = world.put("a", "v");
            hub.notify(&changes, &world.mvcc, &mut world.buffer);
            assert!(hub.take().is_empty() && hub.has_closed());
            let before = hub.watcher_count();
            hub.remove_closed();
            assert_eq!(hub.watcher_count(), before.saturating_sub(slice));
        }
        assert_eq!((hub.watcher_count(), hub.bytes(), hub.has_closed()), (0, 0, false));
    }
}

#[test]
fn watchers_of_long_keys_are_freed_in_smaller_slices() {
    for (key_bytes, expected) in [(1, [0, 0, 0]), (1 << 20, [3, 2, 1])] {
        let mut hub = hub_with(3, &"k".repeat(key_bytes), "", 0, 1);
        hub.close(1);
        for count in expected {
            assert_eq!(hub.watcher_count(), count);
            hub.remove_closed();
        }
        assert_eq!(hub.bytes(), 0);
    }
}

#[test]
fn compacted_watchers_are_notified_in_slices() {
    let mut world = World::new();
    (0..8).for_each(|_| drop(world.put("a", "")));
    world.mvcc.compact(&mut world.buffer, 5).unwrap();

    let mut hub = hub_with(WATCHERS_PER_SLICE + 1, "a", "", 1, 9);
    for expected in [WATCHERS_PER_SLICE, 1] {
        assert!(hub.may_catch_up() && hub.catch_up(&world.mvcc, &mut world.buffer).is_none());
        assert_eq!(hub.take().len(), expected);
    }
    assert!(!hub.may_catch_up());
}

#[test]
fn a_canceled_watcher_no_longer_holds_back_progress() {
    for start_revision in [2, 100] {
        let mut hub = hub_with(1, "a", "", 0, 9);
        let id = hub.create(1, create("a", "", start_revision), 9).unwrap();
        hub.progress(1, 9);
        assert_eq!(hub.take().len(), 1, "only the creation");
        hub.cancel(1, id, 9);
        hub.progress(1, 9);
        assert!(matches!(hub.take()[..], [Delivery::Canceled { .. }, Delivery::Progress { .. }]));
    }
}

/// The deletion has too many matches. They are not collected; each watcher reads its events from history.
#[test]
fn a_large_deletion_reaches_many_watchers_through_history() {
    let keys = 1100;
    let watchers = 300;
    let mut watched = Watched::new();
    (0..keys).for_each(|n| watched.put(&format!("a{n}"), ""));
    for _ in 0..watchers {
        watched.hub.create(STREAM, create("a", "b", 0), watched.revision()).unwrap();
    }
    watched.sent();

    watched.delete("a", "b");
    assert_eq!((watched.hub.take().len(), watched.hub.slow_count()), (0, watchers));

    let mut served = 0;
    while watched.begin_pass() {
        watched.end_pass(10);
        for delivery in watched.hub.take() {
            assert!(
                matches!(delivery, Delivery::Events { events: Events::Loaded(events), .. } if events.len() == keys)
            );
            served += 1;
        }
    }
    assert_eq!(served, watchers);
}
