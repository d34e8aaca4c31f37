//! Tests of nodes with slow logs, and of the election after a leader's death.

use super::*;
use bytes::Bytes;
use units::{Index, MemberId, Term};

const TIMEOUT: u64 = 10;
const HANGS: u64 = u64::MAX / 2;

struct Host {
    node: Node,
    sync_ticks: u64,
    /// The last job of the sync in progress, and the tick at which the sync ends.
    syncing: Option<(u64, u64)>,
    queued: Option<u64>,
    applied: Index,
    is_down: bool,
    /// The size of all entries that were delivered here.
    received_bytes: usize,
}

impl Host {
    fn sync(&mut self, now: u64) {
        for _ in 0..2 {
            if self.syncing.is_none() {
                self.syncing = self.queued.take().map(|job| (job, now + self.sync_ticks));
            }
            if let Some((job, _)) = self.syncing.take_if(|(_, end)| *end <= now) {
                self.node.persisted(job);
            }
        }
    }

    fn run(&mut self, now: u64, sent: &mut Vec<raftpb::Message>) {
        self.sync(now);
        while let Some(output) = self.node.poll() {
            self.queued = output.persist.map(|job| job.number).or(self.queued);
            for entry in output.committed {
                assert_eq!(entry.raft_index(), self.applied + 1, "each entry is handed out once");
                self.applied += 1;
                self.node.applied(self.applied);
            }
            sent.extend(output.messages);
            self.sync(now);
        }
    }
}

struct Group {
    hosts: Vec<Host>,
    now: u64,
}

impl Group {
    /// Voters 1 to `voters`, of which 1 leads.
    fn new(voters: u64, seed: u64) -> Group {
        let host = |id| {
            let config = NodeConfig {
                id: MemberId(id),
                election_ticks: TIMEOUT as usize,
                pre_vote: true,
                seed: seed * 16 + id * 2,
            };
            let conf_state = raftpb::ConfState::simple((1..=voters).map(MemberId).collect(), vec![]);
            let node = Node::new(&config, NodeLog { conf_state, ..NodeLog::default() }).unwrap();
            Host {
                node,
                sync_ticks: 0,
                syncing: None,
                queued: None,
                applied: Index::ZERO,
                is_down: false,
                received_bytes: 0,
            }
        };
        let mut group = Group { hosts: (1..=voters).map(host).collect(), now: 0 };
        group.node(1).campaign();
        group.settle();
        group
    }

    fn host(&mut self, id: u64) -> &mut Host {
        &mut self.hosts[id as usize - 1]
    }

    fn node(&mut self, id: u64) -> &mut Node {
        &mut self.host(id).node
    }

    /// Delivers messages until all nodes are quiet. No time passes.
    fn settle(&mut self) {
        for _ in 0..1000 {
            let mut sent = Vec::new();
            self.hosts.iter_mut().filter(|host| !host.is_down).for_each(|host| host.run(self.now, &mut sent));
            if sent.is_empty() {
                return;
            }
            sent.retain(|message| !self.host(message.to()).is_down);
            for message in sent {
                self.host(message.to()).received_bytes += message.entry_bytes();
                self.node(message.to()).step(&message).unwrap();
            }
        }
        panic!("the nodes find no rest");
    }

    fn pass(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.now += 1;
            self.hosts.iter_mut().filter(|host| !host.is_down).for_each(|host| host.node.tick());
            self.settle();
        }
    }

    fn write(&mut self, id: u64) {
        assert!(self.node(id).propose(vec![Bytes::from_static(b"x")]));
        self.settle();
    }

    /// The ID and term of the running leader.
    fn leader(&self) -> Option<(u64, u64)> {
        let statuses = self.hosts.iter().filter(|host| !host.is_down).map(|host| host.node.status());
        statuses
            .filter(|status| status.role == Role::Leader)
            .map(|status| (status.leader.0, status.term.0))
            .next()
    }
}

#[test]
fn equally_slow_logs_are_not_outrun() {
    let mut group = Group::new(3, 0);
    group.hosts.iter_mut().for_each(|host| host.sync_ticks = 25);
    for _ in 0..100 {
        group.write(1);
        group.pass(3);
        assert!(group.hosts.iter().all(|host| host.node.outrun_ticks() == 0));
    }
    assert_eq!(group.leader(), Some((1, 1)));
    assert!(group.hosts.iter().all(|host| host.applied > Index(60)));
}

#[test]
fn syncs_longer_than_the_election_timeout_still_elect_a_leader() {
    for seed in 0..20 {
        let mut group = Group::new(3, seed);
        group.host(2).sync_ticks = 25;
        group.host(3).sync_ticks = 20;
        group.host(1).is_down = true;
        group.pass(20 * TIMEOUT);
        let leader = group.leader().expect("a leader");
        group.write(leader.0);
        group.pass(10 * TIMEOUT);
        assert_eq!((group.leader(), group.host(leader.0).applied), (Some(leader), Index(3)), "seed {seed}");
    }
}

