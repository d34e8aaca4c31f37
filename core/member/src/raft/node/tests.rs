//! Tests of single nodes and of nodes that exchange messages.

use super::*;
use bytes::Bytes;
use units::{Index, MemberId, Term};

fn single() -> Node {
    let config = NodeConfig { id: MemberId(1), election_ticks: 10, pre_vote: true, seed: 3 };
    let log =
        NodeLog { conf_state: raftpb::ConfState::simple(vec![MemberId(1)], vec![]), ..NodeLog::default() };
    Node::new(&config, log).unwrap()
}

/// Persists and applies at once, as a disk without delay would; returns what was committed.
fn drive(node: &mut Node) -> (Vec<raftpb::Entry>, Vec<ReadIndex>) {
    let mut committed = Vec::new();
    let mut reads = Vec::new();
    while let Some(output) = node.poll() {
        if let Some(job) = output.persist {
            node.persisted(job.number);
        }
        if let Some(last) = output.committed.last() {
            node.applied(last.raft_index());
        }
        committed.extend(output.committed);
        reads.extend(output.reads);
    }
    (committed, reads)
}

#[test]
fn a_single_node_elects_itself_and_commits_only_what_is_persisted() {
    let mut node = single();
    assert!(!node.propose(vec![Bytes::from_static(b"early")]));
    for _ in 0..20 {
        node.tick();
    }
    drive(&mut node);
    assert_eq!(node.status().role, Role::Leader);
    assert!(node.propose(vec![Bytes::from_static(b"a"), Bytes::from_static(b"b")]));
    let first = node.poll().unwrap();
    let job = first.persist.unwrap();
    assert_eq!((job.entries.len(), first.committed.len()), (2, 0));
    assert!(node.poll().is_none());
    node.persisted(job.number);
    let (committed, _) = drive(&mut node);
    let data: Vec<_> = committed.iter().map(|e| e.data().to_vec()).collect();
    assert_eq!(data, [b"a".to_vec(), b"b".to_vec()]);
}

/// Delivers messages between nodes 1, 2, … until all are quiet, persisting and applying at once.
fn exchange(nodes: &mut [Node]) {
    loop {
        let mut sent = Vec::new();
        for node in nodes.iter_mut() {
            while let Some(output) = node.poll() {
                if let Some(job) = output.persist {
                    node.persisted(job.number);
                }
                if let Some(last) = output.committed.last() {
                    node.applied(last.raft_index());
                }
                sent.extend(output.messages);
            }
        }
        if sent.is_empty() {
            return;
        }
        for message in sent {
            if let Some(node) = nodes.get_mut(message.to() as usize - 1) {
                node.step(&message).unwrap();
            }
        }
    }
}

/// The raft crate's random timeout must be replaced at startup, and when a candidate becomes a follower between polls.
#[test]
fn election_timeouts_come_from_the_seed() {
    let timeouts = || -> Vec<usize> {
        let config = NodeConfig { id: MemberId(1), election_ticks: 1000, pre_vote: true, seed: 7 };
        let conf_state = raftpb::ConfState::simple(vec![MemberId(1), MemberId(2)], vec![]);
        let mut node = Node::new(&config, NodeLog { conf_state, ..NodeLog::default() }).unwrap();
        let first = node.raw.raft.randomized_election_timeout();
        for _ in 0..first {
            node.tick();
        }
        let heartbeat = raftpb::Message {
            r#type: Some(raftpb::MessageType::MsgHeartbeat as i32),
            from: Some(2),
            to: Some(1),
            term: Some(1),
            ..Default::default()
        };
        assert_eq!(node.status().role, Role::PreCandidate);
        node.step(&heartbeat).unwrap();
        assert_eq!(node.status().role, Role::Follower);
        vec![first, node.raw.raft.randomized_election_timeout()]
    };
    assert_eq!(timeouts(), timeouts());
}

