//! The rules of etcd's corruption checks.
//!
//! One run of a check is a *round*, and one round runs at a time. Each step of a round either tells the caller which
//! input to fetch next, or ends the round and lists the members that need a CORRUPT alarm. The rules and their order
//! follow etcd's corruption monitor.

use crate::hash_checks::peer_hashes::majority;
use mvcc::{CompactionHash, HashKv};
use std::collections::BTreeMap;
use units::{MemberId, Time};

/// The member ID of a cluster-wide alarm, used when the corrupt member cannot be identified.
pub const NOBODY: MemberId = MemberId::NONE;

/// Responses to `GET /members/hashkv` by member ID. `None` if there was no usable response.
pub type PeerHashes = BTreeMap<MemberId, Option<HashKv>>;

/// The input that a running corruption check needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Query {
    /// This member's hash at its current revision.
    OwnHash,
    /// Every other member's hash at this revision.
    PeerHashes { revision: i64 },
    /// A linearizable read, which ensures that all previously committed entries are applied.
    Read,
}

/// The result of one step of a corruption check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Next(Query),
    /// The corruption check has finished. `corrupt` lists the members that need a CORRUPT alarm. `checked` counts what
    /// was compared: peers in a periodic check, or compactions in a compaction hash check.
    Over {
        corrupt: Vec<MemberId>,
        checked: usize,
        kind: Kind,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Periodic,
    Compaction,
}

#[derive(Debug)]
enum Round {
    /// A periodic corruption check waits for this member's own hash, before it asks the peers for theirs.
    First,
    Peers(HashKv),
    Reading(HashKv, PeerHashes),
    /// A periodic corruption check has the first local hash and the peers' hashes, and waits for a second local hash.
    Second(HashKv, PeerHashes),
    /// A compaction hash check. `left` holds this member's compaction hashes that are still to be compared with the
    /// peers', newest first. `checked` counts those already compared.
    Compactions {
        left: Vec<CompactionHash>,
        checked: usize,
    },
}

/// The intervals of etcd's periodic check and of its compaction hash check. `None` disables that check.
#[derive(Clone, Copy, Debug, Default)]
pub struct Intervals {
    pub periodic_ms: Option<u64>,
    pub compaction_ms: Option<u64>,
}

#[derive(Debug)]
pub struct Rounds {
    /// This member's ID.
    own: MemberId,
    intervals: Intervals,
    next_periodic_at: Time,
    next_compaction_at: Time,
    round: Option<Round>,
    /// The revision of the newest compaction whose hash matched on all members. Only later ones are checked.
    agreed_revision: i64,
}

impl Rounds {
    pub fn new(own: MemberId, intervals: Intervals, now: Time) -> Rounds {
        Rounds {
            own,
            intervals,
            next_periodic_at: now + intervals.periodic_ms.unwrap_or(0),
            next_compaction_at: now + intervals.compaction_ms.unwrap_or(0),
            round: None,
            agreed_revision: 0,
        }
    }

    /// Starts a corruption check if one is due and this member is the leader of a cluster with several members.
    /// `compactions` are the hashes of this member's recent compactions.
    pub fn poll(&mut self, now: Time, leads_others: bool, compactions: &[CompactionHash]) -> Option<Query> {
        let due = |interval: Option<u64>, next: &mut Time| {
            let due = interval.is_some() && now >= *next;
            if due {
                *next = now + interval.unwrap_or(0);
            }
            due
        };

        // Leave the timers alone while a corruption check runs, so that one that becomes due meanwhile runs afterwards.
        // Otherwise, if the periodic check and the compaction hash check had the same interval, one of them would never
        // run.
        if self.round.is_some() {
            return None;
        }

        let periodic_is_first =
            self.intervals.compaction_ms.is_none() || self.next_periodic_at <= self.next_compaction_at;
        if periodic_is_first && due(self.intervals.periodic_ms, &mut self.next_periodic_at) && leads_others {
            self.round = Some(Round::First);
            return Some(Query::OwnHash);
        }

        if !due(self.intervals.compaction_ms, &mut self.next_compaction_at) || !leads_others {
            return None;
        }

        let mut left: Vec<_> =
            compactions.iter().copied().filter(|hash| hash.revision > self.agreed_revision).collect();
        left.sort_by_key(|hash| std::cmp::Reverse(hash.revision));
        let revision = left.first()?.revision;
        self.round = Some(Round::Compactions { left, checked: 0 });
        Some(Query::PeerHashes { revision })
    }

