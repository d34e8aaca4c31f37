//! Deadlines under a clock that the test moves.

use super::*;
use units::Time;

const CHECKPOINTS: Timing = Timing { retry_ms: 7000, checkpoint_ms: Some(300_000) };

fn leases(ttls: &[(i64, i64)]) -> Leases {
    let mut leases = Leases::default();
    for &(id, ttl) in ttls {
        leases.by_id.insert(id, Lease::new(id, ttl, 0));
    }
    leases
}

impl Deadlines {
    fn expired(&mut self, now: Time) -> Vec<i64> {
        while !self.find_expired(&Leases::default(), now) {}
        std::iter::from_fn(|| self.take_expired(now)).collect()
    }
}

fn granted(id: i64) -> Event {
    Event::Granted { id, ttl: 0 }
}

#[test]
fn only_the_leader_expires_leases() {
    let leases = leases(&[(1, 10)]);
    let mut deadlines = Deadlines::new(Timing::default());
    deadlines.observe(&granted(1), &leases, Time::ZERO);
    assert_eq!((deadlines.next_at(), deadlines.remaining(1, Time::ZERO)), (None, None));
    assert_eq!(deadlines.renew(1, Time::ZERO), Renewal::NotPrimary);
    deadlines.promote(&leases, Time(1000), 500);
    assert_eq!(deadlines.next_at(), Some(Time(11_501)));
    assert!(deadlines.expired(Time(11_500)).is_empty());
    assert_eq!(deadlines.expired(Time(11_501)), [1]);
    deadlines.demote();
    assert!(deadlines.expired(Time::MAX).is_empty());
}

#[test]
fn an_expired_lease_is_reported_until_it_is_revoked() {
    let leases = leases(&[(-5, 2)]);
    let mut deadlines = Deadlines::new(Timing::default());
    deadlines.promote(&leases, Time::ZERO, 0);
    assert_eq!(deadlines.expired(Time(2001)), [-5]);
    assert!(deadlines.expired(Time(9001)).is_empty());
    assert_eq!(deadlines.expired(Time(9002)), [-5]);
    assert_eq!(deadlines.renew(-5, Time(9002)), Renewal::Expired);
    assert_eq!(deadlines.remaining(-5, Time(9002)), Some(-7));
    deadlines.observe(&Event::Revoked { id: -5 }, &Leases::default(), Time(9002));
    assert_eq!(deadlines.next_at(), None);
    assert_eq!(deadlines.renew(-5, Time(9002)), Renewal::NotFound);
}

#[test]
fn renewal_restarts_the_ttl() {
    let leases = leases(&[(1, 10), (2, 5)]);
    let mut deadlines = Deadlines::new(Timing::default());
    deadlines.promote(&leases, Time::ZERO, 0);
    assert_eq!(deadlines.by_remaining(&leases), [2, 1]);
    assert_eq!(deadlines.renew(1, Time(3000)), Renewal::Renewed { ttl: 10 });
    assert_eq!(deadlines.renew(2, Time(4999)), Renewal::Renewed { ttl: 5 });
    assert_eq!((deadlines.remaining(1, Time(3000)), deadlines.remaining(1, Time(3001))), (Some(10), Some(9)));
    assert!(deadlines.expired(Time(9998)).is_empty());
    assert_eq!(deadlines.renew(3, Time::ZERO), Renewal::NotFound);
}

#[test]
fn a_lease_expires_one_ttl_after_its_last_renewal() {
    let leases = leases(&[(1, 10)]);
    // A new leader extends the deadline by a second, so the earliest renewal shortens it.
    for renewed_ms in [500, 1000, 2000, 6000, 6001, 10_999] {
        let mut deadlines = Deadlines::new(Timing::default());
        deadlines.promote(&leases, Time::ZERO, 1000);
        assert_eq!(deadlines.renew(1, Time(renewed_ms)), Renewal::Renewed { ttl: 10 });
        assert_eq!(deadlines.clone().expired(Time(renewed_ms + 10_001)), [1]);
        assert!(deadlines.expired(Time(renewed_ms + 10_000)).is_empty());
        assert_eq!(deadlines.expired(Time(renewed_ms + 10_001)), [1]);
    }
}

/// The clock rounds down, so the grant may have come at 0.9 ms and the renewal at 2,000.1 ms.
#[test]
fn a_lease_is_alive_in_the_millisecond_in_which_its_ttl_ends() {
    let leases = leases(&[(1, 2)]);
    let mut deadlines = Deadlines::new(Timing::default());
    deadlines.promote(&Leases::default(), Time::ZERO, 0);
    deadlines.observe(&granted(1), &leases, Time::ZERO);

    assert!(deadlines.expired(Time(2000)).is_empty());
    assert_eq!(deadlines.renew(1, Time(2000)), Renewal::Renewed { ttl: 2 });
    deadlines.extend(1, Time(4000));
    assert!(deadlines.expired(Time(6000)).is_empty());

    assert_eq!(deadlines.renew(1, Time(6001)), Renewal::Expired);
    assert_eq!(deadlines.expired(Time(6001)), [1]);
}

