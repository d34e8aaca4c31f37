//! Property test: a node with a slow disk survives any sequence of well-formed messages.

use super::{Node, NodeConfig, NodeLog, Persist};
use bytes::Bytes;
use proptest::{collection::vec, prelude::*};
use proto::{Message as _, raftpb};
use std::collections::{BTreeSet, VecDeque};
use units::{Index, MemberId, Term};

const LOCAL: u64 = 1;

/// A boundary value: small, huge, or near one of the node's own values.
#[derive(Clone, Copy, Debug)]
enum Number {
    Small(u64),
    NearLast(u64),
    NearCommit(u64),
    NearTerm(u64),
    Huge,
}

fn number() -> impl Strategy<Value = Number> {
    prop_oneof![
        2 => (0..4u64).prop_map(Number::Small),
        4 => (0..5u64).prop_map(Number::NearLast),
        4 => (0..5u64).prop_map(Number::NearCommit),
        4 => (0..4u64).prop_map(Number::NearTerm),
        1 => Just(Number::Huge),
    ]
}

#[derive(Clone, Debug)]
struct MessageSpec {
    kind: i32,
    from: u64,
    /// The message's `term`, `log_term`, `index`, `commit` and `reject_hint`, in that order.
    numbers: [Number; 5],
    /// For each entry: whether it is a configuration change, and its increments of index and term.
    entries: Vec<(bool, u64, u64)>,
    reject: bool,
    voters: Vec<u64>,
    learners: Vec<u64>,
}

#[derive(Clone, Debug)]
enum Act {
    Tick(u8),
    Receive(MessageSpec),
    Propose,
    Change(i32, u64),
    Read,
    /// The disk has finished its oldest job.
    Persist,
    /// Applies all committed entries and, if true, compacts the log.
    Apply(bool),
    Transfer(u64),
    Report(u64, bool),
}

fn spec() -> impl Strategy<Value = MessageSpec> {
    // Most generated entries are well-formed: they have the next index and the same term as the entry before.
    let entry = (
        prop::bool::weighted(0.2),
        prop_oneof![9 => Just(1), 1 => 0..3u64],
        prop_oneof![5 => Just(0), 1 => 0..2u64],
    );
    let ids = || vec(0..5u64, 0..4);
    let numbers = [number(), number(), number(), number(), number()];
    let kind = prop_oneof![6 => 2..19i32, 1 => -1..25i32];

    (kind, 0..5u64, numbers, vec(entry, 0..4), any::<bool>(), ids(), ids()).prop_map(
        |(kind, from, numbers, entries, reject, voters, learners)| MessageSpec {
            kind,
            from,
            numbers,
            entries,
            reject,
            voters,
            learners,
        },
    )
}

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        3 => (1..25u8).prop_map(Act::Tick),
        12 => spec().prop_map(Act::Receive),
        2 => Just(Act::Propose),
        1 => (0..4i32, 0..5u64).prop_map(|(kind, id)| Act::Change(kind, id)),
        1 => Just(Act::Read),
        6 => Just(Act::Persist),
        4 => any::<bool>().prop_map(Act::Apply),
        1 => (0..5u64).prop_map(Act::Transfer),
        1 => (0..5u64, any::<bool>()).prop_map(|(id, delivered)| Act::Report(id, delivered)),
    ]
}

/// A node with a slow disk.
struct Harness {
    node: Node,
    jobs: VecDeque<Persist>,
    /// Committed and not applied.
    committed: Vec<raftpb::Entry>,
    applied: Index,
    conf_state: raftpb::ConfState,
    removed: BTreeSet<u64>,
    /// The index of a received snapshot that is not installed yet.
    received: Option<u64>,
}

impl Harness {
    fn new(voters: Vec<u64>) -> Harness {
        let entry =
            |index| raftpb::Entry::new(raftpb::EntryType::EntryNormal, Term(1), Index(index), Bytes::new());
        let log = NodeLog {
            files: None,
            hard_state: raftpb::HardState::new(Term(1), MemberId::NONE, Index(2)),
            conf_state: raftpb::ConfState::simple(voters.into_iter().map(MemberId).collect(), vec![]),
            entries: (1..=3).map(entry).collect(),
            ..NodeLog::default()
        };
        let conf_state = log.conf_state.clone();

        let config = NodeConfig { id: MemberId(LOCAL), election_ticks: 10, pre_vote: true, seed: 3 };
        let node = Node::new(&config, log).unwrap();
        Harness {
            node,
            jobs: VecDeque::new(),
            committed: vec![],
            applied: Index::ZERO,
            conf_state,
            removed: BTreeSet::new(),
            received: None,
        }
    }

    fn resolve(&self, number: Number) -> u64 {
        let standing = self.node.status();
        match number {
            Number::Small(number) => number,
            Number::NearLast(above) => (self.node.last_index().0 + above).saturating_sub(2),
            Number::NearCommit(above) => (standing.commit.0 + above).saturating_sub(2),
            Number::NearTerm(above) => (standing.term.0 + above).saturating_sub(1),
            Number::Huge => u64::MAX,
        }
    }