#[test]
fn a_candidate_wins_only_when_its_own_vote_is_durable() {
    let mut group = Group::new(3, 0);
    group.host(2).sync_ticks = 3;
    group.node(1).transfer_leader(MemberId(2));
    group.settle();
    assert_eq!((group.node(3).status().vote, group.leader()), (MemberId(2), None));
    group.pass(3);
    assert_eq!(group.leader(), Some((2, 2)));
}

#[test]
fn committed_entries_do_not_wait_for_a_slow_log() {
    for slow in [1, 2] {
        let mut group = Group::new(3, 0);
        group.host(slow).sync_ticks = 7;
        group.write(1);
        group.pass(2);
        group.write(1);
        let host = group.host(slow);
        assert_eq!(
            (host.applied, host.node.applied_index(), host.node.persisted_index()),
            (Index(3), Index(1), Index(1))
        );
        host.node.compact(Index(3), &raftpb::Snapshot::default());
        assert!(host.node.entry(Index(2)).is_some(), "the window keeps what the log lacks");
        group.pass(14);
        assert_eq!(group.node(slow).applied_index(), Index(3));

        assert!(group.node(slow).outrun_ticks() > 0);
        group.host(slow).sync_ticks = 0;
        group.write(1);
        assert_eq!(group.node(slow).outrun_ticks(), 0);
    }
}

#[test]
fn a_member_that_stops_lets_its_log_catch_up() {
    let mut group = Group::new(3, 0);
    group.host(1).sync_ticks = 7;
    group.node(1).stop_applying_early();
    group.write(1);
    group.pass(6);
    assert_eq!((group.host(1).applied, group.host(2).applied), (Index(1), Index(2)));
}

#[test]
fn a_hung_log_is_no_copy_and_holds_back_a_membership_change() {
    let mut group = Group::new(3, 0);
    group.host(1).sync_ticks = HANGS;
    group.host(3).is_down = true;
    group.write(1);
    group.pass(5);
    assert_eq!((group.host(1).applied, group.node(1).outrun_ticks()), (Index(1), 0));
    group.host(3).is_down = false;
    assert!(group.node(1).propose_conf_change(&raftpb::ConfChange::default()));
    group.write(1);
    group.pass(5);
    assert_eq!((group.host(1).applied, group.host(2).applied), (Index(2), Index(4)));
}

#[test]
fn a_hung_log_holds_back_a_voter_that_needs_a_snapshot_unless_all_logs_hang() {
    for (other_ticks, expected) in [(0, true), (HANGS, false)] {
        let mut group = Group::new(3, 0);
        group.host(1).sync_ticks = HANGS;
        group.host(2).sync_ticks = other_ticks;
        group.host(3).is_down = true;
        group.write(1);
        group.pass(5);
        assert!(!group.node(1).holds_back_a_voter());
        group.node(1).raw.raft.mut_prs().get_mut(3).unwrap().become_snapshot(1);
        assert_eq!(group.node(1).holds_back_a_voter(), expected);
    }
}

#[test]
fn a_reluctant_or_lagging_voter_is_no_successor() {
    let mut group = Group::new(5, 0);
    group.node(2).set_reluctance(Reluctance::Unfit);
    group.host(3).sync_ticks = HANGS;
    group.write(1);
    group.pass(1);
    assert_eq!(group.node(1).successors(Reluctance::Avoids), [MemberId(4), MemberId(5)]);
    group.node(2).set_reluctance(Reluctance::None);
    group.pass(1);
    assert_eq!(group.node(1).successors(Reluctance::Avoids), [MemberId(2), MemberId(4), MemberId(5)]);
    group.node(2).set_reluctance(Reluctance::Avoids);
    group.pass(1);
    assert_eq!(group.node(1).successors(Reluctance::None), [MemberId(4), MemberId(5)]);
    assert_eq!(group.node(1).successors(Reluctance::Avoids), [MemberId(4), MemberId(5), MemberId(2)]);
}

#[test]
fn a_reluctant_voter_wins_only_if_no_other_can() {
    for (seed, has_longest_log) in (0..20).flat_map(|seed| [(seed, false), (seed, true)]) {
        let mut group = Group::new(3, seed);
        group.node(2).set_reluctance([Reluctance::Avoids, Reluctance::Unfit][seed as usize % 2]);
        group.host(3).is_down = has_longest_log;
        group.write(1);
        group.host(1).is_down = true;
        group.host(3).is_down = false;
        group.pass(5 * TIMEOUT);
        assert_eq!(group.leader(), Some((if has_longest_log { 2 } else { 3 }, 2)), "seed {seed}");
    }
}

