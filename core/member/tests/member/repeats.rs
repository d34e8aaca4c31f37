//! Proposals that a change of leader may have lost, on three consensus stages whose messages the tests control.

use member::{
    consensus::{Consensus, PROPOSALS_QUEUED_MAX},
    proposal::{Payload, encode},
    raft::{Node, NodeConfig, NodeLog},
    request_id::RequestIds,
};
use proto::{
    SharedWriter,
    raftpb::{self, Message, MessageType},
};
use state::{auth::Caller, command::request_id};
use units::{MemberId, Term, Time};

/// The leader at the start, the member whose clients write, and the next leader.
const OLD: MemberId = MemberId(1);
const WRITER: MemberId = MemberId(2);
const NEW: MemberId = MemberId(3);
const ALL: [MemberId; 3] = [OLD, WRITER, NEW];
const ELECTION_TICKS: usize = 10;

struct Cluster {
    stages: [Consensus; 3],
    /// The entries that each member has seen committed.
    logs: [Vec<raftpb::Entry>; 3],
    /// Messages for which this is true go to `delayed`.
    delays: fn(&Message) -> bool,
    delayed: Vec<Message>,
    dropped: Vec<u64>,
}

fn isolates_old(message: &Message) -> bool {
    message.receiver() == OLD || message.sender() == OLD
}

fn is_proposal(message: &Message) -> bool {
    message.r#type() == MessageType::MsgProp
}

impl Cluster {
    fn start() -> Cluster {
        Cluster::start_with(true)
    }

    fn start_with(pre_vote: bool) -> Cluster {
        let stages = ALL.map(|id| {
            let config = NodeConfig { id, election_ticks: ELECTION_TICKS, pre_vote, seed: id.0 };
            let log =
                NodeLog { conf_state: raftpb::ConfState::simple(ALL.into(), vec![]), ..NodeLog::default() };
            let mut stage = Consensus::new(Node::new(&config, log).unwrap(), RequestIds::new(id, 1));
            ALL.into_iter().for_each(|peer| stage.set_honors_tags(peer, true));
            stage
        });
        let mut cluster =
            Cluster { stages, logs: Default::default(), delays: |_| false, delayed: vec![], dropped: vec![] };
        cluster.stage(OLD).node_mut().campaign();
        cluster.run();
        assert!(cluster.stage(OLD).is_leader());
        cluster
    }

    fn stage(&mut self, id: MemberId) -> &mut Consensus {
        &mut self.stages[id.0 as usize - 1]
    }

    /// Gives each member enough turns for any exchange that needs no timer.
    fn run(&mut self) {
        for id in ALL.repeat(20) {
            let stage = self.stage(id);
            let turn = stage.turn(Time::ZERO);
            for job in &turn.persist {
                stage.persisted(job.number);
                if let Some(metadata) = job.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref())
                {
                    stage.node_mut().applied(metadata.raft_index());
                }
            }
            if let Some(last) = turn.committed.last() {
                stage.node_mut().applied(last.raft_index());
            }
            self.logs[id.0 as usize - 1].extend(turn.committed);
            self.dropped.extend(turn.dropped);
            turn.messages.into_iter().for_each(|message| self.send(message));
        }
    }

    fn send(&mut self, message: Message) {
        match (self.delays)(&message) {
            true => self.delayed.push(message),
            false => self.stage(message.receiver()).step(&message).unwrap(),
        }
    }

    fn queue(&mut self, member: MemberId, id: u64) {
        let data = encode(id, &Caller::default(), Payload::Put(&[0; 100]), &mut SharedWriter::default());
        assert!(self.stage(member).propose(id, data));
    }

    fn write(&mut self, member: MemberId, id: u64) {
        self.queue(member, id);
        self.run();
    }

    /// Makes `id` campaign as it does in a hand-over, in which voters disregard their current leader.
    fn elect(&mut self, id: MemberId) {
        let status = self.stage(id).status();
        let order = Message {
            r#type: Some(MessageType::MsgTimeoutNow as i32),
            from: Some(status.leader.0),
            to: Some(id.0),
            term: Some(status.term.0),
            ..Message::default()
        };
        self.stage(id).step(&order).unwrap();
        self.run();
        assert!(self.stage(id).is_leader());
    }

    /// Lets the leader reach all members, and only then delivers the delayed messages.
    fn heal(&mut self) {
        self.delays = |_| false;
        self.stages.iter_mut().filter(|stage| stage.is_leader()).for_each(Consensus::tick);
        self.run();
        std::mem::take(&mut self.delayed).into_iter().for_each(|message| self.send(message));
        self.run();
    }

    /// The request IDs that `member` has seen committed.
    fn writes(&self, member: MemberId) -> Vec<u64> {
        self.logs[member.0 as usize - 1].iter().filter_map(|entry| request_id(entry.data())).collect()
    }

    /// Replaces the leader, heals the network, and returns the committed request IDs.
    fn fail_over(&mut self) -> Vec<u64> {
        self.delays = isolates_old;
        self.elect(NEW);
        self.heal();
        assert!(self.dropped.is_empty());
        self.writes(NEW)
    }
}