    fn message(&self, spec: &MessageSpec) -> raftpb::Message {
        let [term, log_term, index, commit, hint] = spec.numbers.map(|number| self.resolve(number));
        let forwarded = [2, 15].contains(&spec.kind);

        let mut at = index;
        let mut in_term = log_term;
        let entries = spec.entries.iter().map(|(change, index_step, term_step)| {
            at = at.saturating_add(*index_step);
            in_term = in_term.saturating_add(*term_step);
            let data = raftpb::ConfChange { node_id: Some(at % 5), ..Default::default() }.encode_to_vec();
            raftpb::Entry::new(
                raftpb::EntryType::try_from(i32::from(*change)).unwrap(),
                Term(in_term),
                Index(at),
                data.into(),
            )
        });

        let metadata = raftpb::SnapshotMetadata {
            conf_state: Some(raftpb::ConfState::simple(
                spec.voters.iter().copied().map(MemberId).collect(),
                spec.learners.iter().copied().map(MemberId).collect(),
            )),
            index: Some(index),
            term: Some(log_term),
        };
        raftpb::Message {
            r#type: Some(spec.kind),
            to: Some(LOCAL),
            from: Some(spec.from),
            term: Some(if forwarded && hint != 0 { 0 } else { term }),
            log_term: Some(log_term),
            index: Some(index),
            entries: entries.collect(),
            commit: Some(commit),
            snapshot: Some(raftpb::Snapshot { data: None, metadata: Some(metadata) }.into()),
            reject: Some(spec.reject),
            reject_hint: Some(hint),
            context: Some(Bytes::from(hint.to_be_bytes().to_vec())),
            ..Default::default()
        }
    }

    fn act(&mut self, act: &Act) {
        match act {
            Act::Tick(times) => (0..*times).for_each(|_| self.node.tick()),
            Act::Receive(spec) => {
                let message = self.message(spec);
                // A refusal is acceptable. Only a panic fails the test.
                let _ = self.node.step(&message);
            }
            Act::Propose => drop(self.node.propose(vec![Bytes::from_static(b"x")])),
            Act::Change(kind, id) => {
                let change =
                    raftpb::ConfChange { r#type: Some(*kind), node_id: Some(*id), ..Default::default() };
                self.node.propose_conf_change(&change);
            }
            Act::Read => self.node.read_index(self.node.last_index().0 + 1),
            Act::Persist => self.persist(),
            Act::Apply(forget) => self.apply(*forget),
            Act::Transfer(to) => self.node.transfer_leader(MemberId(*to)),
            Act::Report(id, delivered) => {
                self.node.report_unreachable(MemberId(*id));
                self.node.report_snapshot(MemberId(*id), *delivered);
            }
        }
    }

    fn settle(&mut self) {
        while let Some(output) = self.node.poll() {
            if let Some(job) = output.persist {
                if let Some(snapshot) = &job.snapshot {
                    self.committed.clear();
                    self.received = snapshot.metadata.as_ref().map(raftpb::SnapshotMetadata::index);
                }
                self.jobs.push_back(job);
            }
            self.committed.extend(output.committed);
        }
    }

    fn persist(&mut self) {
        if let Some(job) = self.jobs.pop_front() {
            self.node.persisted(job.number);
        }
    }

    /// Mimics the state machine: an invalid change gets node ID 0, and a removed member cannot rejoin.
    fn valid(&mut self, mut change: raftpb::ConfChange) -> raftpb::ConfChange {
        let id = change.node_id();
        let is_member = self.conf_state.voters.contains(&id) || self.conf_state.learners.contains(&id);
        let removes = change.r#type() == raftpb::ConfChangeType::ConfChangeRemoveNode;
        if removes != is_member || self.removed.contains(&id) {
            change.node_id = Some(0);
        } else if removes {
            self.removed.insert(id);
        }
        change
    }

    fn apply(&mut self, forget: bool) {
        if let Some(index) = self.received {
            if self.jobs.iter().any(|job| job.snapshot.is_some()) {
                return;
            }
            self.received = None;
            self.applied = Index(index);
            self.node.applied(Index(index));
        }

        for entry in std::mem::take(&mut self.committed) {
            assert!(entry.raft_index() > self.applied, "applied twice");
            self.applied = entry.raft_index();
            if entry.r#type() == raftpb::EntryType::EntryConfChange {
                let data = entry.data.clone().unwrap_or_default();
                let change = self.valid(raftpb::ConfChange::decode(data).unwrap());
                self.conf_state = self.node.apply_conf_change(&change);
            }
        }
        self.node.applied(self.applied);

        if forget && self.applied > Index::ZERO && self.received.is_none() {
            let term = self.node.term_of(self.applied);
            let metadata = raftpb::SnapshotMetadata {
                conf_state: Some(self.conf_state.clone()),
                index: Some(self.applied.0),
                term: term.map(|term| term.0),
            };
            self.node.compact(self.applied, &raftpb::Snapshot { data: None, metadata: Some(metadata) });
        }
    }
}

proptest! {
    #![proptest_config(sample::cases(200, 2000))]
    #[test]
    fn no_message_brings_a_node_down(alone in prop::bool::weighted(0.2), acts in vec(act(), 1..60)) {
        let mut harness = Harness::new(if alone { vec![1] } else { vec![1, 2, 3] });
        for act in &acts {
            harness.act(act);
            // Do not poll the node after a message, so that several messages can arrive between two polls.
            if !matches!(act, Act::Receive(_)) {
                harness.settle();
            }
        }
        harness.settle();
    }
}