/// Neither a timeout nor a leadership transfer may start a campaign before the snapshot is applied. The campaign would
/// scan unapplied entries that the snapshot has replaced.
#[test]
fn a_snapshot_is_applied_before_the_next_campaign() {
    let config = NodeConfig { id: MemberId(1), election_ticks: 10, pre_vote: true, seed: 3 };
    let conf_state = raftpb::ConfState::simple(vec![MemberId(1), MemberId(2)], vec![]);
    let log = NodeLog { conf_state: conf_state.clone(), ..NodeLog::default() };
    let mut node = Node::new(&config, log).unwrap();
    let metadata = raftpb::SnapshotMetadata { conf_state: Some(conf_state), index: Some(10), term: Some(1) };
    let message = |kind: raftpb::MessageType, snapshot| raftpb::Message {
        r#type: Some(kind as i32),
        from: Some(2),
        to: Some(1),
        term: Some(1),
        snapshot,
        ..Default::default()
    };
    let snapshot = raftpb::Snapshot { data: None, metadata: Some(metadata) };
    node.step(&message(raftpb::MessageType::MsgSnap, Some(snapshot.into()))).unwrap();
    let job = node.poll().unwrap().persist.unwrap();
    for step in 0..2 {
        node.step(&message(raftpb::MessageType::MsgTimeoutNow, None)).unwrap();
        (0..40).for_each(|_| node.tick());
        assert_eq!(node.status().role, Role::Follower, "step {step}");
        node.persisted(job.number);
    }
    node.applied(Index(10));
    (0..40).for_each(|_| node.tick());
    assert_eq!(node.status().role, Role::PreCandidate);
}

/// A removed leader has no progress record in the raft crate. Finishing a disk write must not look that record up.
#[test]
fn a_leader_that_is_removed_may_still_persist() {
    let mut nodes = [1, 2].map(|id| {
        let config = NodeConfig { id: MemberId(id), election_ticks: 10, pre_vote: true, seed: id };
        let conf_state = raftpb::ConfState::simple(vec![MemberId(1), MemberId(2)], vec![]);
        Node::new(&config, NodeLog { conf_state, ..NodeLog::default() }).unwrap()
    });
    for _ in 0..20 {
        nodes[0].tick();
    }
    exchange(&mut nodes);
    assert_eq!(nodes[0].status().role, Role::Leader);
    assert!(nodes[0].propose(vec![Bytes::from_static(b"x")]));
    let job = nodes[0].poll().unwrap().persist.unwrap();
    nodes[0].apply_conf_change(&raftpb::ConfChange {
        r#type: Some(raftpb::ConfChangeType::ConfChangeRemoveNode as i32),
        node_id: Some(1),
        ..Default::default()
    });
    nodes[0].persisted(job.number);
    exchange(&mut nodes);
    assert!(!nodes[0].propose(vec![Bytes::from_static(b"y")]));
}

/// The leader must not keep streaming entries to a peer whose responses are lost.
#[test]
fn an_unresponsive_peer_is_only_probed() {
    let mut nodes = [1, 2, 3].map(|id| {
        let config = NodeConfig { id: MemberId(id), election_ticks: 10, pre_vote: true, seed: id };
        let conf_state = raftpb::ConfState::simple(vec![MemberId(1), MemberId(2), MemberId(3)], vec![]);
        Node::new(&config, NodeLog { conf_state, ..NodeLog::default() }).unwrap()
    });
    (0..20).for_each(|_| nodes[0].tick());
    exchange(&mut nodes);
    let states = |leader: &Node| leader.progress().iter().map(|peer| peer.state).collect::<Vec<_>>();
    assert_eq!(states(&nodes[0])[1..], ["StateReplicate"; 2]);
    for _ in 0..20 {
        nodes[0].tick();
        exchange(&mut nodes[..2]);
    }
    assert_eq!(states(&nodes[0])[1..], ["StateReplicate", "StateProbe"]);
    assert!(nodes[0].propose(vec![Bytes::from_static(b"x")]));
    nodes[0].tick();
    exchange(&mut nodes);
    assert_eq!(states(&nodes[0])[1..], ["StateReplicate"; 2]);
}

#[test]
fn a_read_index_comes_back_with_its_context() {
    let mut node = single();
    for _ in 0..20 {
        node.tick();
    }
    drive(&mut node);
    node.read_index(77);
    let (_, reads) = drive(&mut node);
    assert_eq!(reads, [ReadIndex { context: 77, index: node.status().commit }]);
}

