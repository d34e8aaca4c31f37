//! The consensus stage on one node.

use super::{
    proposals::{FORWARD_BYTES_MAX, one_message},
    *,
};
use crate::raft::{NodeConfig, NodeLog};
use units::{Index, MemberId, Term, Time};

fn stage() -> Consensus {
    let config = NodeConfig { id: MemberId(1), election_ticks: 10, pre_vote: true, seed: 5 };
    let log =
        NodeLog { conf_state: raftpb::ConfState::simple(vec![MemberId(1)], vec![]), ..NodeLog::default() };
    Consensus::new(Node::new(&config, log).unwrap(), RequestIds::new(MemberId(1), 1))
}

/// Runs turns until there is no output, persisting immediately.
fn settle(stage: &mut Consensus) -> Turn {
    let mut all = Turn::default();
    loop {
        let turn = stage.turn(Time::ZERO);
        let quiet = turn.persist.is_empty() && turn.committed.is_empty() && turn.rounds.is_empty();
        for job in &turn.persist {
            stage.persisted(job.number);
        }
        if let Some(last) = turn.committed.last() {
            stage.node_mut().applied(last.raft_index());
        }
        all.committed.extend(turn.committed);
        all.rounds.extend(turn.rounds);
        all.dropped.extend(turn.dropped);
        if quiet {
            return all;
        }
    }
}

#[test]
fn proposals_and_reads_wait_for_a_leader() {
    let mut stage = stage();
    assert!(stage.propose(9, Bytes::from_static(b"x")));
    stage.read(4);
    let before = settle(&mut stage);
    assert!(before.committed.is_empty() && before.rounds.is_empty() && before.dropped.is_empty());
    for _ in 0..20 {
        stage.tick();
    }
    let after = settle(&mut stage);
    assert_eq!(after.committed.last().unwrap().data(), b"x");
    assert_eq!(after.rounds.len(), 1);
    assert_eq!(after.rounds[0].tokens, [4]);
}

#[test]
fn a_decision_of_an_earlier_term_is_dropped() {
    let mut stage = stage();
    assert!(stage.propose_as_leader(8, Bytes::from_static(b"early")));
    (0..20).for_each(|_| stage.tick());
    assert!(stage.propose_as_leader(9, Bytes::from_static(b"x")));
    let turn = settle(&mut stage);
    let data: Vec<&[u8]> = turn.committed.iter().map(|entry| entry.data()).collect();
    assert_eq!((data, turn.dropped), (vec![&b""[..], b"x"], vec![8]));
}

#[test]
fn reads_that_arrive_together_share_a_round() {
    let mut stage = stage();
    for _ in 0..20 {
        stage.tick();
    }
    settle(&mut stage);
    for token in 1..=3 {
        stage.read(token);
    }
    let turn = settle(&mut stage);
    assert_eq!(turn.rounds, [ReadRound { index: stage.status().commit, tokens: vec![1, 2, 3] }]);
}

#[test]
fn changes_that_wait_are_bounded() {
    let mut stage = stage();
    let change = |id: usize| raftpb::ConfChange { id: Some(id as u64), ..Default::default() };
    assert!((0..CHANGES_QUEUED_MAX).all(|id| stage.propose_conf_change(change(id))));
    assert!(!stage.propose_conf_change(change(1000)));
    stage.forget_proposals(|id| id == 7);
    assert!(stage.propose_conf_change(change(1000)));
}

fn leading() -> Consensus {
    let mut stage = stage();
    (0..20).for_each(|_| stage.tick());
    settle(&mut stage);
    assert!(stage.is_leader());
    stage
}

#[test]
fn what_waits_and_what_is_not_committed_is_bounded_in_bytes() {
    let mut stage = leading();
    stage.limit_bytes(100, 100);
    let half = || Bytes::from(vec![b'x'; 50]);
    assert!(stage.propose(1, Bytes::from(vec![b'x'; 500])), "one of any size has room");
    assert!(!stage.propose(2, half()));
    stage.forget_proposals(|id| id == 1);
    assert!(stage.propose(3, half()) && stage.propose(4, half()) && !stage.propose(5, half()));

    let jobs = stage.turn(Time::ZERO).persist;
    assert_eq!(jobs.iter().map(|job| job.entries.len()).sum::<usize>(), 2);
    // Proposals 3 and 4 are not persisted yet, so they stay uncommitted and use up the byte limit.
    assert!(stage.propose(6, half()) && !stage.has_queued());
    assert!(stage.turn(Time::ZERO).persist.is_empty());
    assert_eq!(stage.unproposed().count(), 0, "there is a leader");
    jobs.iter().for_each(|job| stage.persisted(job.number));
    assert_eq!(settle(&mut stage).committed.len(), 3);
}