#[test]
fn lost_writes_happen_once_and_in_order_although_their_first_copies_arrive_late() {
    for pre_vote in [true, false] {
        let mut cluster = Cluster::start_with(pre_vote);
        cluster.write(WRITER, 1);
        cluster.delays = isolates_old;
        [2, 3].into_iter().for_each(|id| cluster.write(WRITER, id));
        // The writer knows the new leader, but not yet the outcome of the old term.
        cluster.delays = |message| isolates_old(message) || message.r#type() == MessageType::MsgAppResp;
        cluster.elect(NEW);
        cluster.write(WRITER, 4);
        assert!(!cluster.stage(WRITER).has_queued(), "the main loop sleeps meanwhile");
        cluster.heal();
        assert_eq!(ALL.map(|id| cluster.writes(id)), [[1, 2, 3, 4]; 3]);
        assert_eq!(cluster.stage(WRITER).repeated_proposals(), 2);
    }
}

#[test]
fn a_write_that_the_next_leader_commits_is_not_repeated() {
    let mut cluster = Cluster::start();
    cluster.delays = |message| message.r#type() == MessageType::MsgAppResp;
    cluster.write(WRITER, 1);
    cluster.write(OLD, 2);
    assert!(cluster.writes(OLD).is_empty());
    assert_eq!(cluster.fail_over(), [1, 2]);
    assert_eq!(cluster.stages.each_ref().map(Consensus::repeated_proposals), [0; 3]);
}

#[test]
fn writes_that_only_the_deposed_leader_has_appended_are_repeated() {
    let mut cluster = Cluster::start();
    cluster.delays = |message| message.sender() == OLD;
    cluster.write(WRITER, 1);
    cluster.write(OLD, 2);
    let decision = encode(3, &Caller::default(), Payload::Put(&[]), &mut SharedWriter::default());
    assert!(cluster.stage(OLD).propose_as_leader(3, decision));
    cluster.run();
    assert_eq!(cluster.fail_over(), [1, 2], "a leader's decision ends with its term");
}

#[test]
fn a_leader_that_is_elected_again_refuses_proposals_for_its_earlier_term() {
    let mut cluster = Cluster::start();
    cluster.delays = |message| is_proposal(message) && message.term_tag() == Some(Term(1));
    cluster.write(WRITER, 1);
    cluster.elect(NEW);
    cluster.elect(OLD);
    cluster.heal();
    assert_eq!(cluster.writes(OLD), [1]);
}