#[test]
fn a_learner_with_a_longer_log_learns_the_commit_index_from_a_candidate() {
    let commit_after_request = |log_term| {
        let entry =
            |index| raftpb::Entry::new(raftpb::EntryType::EntryNormal, Term(2), Index(index), Bytes::new());
        let log = NodeLog {
            conf_state: raftpb::ConfState::simple(vec![MemberId(1)], vec![MemberId(2)]),
            hard_state: raftpb::HardState::new(Term(2), MemberId::NONE, Index(1)),
            entries: (1..=5).map(entry).collect(),
            ..NodeLog::default()
        };
        let mut node =
            Node::new(&NodeConfig { id: MemberId(2), election_ticks: 10, pre_vote: true, seed: 3 }, log)
                .unwrap();
        let request = raftpb::Message {
            r#type: Some(raftpb::MessageType::MsgPreVote as i32),
            from: Some(1),
            to: Some(2),
            term: Some(3),
            index: Some(4),
            log_term: Some(log_term),
            commit: Some(3),
            ..Default::default()
        };
        node.step(&request).unwrap();
        node.status().commit
    };
    assert_eq!(commit_after_request(2), Index(3));
    assert_eq!(commit_after_request(1), Index(1), "the logs differ");
}

/// Voters 1 to `voters`, of which 1 leads, and one learner after them.
fn cluster(voters: u64) -> Vec<Node> {
    let node = |id| {
        let config = NodeConfig { id, election_ticks: 10, pre_vote: true, seed: id.0 };
        let conf_state =
            raftpb::ConfState::simple((1..=voters).map(MemberId).collect(), vec![MemberId(voters + 1)]);
        Node::new(&config, NodeLog { conf_state, ..NodeLog::default() }).unwrap()
    };
    let mut nodes: Vec<Node> = (1..=voters + 1).map(MemberId).map(node).collect();
    nodes[0].campaign();
    exchange(&mut nodes);
    nodes
}