#[test]
fn a_follower_takes_no_more_than_it_can_apply() {
    let config = NodeConfig { id: MemberId(1), election_ticks: 10, pre_vote: true, seed: 5 };
    let log = NodeLog {
        conf_state: raftpb::ConfState::simple(vec![MemberId(1), MemberId(2)], vec![]),
        ..NodeLog::default()
    };
    let mut stage = Consensus::new(Node::new(&config, log).unwrap(), RequestIds::new(MemberId(1), 1));
    stage.limit_bytes(100, 100);
    let from_leader = |kind: raftpb::MessageType, commit: u64| raftpb::Message {
        r#type: Some(kind as i32),
        from: Some(2),
        to: Some(1),
        term: Some(1),
        commit: Some(commit),
        ..Default::default()
    };
    let mut take = |index: u64, commit: u64| {
        let data = Bytes::from(vec![b'x'; 60]);
        let append = raftpb::Message {
            index: Some(index - 1),
            log_term: Some(u64::from(index > 1)),
            entries: vec![raftpb::Entry::new(raftpb::EntryType::EntryNormal, Term(1), Index(index), data)],
            ..from_leader(raftpb::MessageType::MsgApp, commit)
        };
        stage.step(&from_leader(raftpb::MessageType::MsgHeartbeat, commit)).unwrap();
        settle(&mut stage);
        stage.step(&append).unwrap();
        settle(&mut stage);
        stage.node().last_index()
    };
    assert_eq!([take(1, 0), take(2, 0), take(3, 0)], [Index(1), Index(2), Index(2)]);
    assert_eq!(take(3, 2), Index(3), "what it had is applied");
    assert_eq!([take(4, 2), take(5, 2)], [Index(4), Index(4)]);

    let entry = |index| {
        raftpb::Entry::new(raftpb::EntryType::EntryNormal, Term(1), Index(index), vec![b'x'; 60].into())
    };
    let resent = raftpb::Message {
        index: Some(2),
        log_term: Some(1),
        entries: (3..=5).map(entry).collect(),
        ..from_leader(raftpb::MessageType::MsgApp, 2)
    };
    stage.step(&resent).unwrap();
    let acknowledged = stage.turn(Time::ZERO).messages.last().map(|response| response.index());
    assert_eq!(acknowledged, Some(4), "entries that it already has are acknowledged again");

    let first_of_new_term = raftpb::Message {
        term: Some(2),
        index: Some(4),
        log_term: Some(1),
        entries: vec![raftpb::Entry::new(raftpb::EntryType::EntryNormal, Term(2), Index(5), Bytes::new())],
        ..from_leader(raftpb::MessageType::MsgApp, 2)
    };
    stage.step(&first_of_new_term).unwrap();
    assert_eq!(stage.node().last_index(), Index(5), "nothing is committed without this entry");
}

/// Forwarded proposals wait just like local ones.
#[test]
fn a_state_machine_that_is_behind_holds_all_proposals() {
    let mut stage = leading();
    stage.hold(true);
    let entry = raftpb::Entry::new(
        raftpb::EntryType::EntryNormal,
        Term::ZERO,
        Index::ZERO,
        Bytes::from_static(b"theirs"),
    );
    let message = raftpb::Message {
        r#type: Some(raftpb::MessageType::MsgProp as i32),
        from: Some(2),
        to: Some(1),
        entries: vec![entry],
        ..Default::default()
    };
    stage.step(&message).unwrap();
    assert!(stage.propose(1, Bytes::from_static(b"own")));
    stage.read(4);
    let held = settle(&mut stage);
    assert!(held.committed.is_empty() && !stage.has_queued());
    assert_eq!((held.rounds.len(), stage.held_back()), (1, 2));
    stage.hold(false);
    assert!(stage.has_queued());
    let committed = settle(&mut stage).committed;
    assert_eq!(committed.iter().map(|entry| entry.data()).collect::<Vec<_>>(), [&b"theirs"[..], b"own"]);
}