#[test]
fn a_proposal_in_the_queue_of_a_deposed_leader_is_not_forwarded() {
    let mut cluster = Cluster::start();
    cluster.stage(OLD).hold(true);
    cluster.write(WRITER, 1);
    assert_eq!(cluster.stage(OLD).held_back(), 1);
    assert_eq!(cluster.fail_over(), [1]);
    cluster.stage(OLD).hold(false);
    cluster.run();
    assert_eq!(cluster.writes(NEW), [1]);
}

#[test]
fn a_write_is_repeated_in_each_term_that_loses_it() {
    let mut cluster = Cluster::start();
    cluster.delays = is_proposal;
    cluster.write(WRITER, 1);
    cluster.elect(NEW);
    cluster.elect(WRITER);
    cluster.heal();
    assert_eq!((cluster.writes(OLD), cluster.stage(WRITER).repeated_proposals()), (vec![1], 2));
}

#[test]
fn a_write_to_a_leader_that_ignores_tags_is_left_to_that_leader() {
    let mut cluster = Cluster::start();
    cluster.stage(WRITER).set_honors_tags(OLD, false);
    cluster.delays = isolates_old;
    cluster.write(WRITER, 1);
    assert_eq!(cluster.fail_over(), [1], "the old leader has forwarded it");
    assert_eq!(cluster.stage(WRITER).repeated_proposals(), 0);
}

#[test]
fn a_write_that_nobody_waits_for_is_never_appended_in_a_later_term() {
    let forget: fn(&mut Consensus) = |stage| stage.forget_proposals(|id| id == 1);
    let expire: fn(&mut Consensus) = |stage| stage.expire(5000);
    for end in [forget, expire] {
        let mut cluster = Cluster::start();
        cluster.delays = isolates_old;
        cluster.write(WRITER, 1);
        cluster.stage(WRITER).set_time(Time(5001));
        cluster.write(WRITER, 2);
        end(cluster.stage(WRITER));
        assert_eq!(cluster.fail_over(), [2]);
    }
}

#[test]
fn a_write_that_a_later_one_has_overtaken_is_not_repeated() {
    for is_tagged in [true, false] {
        let mut cluster = Cluster::start();
        cluster.delays = is_proposal;
        cluster.write(WRITER, 1);
        cluster.delays = |_| false;
        cluster.stage(WRITER).set_honors_tags(OLD, is_tagged);
        cluster.write(WRITER, 2);
        assert_eq!(cluster.fail_over(), [2]);
    }
}

#[test]
fn the_writes_of_other_members_do_not_settle_a_copy() {
    let mut cluster = Cluster::start();
    cluster.delays = is_proposal;
    cluster.write(WRITER, 5);
    [1, 9].into_iter().for_each(|id| cluster.write(OLD, id));
    assert_eq!(cluster.fail_over(), [1, 9, 5]);
}

#[test]
fn request_ids_that_wrap_around_repeat_nothing() {
    let mut cluster = Cluster::start();
    cluster.delays = |message| message.receiver() == WRITER;
    [9, 1].into_iter().for_each(|id| cluster.write(WRITER, id));
    assert_eq!(cluster.fail_over(), [9, 1]);
}

#[test]
fn a_write_that_a_snapshot_may_contain_is_not_repeated() {
    let mut cluster = Cluster::start();
    cluster.delays = |message| message.receiver() == WRITER;
    cluster.write(WRITER, 1);
    cluster.elect(NEW);
    let node = cluster.stage(NEW).node_mut();
    let index = node.last_index();
    let term = node.status().term;
    let conf_state = Some(raftpb::ConfState::simple(ALL.into(), vec![]));
    let metadata = Some(raftpb::SnapshotMetadata { conf_state, index: Some(index.0), term: Some(term.0) });
    node.compact(index, &raftpb::Snapshot { data: None, metadata });
    cluster.delayed.clear();
    cluster.heal();
    cluster.write(WRITER, 2);
    assert_eq!((cluster.writes(NEW), cluster.writes(WRITER)), (vec![1, 2], vec![2]));
}

