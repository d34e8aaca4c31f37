//! Decides when to tell the operator that there is no leader, and finds out which voters are *silent*, that is, not
//! connected to this member.

use api::connected::Connected;
use state::Membership;
use std::collections::BTreeMap;
use units::{MemberId, Time};

/// Number of election timeouts without a leader before the member first warns the operator. The delay allows for a split vote or
/// for members that are still starting. A member that had a leader and has lost contact with a quorum waits only one timeout.
const PATIENT_TIMEOUTS: u64 = 5;
/// Milliseconds after which the warning that there is no leader is repeated, if the same voters are still unreachable.
const REPEAT_MS: u64 = 60_000;

/// The content of the warning that there is no leader: how many voters there are, and which ones this member cannot reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoLeader {
    /// The number of voters; 0 while a joining member has not received the membership.
    pub voters: usize,
    /// The voters that are not connected to this member, sorted by name.
    pub silent: Vec<SilentVoter>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SilentVoter {
    /// The voter's name, or its ID in hex if it has not published a name yet.
    pub name: String,
    /// When the local member lost its connection to this voter. `None` if it has had none since it started.
    pub since_unix_ms: Option<u64>,
}

impl NoLeader {
    /// The number of connected voters, including the local member if it is a voter.
    pub fn answering(&self) -> usize {
        self.voters - self.silent.len()
    }

    /// The number of voters that form a quorum.
    pub fn needed(&self) -> usize {
        units::quorum(self.voters)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderNotice {
    Missing(NoLeader),
    /// The member has a leader again, after it had reported that there was none.
    Found,
}

/// The most recent warning that there is no leader, and when it was given.
#[derive(Debug)]
struct LastReport {
    at: Time,
    report: NoLeader,
}

#[derive(Debug, Default)]
pub struct LeaderMonitor {
    election_ms: u64,
    unix_origin_ms: u64,
    member_id: MemberId,
    /// For each peer, the Unix time at which it was last seen connected.
    connected_at_unix_ms: BTreeMap<MemberId, u64>,
    had_leader: bool,
    leaderless_since: Option<Time>,
    last_report: Option<LastReport>,
}

impl LeaderMonitor {
    pub fn new(member_id: MemberId, election_ms: u64, unix_origin_ms: u64) -> LeaderMonitor {
        LeaderMonitor { election_ms, unix_origin_ms, member_id, ..LeaderMonitor::default() }
    }

    pub fn set_unix_origin(&mut self, unix_origin_ms: u64) {
        self.unix_origin_ms = unix_origin_ms;
    }

    pub fn tick(
        &mut self,
        has_leader: bool,
        members: &Membership,
        connected: &Connected,
        now: Time,
    ) -> Option<LeaderNotice> {
        self.connected_at_unix_ms.retain(|id, _| !members.is_removed(*id));
        let active = members.iter().filter(|member| connected.is_active(member.id));
        self.connected_at_unix_ms.extend(active.map(|member| (member.id, self.unix_origin_ms + now.0)));

        if has_leader {
            self.had_leader = true;
            self.leaderless_since = None;
            return self.last_report.take().map(|_| LeaderNotice::Found);
        }

        let since = *self.leaderless_since.get_or_insert(now);
        let report = self.report(members, connected);
        let due_at = match &self.last_report {
            Some(last) if last.report == report => last.at + REPEAT_MS,
            Some(last) => last.at + self.election_ms,
            None if self.had_leader && report.answering() < report.needed() => since + self.election_ms,
            None => since + PATIENT_TIMEOUTS * self.election_ms,
        };
        if now < due_at {
            return None;
        }

        self.last_report = Some(LastReport { at: now, report: report.clone() });
        Some(LeaderNotice::Missing(report))
    }

    fn report(&self, members: &Membership, connected: &Connected) -> NoLeader {
        let silent =
            members.voters().filter(|voter| voter.id != self.member_id && !connected.is_active(voter.id));
        let silent = silent.map(|voter| SilentVoter {
            name: voter.name_or_id(),
            since_unix_ms: self.connected_at_unix_ms.get(&voter.id).copied(),
        });

        let mut silent: Vec<_> = silent.collect();
        silent.sort();
        NoLeader { voters: members.voters().count(), silent }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::member::Member;

    /// Three voters and a learner.
    fn members() -> Membership {
        Membership::initial((1..=4).map(|id| Member {
            id: MemberId(id),
            is_learner: id == 4,
            ..Member::default()
        }))
    }

    fn report_times(
        monitor: &mut LeaderMonitor,
        connected: &Connected,
        times_ms: std::ops::Range<u64>,
    ) -> Vec<u64> {
        times_ms
            .step_by(100)
            .filter(|now| monitor.tick(false, &members(), connected, Time(*now)).is_some())
            .collect()
    }

    #[test]
    fn a_lost_quorum_is_reported_soon_then_on_changes_and_once_a_minute() {
        let mut connected = Connected::default();
        let mut monitor = LeaderMonitor::new(MemberId(1), 1000, 7000);
        connected.active(MemberId(2), Time::ZERO);
        assert_eq!(monitor.tick(true, &members(), &connected, Time(50)), None);
        connected.inactive(MemberId(2));
        assert_eq!(report_times(&mut monitor, &connected, 100..61_200), [1100, 61_100]);
        let silent = [("2", Some(7050)), ("3", None)]
            .map(|(name, since_unix_ms)| SilentVoter { name: name.into(), since_unix_ms });
        assert_eq!(monitor.report(&members(), &connected), NoLeader { voters: 3, silent: silent.into() });
        connected.active(MemberId(3), Time::ZERO);
        assert_eq!(report_times(&mut monitor, &connected, 61_200..70_000), [62_100]);
        assert_eq!(
            [70_000, 70_100].map(|now| monitor.tick(true, &members(), &connected, Time(now))),
            [Some(LeaderNotice::Found), None]
        );
    }

    #[test]
    fn a_start_and_an_ordinary_election_get_more_time() {
        let mut connected = Connected::default();
        let mut monitor = LeaderMonitor::new(MemberId(1), 1000, 0);
        assert_eq!(report_times(&mut monitor, &connected, 0..9000), [5000]);
        connected.active(MemberId(2), Time::ZERO);
        monitor.tick(true, &members(), &connected, Time(9000));
        assert_eq!(report_times(&mut monitor, &connected, 10_000..20_000), [15_000]);
    }
}