#[test]
fn a_loop_with_work_does_not_sleep() {
    let mut stage = stage();
    settle(&mut stage);
    assert!(!stage.has_queued());
    stage.propose(1, Bytes::from_static(b"a"));
    assert!(!stage.has_queued(), "there is nobody to propose it to");
    stage.forget_proposals(|_| true);
    (0..20).for_each(|_| stage.tick());
    settle(&mut stage);
    assert!(!stage.has_queued());
    stage.propose(1, Bytes::from_static(b"a"));
    assert!(stage.has_queued());
    settle(&mut stage);
    stage.propose_conf_change(raftpb::ConfChange::default());
    assert!(stage.has_queued());
    settle(&mut stage);
    stage.read(1);
    assert!(stage.has_queued());
    settle(&mut stage);
    assert!(!stage.has_queued());
}

#[test]
fn forgotten_reads_are_not_asked_for() {
    let mut stage = stage();
    (0..20).for_each(|_| stage.tick());
    // Before its first entry is committed a leader answers no reads.
    let jobs = stage.turn(Time::ZERO).persist;
    [1, 2].into_iter().for_each(|token| stage.read(token));
    assert!(stage.turn(Time::ZERO).rounds.is_empty());
    stage.read(3);
    stage.forget_reads(|token| token != 2);
    jobs.iter().for_each(|job| stage.persisted(job.number));
    let rounds = settle(&mut stage).rounds;
    assert_eq!(rounds.iter().map(|round| &round.tokens[..]).collect::<Vec<_>>(), [[2]]);

    stage.read(4);
    stage.forget_reads(|_| true);
    assert!(settle(&mut stage).rounds.is_empty());
}

#[test]
fn forwarded_proposals_leave_in_messages_of_a_size() {
    let proposal = |size: &usize| Proposal { data: vec![0; *size].into(), ..Proposal::default() };
    let proposals = |sizes: &[usize]| sizes.iter().map(proposal).collect::<Vec<_>>();
    let half = FORWARD_BYTES_MAX / 2;
    assert_eq!(one_message(&proposals(&[half, half, 1])), 2);
    assert_eq!(one_message(&proposals(&[half, half + 1, 1])), 1);
    assert_eq!(one_message(&proposals(&[3 * half, 1])), 1);
}

#[test]
fn forgotten_calls_are_not_proposed() {
    let mut stage = stage();
    stage.propose(1, Bytes::from_static(b"a"));
    stage.propose(2, Bytes::from_static(b"b"));
    stage.forget_proposals(|id| id == 1);
    for _ in 0..20 {
        stage.tick();
    }
    let data: Vec<_> =
        settle(&mut stage).committed.iter().map(|e| e.data().to_vec()).filter(|d| !d.is_empty()).collect();
    assert_eq!(data, [b"b".to_vec()]);
}

#[test]
fn a_sole_voter_sends_nothing_to_its_learner_until_its_term_is_durable() {
    let config = NodeConfig { id: MemberId(1), election_ticks: 10, pre_vote: true, seed: 5 };
    let log = NodeLog {
        conf_state: raftpb::ConfState::simple(vec![MemberId(1)], vec![MemberId(2)]),
        ..NodeLog::default()
    };
    let mut stage = Consensus::new(Node::new(&config, log).unwrap(), RequestIds::new(MemberId(1), 1));
    (0..20).for_each(|_| stage.tick());
    let elected = stage.turn(Time::ZERO);
    stage.tick();
    assert!(stage.is_leader() && elected.messages.is_empty() && stage.turn(Time::ZERO).messages.is_empty());
    elected.persist.iter().for_each(|job| stage.persisted(job.number));
    assert!(stage.turn(Time::ZERO).messages.iter().any(|message| message.to() == 2));
}

#[test]
fn an_expired_forwarded_proposal_frees_its_bytes() {
    let own = |bytes| Proposal { data: vec![0; bytes].into(), ..Proposal::default() };
    let entry =
        raftpb::Entry::new(raftpb::EntryType::EntryNormal, Term::ZERO, Index::ZERO, vec![0; 50].into());
    let mut queue = queue::Queue::default();
    queue.push_forwarded(&raftpb::Message { entries: vec![entry], ..Default::default() }, Time(5), 100);
    assert!(queue.push(own(10), 100) && !queue.push(own(90), 100));
    queue.expire_forwarded(Time(6));
    assert!(queue.push(own(90), 100) && !queue.push(own(1), 100));
}