#[test]
fn writes_and_changes_wait_during_a_hand_over() {
    let mut cluster = Cluster::start();
    cluster.delays = |message| message.r#type() == MessageType::MsgTimeoutNow;
    cluster.stage(OLD).node_mut().transfer_leader(NEW);
    cluster.stage(OLD).propose_conf_change(change());
    cluster.write(WRITER, 1);
    cluster.write(OLD, 2);
    assert!(cluster.writes(OLD).is_empty() && !cluster.stage(OLD).has_queued());
    cluster.heal();
    let mut writes = cluster.writes(NEW);
    writes.retain(|id| *id != change().id());
    writes.sort_unstable();
    assert_eq!((writes, changes(&cluster), cluster.stage(NEW).is_leader()), (vec![1, 2], 1, true));
    assert!(cluster.dropped.is_empty());
}

#[test]
fn writes_go_on_after_a_hand_over_that_fails() {
    let mut cluster = Cluster::start();
    cluster.delays = |message| message.r#type() == MessageType::MsgTimeoutNow;
    cluster.stage(OLD).node_mut().transfer_leader(NEW);
    cluster.write(WRITER, 1);
    cluster.write(OLD, 2);
    for _ in 0..ELECTION_TICKS {
        cluster.stage(OLD).tick();
        cluster.run();
    }
    assert_eq!((cluster.writes(OLD), cluster.stage(OLD).is_leader()), (vec![1, 2], true));
}

fn change() -> raftpb::ConfChange {
    let kind = raftpb::ConfChangeType::ConfChangeUpdateNode;
    raftpb::ConfChange { id: Some(77), r#type: Some(kind as i32), node_id: Some(WRITER.0), context: None }
}

fn changes(cluster: &Cluster) -> usize {
    let log = &cluster.logs[NEW.0 as usize - 1];
    log.iter().filter(|entry| entry.r#type() == raftpb::EntryType::EntryConfChange).count()
}

#[test]
fn a_change_of_the_membership_ends_with_its_term() {
    let mut cluster = Cluster::start();
    cluster.delays = isolates_old;
    cluster.stage(WRITER).propose_conf_change(change());
    cluster.run();
    cluster.fail_over();
    assert_eq!(changes(&cluster), 0);
    cluster.stage(WRITER).propose_conf_change(change());
    cluster.run();
    assert_eq!(changes(&cluster), 1);
}

#[test]
fn the_copies_are_bounded_in_bytes() {
    let mut cluster = Cluster::start();
    cluster.stage(WRITER).limit_bytes(250, 250);
    cluster.delays = isolates_old;
    (1..=5).for_each(|id| cluster.write(WRITER, id));
    assert_eq!(cluster.fail_over(), [4, 5]);
}

#[test]
fn the_copies_are_bounded_in_number() {
    let mut cluster = Cluster::start();
    let limit = PROPOSALS_QUEUED_MAX as u64;
    cluster.delays = isolates_old;
    cluster.write(WRITER, 1);
    (2..=limit + 1).for_each(|id| cluster.queue(WRITER, id));
    cluster.run();
    assert!(cluster.fail_over().into_iter().eq(2..=limit + 1));
}

/// The API answers an unproposed write with a status on which clients retry.
#[test]
fn a_write_that_waits_to_be_repeated_does_not_count_as_unproposed() {
    let mut cluster = Cluster::start();
    cluster.delays = isolates_old;
    cluster.write(WRITER, 1);
    cluster.stage(WRITER).hold(true);
    cluster.elect(NEW);
    cluster.queue(WRITER, 2);
    (0..2 * ELECTION_TICKS).for_each(|_| cluster.stage(WRITER).tick());
    assert_eq!(cluster.stage(WRITER).held_back(), 2);
    assert_eq!(cluster.stage(WRITER).unproposed().collect::<Vec<_>>(), [2]);
}
