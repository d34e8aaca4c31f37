//! Tests of the checks for revisions, watchers, hashes and leases.

use crate::reference;
use history::{
    Change, Hashes, Keys, Revisions, Violation, lease,
    watch::{self, Received, WatchHistory},
};

#[test]
fn sources_must_agree_and_leave_no_gap() {
    let mut revisions = Revisions::default();
    let change = |value: &'static str| vec![Change::put("a".into(), value.into(), 0)];
    revisions.record("m1", 2, change("x")).unwrap();
    revisions.record("m2", 2, change("x")).unwrap();
    let violation = revisions.record("m2", 2, change("y")).unwrap_err();
    assert_eq!(violation.to_string(), "revision 2: m1 says put a=x, m2 says put a=y");
    revisions.record("m1", 4, change("z")).unwrap();
    assert_eq!(revisions.check_complete(), Err(Violation::Gap { revision: 3 }));
    revisions.record("m1", 3, change("y")).unwrap();
    assert_eq!((revisions.check_complete(), revisions.last()), (Ok(()), 4));
}

/// Returns a watcher that received every event for `keys` from revision `start` on.
fn correct_watcher(revisions: &Revisions, keys: Keys, start: i64) -> WatchHistory {
    let mut received = Vec::new();
    for (revision, changes) in revisions.iter().filter(|(revision, _)| *revision >= start) {
        for change in changes.iter().filter(|change| keys.contains(&change.key)) {
            received.push(Received::Event { revision, change: change.clone() });
        }
        if revision % 7 == 0 {
            received.push(Received::Progress { revision });
        }
    }
    WatchHistory { name: "w".into(), keys, start, received, through: revisions.last() }
}

/// Each case corrupts a correct watcher's events and names a substring that the violation must contain.
#[test]
fn a_watcher_gets_everything_once_and_in_order() {
    type Damage = fn(&mut WatchHistory, usize);
    let damages: [(&str, Damage, &str); 7] = [
        ("nothing", |_, _| {}, ""),
        ("missing", |w, at| drop(w.received.remove(at)), "without revision"),
        ("twice", |w, at| w.received.insert(at + 1, w.received[at].clone()), "again or out of order"),
        ("swapped", |w, at| w.received.swap(at, at + 1), "without revision"),
        (
            "changed",
            |w, at| {
                if let Received::Event { change, .. } = &mut w.received[at] {
                    change.value = Some("other".into());
                }
            },
            "where the history says",
        ),
        ("cut off", |w, _| w.received.truncate(3), "never got"),
        (
            "early progress",
            |w, at| {
                let Received::Event { revision, .. } = w.received[at] else { unreachable!() };
                w.received.insert(at, Received::Progress { revision });
            },
            "was reported before",
        ),
    ];
    for seed in 0..50 {
        let (_, revisions) = reference::history(seed, 4, 4, 120, 20);
        for keys in [Keys::all(), Keys::one("k1"), Keys::Between("k1".into(), "k3".into())] {
            let good = correct_watcher(&revisions, keys, 2 + seed as i64 % 9);
            let is_event = |at: &usize| {
                matches!(good.received[*at..], [Received::Event { .. }, Received::Event { .. }, ..])
            };
            let Some(at) = (5..good.received.len()).find(is_event) else { continue };
            for (name, damage, expected) in damages {
                let mut watched = good.clone();
                damage(&mut watched, at);
                match watch::check(&watched, &revisions) {
                    Ok(()) => assert_eq!(name, "nothing", "seed {seed}"),
                    Err(violation) => {
                        let text = violation.to_string();
                        assert!(name != "nothing" && text.contains(expected), "seed {seed}, {name}: {text}");
                    }
                }
            }
        }
    }
}

#[test]
fn a_watcher_stopped_early_may_miss_later_events() {
    let (_, revisions) = reference::history(3, 4, 4, 120, 20);
    let mut watched = correct_watcher(&revisions, Keys::all(), 2);
    watched.received.truncate(4);
    watched.through = 0;
    assert_eq!(watch::check(&watched, &revisions), Ok(()));
}

#[test]
fn equal_revisions_have_equal_hashes() {
    let mut hashes = Hashes::default();
    hashes.record("m1", 10, 5, 77).unwrap();
    hashes.record("m2", 10, 5, 77).unwrap();
    hashes.record("m2", 10, 6, 78).unwrap();
    hashes.record("m3", 11, 5, 79).unwrap();
    let violation = hashes.record("m3", 10, 5, 76).unwrap_err();
    assert_eq!(violation.to_string(), "hash at revision 10, compacted at 5: 77 on m1, 76 on m3");
}

/// A lease with a TTL of 5000 is granted at 0 and renewed during [3000, 3100] and [7900, 9000]. A renewal counts only
/// once it is acknowledged.
#[test]
fn a_lease_does_not_end_early() {
    let renewal = |called, answered| lease::Renewal { called, acknowledged: answered, ttl: 5000 };
    let watched = |revoke_called, seen_gone| lease::LeaseHistory {
        id: 7,
        renewals: vec![renewal(0, 10), renewal(3000, 3100), renewal(7900, 9000)],
        revoke_called,
        seen_gone,
    };
    for (revoked, gone, fast_ppm, good) in [
        (None, None, 0, true),
        (None, Some(8000), 0, true),
        (None, Some(7999), 0, false),
        (None, Some(5), 0, true),
        (None, Some(4000), 0, false),
        (Some(3900), Some(4000), 0, true),
        (Some(4100), Some(4000), 0, false),
        (None, Some(7800), 50_000, true),
        (None, Some(7700), 50_000, false),
        (None, Some(9100), 0, false),
        (None, Some(12_900), 0, true),
    ] {
        let checked = lease::check(&watched(revoked, gone), fast_ppm);
        assert_eq!(checked.is_ok(), good, "{revoked:?} {gone:?} {fast_ppm}: {checked:?}");
    }
}

#[test]
fn a_header_is_not_ahead_of_events_still_to_come() {
    let mut revisions = Revisions::default();
    for (revision, key) in [(2, "a"), (3, "other"), (4, "a")] {
        revisions.record("m1", revision, vec![Change::put(key.into(), "v".into(), 0)]).unwrap();
    }
    let check = |revision| {
        let mut watched = correct_watcher(&revisions, Keys::one("a"), 2);
        watched.received.insert(1, Received::Header { revision });
        watch::check(&watched, &revisions)
    };
    assert_eq!((check(2), check(3)), (Ok(()), Ok(())));
    assert!(check(4).unwrap_err().to_string().contains("header 4 was reported before revision 4"));
}