#[test]
fn a_node_that_postpones_elections_neither_campaigns_nor_votes() {
    let mut group = Group::new(3, 0);
    group.host(1).is_down = true;
    group.pass(TIMEOUT - 1);
    group.node(2).peer_died(MemberId(1));
    group.settle();
    group.node(2).postpone_elections(true);
    group.pass(5 * TIMEOUT - 1);
    assert_eq!([2, 3].map(|id| group.node(id).status().term), [Term(1), Term(1)]);
    group.node(2).postpone_elections(false);
    group.pass(5 * TIMEOUT);
    assert!(group.leader().is_some_and(|(_, term)| term > 1));
}

#[test]
fn a_dead_leader_is_replaced_without_a_tick_or_a_split_vote() {
    for order in [[2, 3], [3, 2]] {
        for (lagging, at_once) in
            [None, Some(2), Some(3)].into_iter().flat_map(|id| [(id, false), (id, true)])
        {
            let mut group = Group::new(3, 0);
            lagging.into_iter().for_each(|id| group.host(id).is_down = true);
            group.write(1);
            (1..=3).for_each(|id| group.host(id).is_down = id == 1);
            group.node(order[0]).peer_died(MemberId(1));
            if !at_once {
                group.settle();
                assert_eq!(group.leader(), None, "one follower is no majority");
            }
            group.node(order[1]).peer_died(MemberId(1));
            group.settle();
            let successor = if lagging == Some(2) { 3 } else { 2 };
            assert_eq!(group.leader(), Some((successor, 2)), "{order:?} {lagging:?} {at_once}");
        }
    }
}

#[test]
fn a_minority_that_is_refused_does_not_depose_the_leader() {
    let mut group = Group::new(5, 0);
    [2, 3].into_iter().for_each(|id| group.node(id).peer_died(MemberId(1)));
    group.node(4).peer_died(MemberId(5));
    group.settle();
    group.pass(3 * TIMEOUT);
    assert!(
        group
            .hosts
            .iter()
            .all(|host| (host.node.status().leader, host.node.status().term) == (MemberId(1), Term(1)))
    );
}

#[test]
fn the_shorter_timeout_succeeds_a_dead_leader_unless_its_log_is_shorter() {
    let distant: [fn(&mut Node); 2] =
        [|node| node.set_election_timeout_ms(4000), |node| node.set_reluctance(Reluctance::Avoids)];
    for (make_distant, order) in distant.into_iter().flat_map(|make| [(make, [2, 3]), (make, [3, 2])]) {
        for near_lags in [false, true] {
            let mut group = Group::new(3, 0);
            (1..=3).for_each(|id| group.node(id).set_election_timeout_ms(1000));
            make_distant(group.node(2));
            group.host(3).is_down = near_lags;
            group.write(1);
            (1..=3).for_each(|id| group.host(id).is_down = id == 1);
            for id in order {
                group.node(id).peer_died(MemberId(1));
                group.settle();
            }
            assert_eq!(group.leader(), Some((if near_lags { 2 } else { 3 }, 2)), "{order:?}");
        }
    }
}

#[test]
fn a_repeated_probe_keeps_the_committed_entries_that_the_follower_compares() {
    const BYTES: usize = 40_000;
    let mut group = Group::new(3, 0);
    assert!(group.node(1).propose(vec![Bytes::from(vec![0; BYTES]); 6]));
    group.settle();
    group.host(3).is_down = true;
    group.write(1);
    group.node(1).forget_progress(MemberId(3));
    let rejection = raftpb::Message {
        r#type: Some(raftpb::MessageType::MsgAppResp as i32),
        from: Some(3),
        term: Some(1),
        index: Some(8),
        reject: Some(true),
        reject_hint: Some(7),
        commit: Some(7),
        ..Default::default()
    };
    group.node(1).step(&rejection).unwrap();
    // The first probe is lost.
    group.settle();
    group.host(3).is_down = false;
    group.host(3).received_bytes = 0;
    group.pass(2);
    assert_eq!((group.host(3).received_bytes / BYTES, group.host(3).applied), (4, Index(8)));
}

#[test]
fn a_follower_that_answers_a_probe_late_gets_its_entries_about_once() {
    const BYTES: usize = 3_000_000;
    let mut group = Group::new(3, 0);
    group.host(3).is_down = true;
    assert!(group.node(1).propose(vec![Bytes::from(vec![0; BYTES / 300]); 300]));
    group.pass(3 * TIMEOUT);
    group.host(3).is_down = false;
    group.host(3).sync_ticks = 8;
    group.pass(5 * TIMEOUT);
    assert_eq!(group.host(3).applied, Index(301));
    assert!(group.host(3).received_bytes < BYTES * 11 / 10, "{}", group.host(3).received_bytes);
}