    /// Aborts the running corruption check, because the hash or the linearizable read that it needs next is unavailable.
    pub fn give_up(&mut self) {
        self.round = None;
    }

    pub fn own_hash(&mut self, hash: HashKv) -> Option<Step> {
        match self.round.take()? {
            Round::First => {
                self.round = Some(Round::Peers(hash));
                Some(Step::Next(Query::PeerHashes { revision: hash.hash_revision }))
            }
            Round::Second(first, peers) => {
                let checked = peers.values().flatten().count();
                let corrupt = find_mismatch(self.own, &first, &hash, &peers).into_iter().collect();
                Some(Step::Over { corrupt, checked, kind: Kind::Periodic })
            }
            other => {
                self.round = Some(other);
                None
            }
        }
    }

    pub fn peer_hashes(&mut self, peers: PeerHashes) -> Option<Step> {
        match self.round.take()? {
            Round::Peers(first) => {
                self.round = Some(Round::Reading(first, peers));
                Some(Step::Next(Query::Read))
            }
            Round::Compactions { left, checked } => Some(self.compare(left, checked + 1, &peers)),
            other => {
                self.round = Some(other);
                None
            }
        }
    }

    /// Continues a periodic corruption check after its linearizable read has succeeded.
    pub fn read(&mut self) -> Option<Step> {
        match self.round.take()? {
            Round::Reading(first, peers) => {
                self.round = Some(Round::Second(first, peers));
                Some(Step::Next(Query::OwnHash))
            }
            other => {
                self.round = Some(other);
                None
            }
        }
    }

    /// Compares this member's hash of the newest compaction in `left` with the peers' hashes. The corruption check ends
    /// if a hash differs or all peers agree. If a peer's hash is missing or covers other revisions, the next older
    /// compaction is tried.
    fn compare(&mut self, mut left: Vec<CompactionHash>, checked: usize, peers: &PeerHashes) -> Step {
        let over = |corrupt| Step::Over { corrupt, checked, kind: Kind::Compaction };
        let own = left.remove(0);
        let comparable: Vec<(MemberId, u32)> = peers
            .iter()
            .filter_map(|(id, hash)| {
                let hash = hash.as_ref().filter(|hash| hash.compact_revision == own.compact_revision)?;
                Some((*id, hash.hash))
            })
            .collect();

        if comparable.iter().any(|(_, hash)| *hash != own.hash) {
            let all = [(self.own, own.hash)].into_iter().chain(comparable).collect();
            return over(minority(all, peers.len() + 1));
        }

        if comparable.len() == peers.len() {
            self.agreed_revision = own.revision;
            return over(Vec::new());
        }

        match left.first().map(|hash| hash.revision) {
            Some(revision) => {
                self.round = Some(Round::Compactions { left, checked });
                Step::Next(Query::PeerHashes { revision })
            }
            None => over(Vec::new()),
        }
    }
}