#[test]
fn leases_with_keys_overtake_those_without() {
    let mut leases = leases(&Vec::from_iter((1..=5000).map(|id| (id, 2))));
    leases.attach(b"lock", 5000);
    let mut deadlines = Deadlines::new(Timing::default());
    deadlines.promote(&leases, Time::ZERO, 0);
    assert_eq!([(); 3].map(|()| deadlines.find_expired(&leases, Time(2001))), [false, false, true]);
    assert_eq!([(); 2].map(|()| deadlines.take_expired(Time(2001))), [Some(5000), Some(1)]);

    // A lease that waits is not queued again, and one that is granted again with the same ID is not revoked.
    deadlines.observe(&Event::Revoked { id: 2 }, &leases, Time(60_000));
    deadlines.observe(&granted(2), &leases, Time(60_000));
    assert_eq!(deadlines.expired(Time(60_000)), Vec::from_iter((3..5000).chain([1, 5000])));
}

#[test]
fn many_deadlines_are_spread_but_delay_no_lease_with_keys() {
    let all: Vec<(i64, i64)> = (1..=3000).map(|id| (id, 10)).collect();
    let mut leases = leases(&all);
    leases.attach(b"lock", 3000);
    let mut deadlines = Deadlines::new(Timing::default());
    deadlines.promote(&leases, Time::ZERO, 1000);
    deadlines.spread(&leases);
    assert_eq!(deadlines.remaining(3000, Time::ZERO), Some(11));
    let per_second = |second: u64| {
        deadlines
            .by_time
            .range((Time(second * 1000), i64::MIN)..(Time((second + 1) * 1000), i64::MIN))
            .count()
    };
    let counts: Vec<usize> = (11..17).map(per_second).collect();
    assert_eq!(counts.iter().sum::<usize>(), 3000);
    assert!(counts.iter().all(|&count| count <= SPREAD_PER_S as usize + 1), "{counts:?}");
    // 999 leases are below the threshold for spreading.
    let few = all[..999].to_vec();
    let mut deadlines = Deadlines::new(Timing::default());
    deadlines.promote(&super::tests::leases(&few), Time::ZERO, 0);
    deadlines.spread(&super::tests::leases(&few));
    assert_eq!(deadlines.by_time.last().unwrap().0, Time(10_000));
}

#[test]
fn checkpoints_record_the_remaining_ttl() {
    let mut leases = leases(&[(1, 3600), (2, 300), (3, 3600)]);
    let mut deadlines = Deadlines::new(CHECKPOINTS);
    deadlines.promote(&leases, Time::ZERO, 1000);
    // Lease 2 gets no checkpoint, because its TTL does not exceed the interval.
    assert!(deadlines.checkpoints_due(&leases, Time(299_999)).is_empty());
    assert_eq!(deadlines.renew(3, Time(299_500)), Renewal::Renewed { ttl: 3600 });
    // Lease 3 was just renewed, so it has its full TTL and needs no checkpoint.
    assert_eq!(deadlines.checkpoints_due(&leases, Time(300_000)), [(1, 3301)]);
    // Applying the checkpoint schedules the next one, and a renewal must now clear it first.
    leases.by_id.get_mut(&1).unwrap().remaining_ttl = 3301;
    deadlines.observe(&Event::Checkpointed { ids: vec![1] }, &leases, Time(300_010));
    assert_eq!(deadlines.renew(1, Time(300_020)), Renewal::ClearCheckpoint);
    assert_eq!(deadlines.checkpoints_due(&leases, Time(600_010)), [(1, 3001)]);
    // The next leader continues from the checkpointed TTL.
    let mut next = Deadlines::new(CHECKPOINTS);
    next.promote(&leases, Time::ZERO, 1000);
    assert_eq!(next.remaining(1, Time::ZERO), Some(3302));

    // A leader without the gate must clear the checkpoint too, or its successor would cut the renewal short.
    let mut without_gate = Deadlines::new(Timing::default());
    without_gate.promote(&leases, Time::ZERO, 0);
    assert_eq!(without_gate.renew(1, Time::ZERO), Renewal::ClearCheckpoint);
    leases.by_id.get_mut(&1).unwrap().remaining_ttl = 0;
    without_gate.observe(&Event::Checkpointed { ids: vec![1] }, &leases, Time::ZERO);
    assert_eq!(without_gate.renew(1, Time::ZERO), Renewal::Renewed { ttl: 3600 });
}

#[test]
fn a_revoked_lease_leaves_no_deadline() {
    let all = leases(&[(1, 3600)]);
    let mut deadlines = Deadlines::new(CHECKPOINTS);
    deadlines.promote(&all, Time::ZERO, 0);
    deadlines.observe(&Event::Revoked { id: 1 }, &Leases::default(), Time(5));
    deadlines.observe(&Event::Revoked { id: 1 }, &Leases::default(), Time(5));
    assert_eq!(deadlines.next_at(), None);
    assert!(deadlines.by_id.is_empty() && deadlines.checkpoints.is_empty());
}

#[test]
fn an_extension_neither_shortens_nor_revives_a_lease() {
    let mut deadlines = Deadlines::new(Timing::default());
    deadlines.promote(&leases(&[(1, 10)]), Time::ZERO, 2000);
    deadlines.extend(1, Time::ZERO);
    assert_eq!(deadlines.remaining(1, Time::ZERO), Some(12));

    deadlines.extend(1, Time(11_000));
    assert!(deadlines.expired(Time(21_000)).is_empty());

    deadlines.extend(1, Time(21_001));
    assert_eq!(deadlines.expired(Time(21_001)), [1]);
}