/// Persists the output of node `from`, delivers its messages for node `to`, and returns their types. Its other messages
/// are lost.
fn deliver(nodes: &mut [Node], from: usize, to: usize) -> Vec<raftpb::MessageType> {
    let mut types = Vec::new();
    while let Some(output) = nodes[from - 1].poll() {
        output.persist.into_iter().for_each(|job| nodes[from - 1].persisted(job.number));
        for message in output.messages.iter().filter(|message| message.to() == to as u64) {
            nodes[to - 1].step(message).unwrap();
            types.push(message.r#type());
        }
    }
    types
}

#[test]
fn a_read_needs_no_heartbeats_if_its_member_and_the_leader_are_a_majority() {
    use raftpb::MessageType::{MsgHeartbeat, MsgReadIndexResp};
    for (voters, reader, response) in [(3, 2, MsgReadIndexResp), (3, 4, MsgHeartbeat), (4, 2, MsgHeartbeat)] {
        let mut nodes = cluster(voters);
        nodes[reader - 1].read_index(7);
        deliver(&mut nodes, reader, 1);
        assert_eq!(deliver(&mut nodes, 1, reader), [response]);
        let confirmed = (response == MsgReadIndexResp).then_some(ReadIndex { context: 7, index: Index(1) });
        assert_eq!(drive(&mut nodes[reader - 1]).1, confirmed.as_slice());
    }
}

#[test]
fn a_read_index_tells_a_follower_of_a_commit_that_it_has_missed() {
    let mut nodes = cluster(3);
    assert!(nodes[0].propose(vec![Bytes::from_static(b"x")]));
    deliver(&mut nodes, 1, 2);
    deliver(&mut nodes, 2, 1);
    drive(&mut nodes[0]);
    assert_eq!((nodes[0].status().commit, nodes[1].status().commit), (Index(2), Index(1)));
    nodes[1].read_index(7);
    deliver(&mut nodes, 2, 1);
    deliver(&mut nodes, 1, 2);
    let (committed, reads) = drive(&mut nodes[1]);
    assert_eq!((committed.len(), reads), (1, vec![ReadIndex { context: 7, index: Index(2) }]));
}

#[test]
fn a_deposed_leader_cannot_confirm_a_read() {
    let mut nodes = cluster(3);
    nodes[0].transfer_leader(MemberId(3));
    for (from, to) in [(1, 3), (3, 2), (2, 3), (3, 2), (2, 3)] {
        deliver(&mut nodes, from, to);
    }
    assert_eq!((nodes[0].status().leader, nodes[1].status().leader), (MemberId(1), MemberId(3)));
    nodes[1].read_index(7);
    let request = nodes[1].poll().unwrap().messages.remove(0);
    nodes[0].step(&raftpb::Message { to: Some(1), ..request }).unwrap();
    assert_eq!(deliver(&mut nodes, 1, 2), [raftpb::MessageType::MsgReadIndexResp]);
    assert_eq!(drive(&mut nodes[1]).1, []);
}

#[test]
fn a_node_with_a_vote_floor_elects_only_a_log_that_reaches_it() {
    for ((term, index), role) in
        [((1, 1), Role::Leader), ((1, 2), Role::PreCandidate), ((2, 1), Role::PreCandidate)]
    {
        let mut nodes = cluster(3);
        nodes[1].set_vote_floor(EntryId { term: Term(term), index: Index(index) });
        // Node 1 is gone. Node 2 stops counting on it, and node 3 campaigns.
        nodes[1].set_abstaining(true);
        (0..20).for_each(|_| nodes[1].tick());
        nodes[1].set_abstaining(false);
        (0..20).for_each(|_| nodes[2].tick());
        for _ in 0..2 {
            deliver(&mut nodes, 3, 2);
            deliver(&mut nodes, 2, 3);
        }
        assert_eq!(nodes[2].status().role, role, "({term}, {index})");
        assert_eq!(nodes[1].is_barred(), role != Role::Leader);
    }
}

#[test]
fn an_entry_that_was_committed_in_the_same_turn_is_compared_too() {
    let append = |leader: u64, data: &'static str| raftpb::Message {
        r#type: Some(raftpb::MessageType::MsgApp as i32),
        from: Some(leader),
        to: Some(3),
        term: Some(leader + 1),
        index: Some(1),
        log_term: Some(1),
        commit: Some(2),
        entries: vec![raftpb::Entry::new(raftpb::EntryType::EntryNormal, Term(2), Index(2), data.into())],
        ..Default::default()
    };

    let mut node = cluster(3).swap_remove(2);
    node.step(&append(1, "one past")).unwrap();
    node.step(&append(2, "another past")).unwrap();
    assert_eq!(
        node.doubts.conflict.map(|conflict| (conflict.leader, conflict.index)),
        Some((MemberId(2), Index(2)))
    );
}

/// Node 3 has committed the entry at index 2. The others have forgotten it, and have written another in a new term.
#[test]
fn a_leader_that_contradicts_a_committed_entry_is_not_acknowledged() {
    let mut remembering = cluster(3);
    assert!(remembering[0].propose(vec![Bytes::from_static(b"x")]));
    exchange(&mut remembering);
    let mut nodes = cluster(3);
    nodes[0].transfer_leader(MemberId(2));
    exchange(&mut nodes[..2]);
    nodes[2] = remembering.swap_remove(2);
    let mut ticks = 0;
    while nodes[2].lasting_conflict().is_none() {
        nodes.iter_mut().for_each(Node::tick);
        exchange(&mut nodes);
        ticks += 1;
        assert!(ticks < 50, "no conflict");
    }
    assert!(ticks > 30, "a leader without a majority would not have stepped down yet");
    assert_eq!(
        nodes[2].lasting_conflict().map(|conflict| (conflict.leader, conflict.index)),
        Some((MemberId(2), Index(2)))
    );
    assert_eq!((nodes[1].status().role, nodes[1].progress()[2].matched), (Role::Leader, Index::ZERO));
}