/// Returns the first corrupt member that a periodic corruption check finds. `first` and `second` are this member's
/// hashes, taken before and after it asked the peers for theirs and made a linearizable read.
///
/// The local member is corrupt if both cover the same revisions but differ. A peer is corrupt if its hash differs from
/// `first` for the same revisions, or if its current or compact revision is ahead of `second`.
fn find_mismatch(own: MemberId, first: &HashKv, second: &HashKv, peers: &PeerHashes) -> Option<MemberId> {
    let same_moment =
        first.hash_revision == second.hash_revision && first.compact_revision == second.compact_revision;
    if same_moment && first.hash != second.hash {
        return Some(own);
    }

    let wrong = |peer: &HashKv| {
        peer.current_revision > second.current_revision
            || peer.compact_revision > second.compact_revision
            || (peer.compact_revision == first.compact_revision && peer.hash != first.hash)
    };
    peers.iter().find(|(_, peer)| peer.as_ref().is_some_and(wrong)).map(|(id, _)| *id)
}

/// Returns the members whose hash differs from the majority's, or [`NOBODY`] if there is no majority.
/// `reported` has member IDs, each with its hash. The result is grouped by hash.
fn minority(mut reported: Vec<(MemberId, u32)>, members: usize) -> Vec<MemberId> {
    let hashes: Vec<u32> = reported.iter().map(|(_, hash)| *hash).collect();
    let Some(right) = majority(&hashes, units::quorum(members)) else { return vec![NOBODY] };

    reported.sort_by_key(|(_, hash)| *hash);
    reported.into_iter().filter(|(_, hash)| *hash != right).map(|(id, _)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(hash: u32, revision: i64, compact: i64) -> HashKv {
        HashKv {
            hash,
            hash_revision: revision,
            compact_revision: compact,
            current_revision: revision,
            depends_on_compaction: false,
        }
    }

    fn compaction(hash: u32, revision: i64) -> CompactionHash {
        CompactionHash { hash, revision, compact_revision: revision - 10 }
    }

    /// Runs a periodic corruption check and returns the corrupt members.
    fn periodic(first: HashKv, second: HashKv, peers: PeerHashes) -> Vec<MemberId> {
        let mut checks =
            Rounds::new(MemberId(1), Intervals { periodic_ms: Some(100), compaction_ms: None }, Time::ZERO);
        assert_eq!(checks.poll(Time(99), true, &[]), None);
        assert_eq!(checks.poll(Time(100), true, &[]), Some(Query::OwnHash));
        assert_eq!(checks.poll(Time(500), true, &[]), None, "one round at a time");
        let revision = first.hash_revision;
        assert_eq!(checks.own_hash(first), Some(Step::Next(Query::PeerHashes { revision })));
        assert_eq!(checks.peer_hashes(peers), Some(Step::Next(Query::Read)));
        assert_eq!(checks.read(), Some(Step::Next(Query::OwnHash)));
        match checks.own_hash(second) {
            Some(Step::Over { corrupt, .. }) => corrupt,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn what_a_periodic_round_finds() {
        let peers = |two: HashKv| PeerHashes::from([(MemberId(2), Some(two)), (MemberId(3), None)]);
        let now = hash(7, 50, 10);
        let later = hash(9, 60, 10);
        assert_eq!(periodic(now, later, peers(hash(7, 50, 10))), [] as [MemberId; 0]);
        assert_eq!(periodic(now, hash(8, 50, 10), peers(hash(7, 50, 10))), [MemberId(1)]);
        assert_eq!(periodic(now, later, peers(hash(8, 50, 10))), [MemberId(2)]);
        assert_eq!(periodic(now, later, peers(hash(8, 50, 5))), [] as [MemberId; 0], "not comparable");
        assert_eq!(
            periodic(now, later, peers(hash(7, 61, 10))),
            [MemberId(2)],
            "ahead of what was committed"
        );
        assert_eq!(periodic(now, later, peers(hash(7, 50, 11))), [MemberId(2)], "compacted further");
    }

    fn compactions(peers: &[(u64, Option<u32>)]) -> Vec<MemberId> {
        let mut checks =
            Rounds::new(MemberId(1), Intervals { periodic_ms: None, compaction_ms: Some(100) }, Time::ZERO);
        let own = [compaction(7, 20), compaction(8, 40)];
        assert_eq!(checks.poll(Time(100), true, &own), Some(Query::PeerHashes { revision: 40 }));
        let answer =
            |(id, value): &(u64, Option<u32>)| (MemberId(*id), value.map(|value| hash(value, 40, 30)));
        match checks.peer_hashes(peers.iter().map(answer).collect()) {
            Some(Step::Over { corrupt, .. }) => {
                if corrupt.is_empty() {
                    assert_eq!(checks.poll(Time(300), true, &own), None, "what agrees is not asked again");
                }
                corrupt
            }
            Some(Step::Next(ask)) => {
                assert_eq!(ask, Query::PeerHashes { revision: 20 });
                vec![MemberId(99)]
            }
            None => panic!("no step"),
        }
    }

    #[test]
    fn what_compactions_show() {
        assert_eq!(compactions(&[(2, Some(8)), (3, Some(8))]), [] as [MemberId; 0]);
        assert_eq!(compactions(&[(2, Some(8)), (3, Some(9))]), [MemberId(3)]);
        assert_eq!(compactions(&[(2, Some(9)), (3, Some(9))]), [MemberId(1)]);
        assert_eq!(compactions(&[(2, Some(9)), (3, Some(10))]), [NOBODY]);
        assert_eq!(compactions(&[(2, Some(9)), (3, None)]), [NOBODY]);
        assert_eq!(compactions(&[(2, Some(8)), (3, None)]), [MemberId(99)], "tries an older one");
    }

    #[test]
    fn rounds_keep_their_pace_and_may_be_given_up() {
        let mut checks =
            Rounds::new(MemberId(1), Intervals { periodic_ms: Some(100), compaction_ms: None }, Time::ZERO);
        let mut begun = Vec::new();
        for now in (0..500).step_by(10) {
            if checks.poll(Time(now), true, &[]).is_some() {
                begun.push(now);
                checks.give_up();
            }
        }
        assert_eq!(begun, [100, 200, 300, 400]);
        assert_eq!(checks.own_hash(hash(1, 2, 3)), None, "nobody asked");
    }

    #[test]
    fn equal_intervals_starve_neither_kind() {
        let mut checks = Rounds::new(
            MemberId(1),
            Intervals { periodic_ms: Some(100), compaction_ms: Some(100) },
            Time::ZERO,
        );
        let asked = [100, 200, 300, 400].map(|now| {
            checks.give_up();
            checks.poll(Time(now), true, &[compaction(7, 20)])
        });
        let periodic = Some(Query::OwnHash);
        let compaction = Some(Query::PeerHashes { revision: 20 });
        assert_eq!(asked, [periodic, compaction, periodic, compaction]);
    }

    #[test]
    fn it_says_how_many_it_compared() {
        let mut checks =
            Rounds::new(MemberId(1), Intervals { periodic_ms: None, compaction_ms: Some(1) }, Time::ZERO);
        checks.poll(Time(1), true, &[compaction(7, 20), compaction(8, 40)]).unwrap();
        assert!(matches!(checks.peer_hashes(PeerHashes::from([(MemberId(2), None)])), Some(Step::Next(_))));
        let over = Step::Over { corrupt: Vec::new(), checked: 2, kind: Kind::Compaction };
        assert_eq!(checks.peer_hashes(PeerHashes::from([(MemberId(2), Some(hash(7, 20, 10)))])), Some(over));
    }

    #[test]
    fn only_a_leader_of_others_asks() {
        let intervals = Intervals { periodic_ms: Some(100), compaction_ms: Some(100) };
        let mut checks = Rounds::new(MemberId(1), intervals, Time::ZERO);
        assert_eq!(checks.poll(Time(1000), false, &[compaction(1, 20)]), None);
        let mut off = Rounds::new(MemberId(1), Intervals::default(), Time::ZERO);
        assert_eq!(off.poll(Time(1000), true, &[compaction(1, 20)]), None);
    }
}