#[test]
fn a_new_commit_index_is_not_acknowledged_but_a_lost_acknowledgement_is_repeated() {
    let mut nodes = cluster(3);
    assert!(nodes[0].propose(vec![Bytes::from_static(b"x")]));
    let output = nodes[0].poll().unwrap();
    nodes[0].persisted(output.persist.unwrap().number);
    output.messages.iter().for_each(|message| nodes[message.to() as usize - 1].step(message).unwrap());
    drive(&mut nodes[2]);
    deliver(&mut nodes, 2, 1);
    deliver(&mut nodes, 1, 3);
    assert_eq!(deliver(&mut nodes, 3, 1), []);
    assert_eq!((nodes[2].status().commit, nodes[0].progress()[2].matched), (Index(2), Index(1)));
    nodes[0].tick();
    exchange(&mut nodes);
    assert_eq!(nodes[0].progress()[2].matched, Index(2));
}

/// Node 2 of three, which has committed one entry of `term` with the data `own`.
fn with_committed_entry(term: u64) -> Node {
    let log = NodeLog {
        conf_state: raftpb::ConfState::simple(vec![MemberId(1), MemberId(2), MemberId(3)], vec![]),
        hard_state: raftpb::HardState::new(Term(term), MemberId::NONE, Index(1)),
        entries: vec![raftpb::Entry::new(raftpb::EntryType::EntryNormal, Term(term), Index(1), "own".into())],
        ..NodeLog::default()
    };
    let mut node =
        Node::new(&NodeConfig { id: MemberId(2), election_ticks: 10, pre_vote: true, seed: 3 }, log).unwrap();
    drive(&mut node);
    node
}

/// Delivers a message from node 1 in term 3. Returns true if the node then follows the sender.
fn follows_after(mut node: Node, kind: raftpb::MessageType, message: raftpb::Message) -> bool {
    node.step(&raftpb::Message {
        r#type: Some(kind as i32),
        from: Some(1),
        to: Some(2),
        term: Some(3),
        ..message
    })
    .unwrap();
    node.status().leader == MemberId(1)
}

#[test]
fn a_leader_with_other_data_in_a_committed_entry_is_ignored_unless_founders_wrote_it() {
    for (term, data, follows) in [(2, "own", true), (2, "other", false), (1, "other", true)] {
        let entries =
            vec![raftpb::Entry::new(raftpb::EntryType::EntryNormal, Term(term), Index(1), data.into())];
        let append = raftpb::Message { entries, ..Default::default() };
        assert_eq!(
            follows_after(with_committed_entry(term), raftpb::MessageType::MsgApp, append),
            follows,
            "{term} {data}"
        );
    }
}

#[test]
fn a_snapshot_with_another_term_for_the_last_committed_entry_is_ignored() {
    for (index, term, follows) in [(1, 2, true), (1, 3, false), (2, 3, true)] {
        let conf_state = Some(raftpb::ConfState::simple(vec![MemberId(1), MemberId(2), MemberId(3)], vec![]));
        let metadata = Some(raftpb::SnapshotMetadata { conf_state, index: Some(index), term: Some(term) });
        let snapshot = Some(raftpb::Snapshot { data: None, metadata }.into());
        let message = raftpb::Message { snapshot, ..Default::default() };
        assert_eq!(
            follows_after(with_committed_entry(2), raftpb::MessageType::MsgSnap, message),
            follows,
            "{index} {term}"
        );
    }
}

#[test]
fn only_a_fit_voter_campaigns_at_once_after_the_leaders_death() {
    let mut nodes = cluster(3);
    nodes[2].set_reluctance(Reluctance::Unfit);
    let roles = [1, 2, 3].map(|at| {
        nodes[at].peer_died(MemberId(1));
        nodes[at].status().role
    });
    assert_eq!(roles, [Role::PreCandidate, Role::Follower, Role::Follower]);
}

#[test]
fn a_proposal_and_a_followers_read_each_count_as_output() {
    let mut nodes = cluster(3);
    assert!(!nodes.iter().any(Node::has_output));
    assert!(nodes[0].propose(vec![Bytes::from_static(b"x")]));
    nodes[1].read_index(7);
    assert!(nodes[0].has_output() && nodes[1].has_output());
}

#[test]
fn a_leader_counts_as_heard_for_half_an_election_timeout() {
    let mut follower = cluster(3).swap_remove(1);
    (0..4).for_each(|_| follower.tick());
    assert!(follower.hears_leader());
    follower.tick();
    assert!(!follower.hears_leader());
}
