//! Translates between etcd's raft messages and those of the `raft` crate. Functions named `*_in` convert to the crate's
//! types, and `*_out` to etcd's.
//!
//! Configuration changes have different type numbers: add-learner is 3 in etcd and 2 in the crate. The crate parses
//! every proposed change on the leader, so etcd's bytes cannot simply pass through. Inside the crate, the entry's
//! `data` therefore holds a translated change, and its `context` holds etcd's bytes. [`entry_out`] restores etcd's
//! bytes. The crate has no update-node change, so an update is translated to "add node 0", which does nothing.

use proto::{Message as _, raftpb};
use protobuf::Message as _;
use raft::eraftpb;
use units::{Index, MemberId, Term};

/// The highest message type that may come from the network (MsgPreVoteResp).
const NETWORK_TYPE_MAX: i32 = 18;

/// Message types that are local to a node and must not come from the network: MsgHup, MsgBeat, MsgUnreachable,
/// MsgSnapStatus and MsgCheckQuorum.
const LOCAL_TYPES: [i32; 5] = [0, 1, 10, 11, 12];

/// Node ID that makes a configuration change a no-op for the crate.
const NO_NODE: u64 = 0;

/// Why a message from the network is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("message type {0} does not come from the network")]
    Type(i32),
    #[error("configuration change cannot be decoded")]
    ConfChange,
    #[error("entry type {0} is not supported")]
    EntryType(i32),
    /// A message that a correct member never sends.
    #[error("unsound message of type {kind} from member {from:x}: {reason}")]
    Unsound { kind: i32, from: MemberId, reason: &'static str },
    /// A forwarded entry that no member could apply.
    #[error("proposal of member {from:x} cannot be applied: {reason}")]
    Proposal { from: MemberId, reason: state::Inadmissible },
}

/// Converts a configuration change to its equivalent in the raft crate.
pub fn conf_change_in(change: &raftpb::ConfChange) -> eraftpb::ConfChange {
    use raftpb::ConfChangeType as T;
    let (kind, node) = match change.r#type() {
        T::ConfChangeAddNode => (eraftpb::ConfChangeType::AddNode, change.node_id()),
        T::ConfChangeRemoveNode => (eraftpb::ConfChangeType::RemoveNode, change.node_id()),
        T::ConfChangeUpdateNode => (eraftpb::ConfChangeType::AddNode, NO_NODE),
        T::ConfChangeAddLearnerNode => (eraftpb::ConfChangeType::AddLearnerNode, change.node_id()),
    };

    let mut out = eraftpb::ConfChange::default();
    out.set_change_type(kind);
    out.node_id = node;
    out
}

/// Converts an entry to the raft crate's type.
pub fn entry_in(entry: &raftpb::Entry) -> Result<eraftpb::Entry, Refused> {
    let mut out = eraftpb::Entry { term: entry.term(), index: entry.index(), ..Default::default() };
    let data = entry.data.clone().unwrap_or_default();
    // Match the raw number, because prost's accessor reads an unknown type as a normal entry.
    match entry.r#type.unwrap_or(0) {
        0 => out.data = data,
        1 => {
            out.set_entry_type(eraftpb::EntryType::EntryConfChange);
            let change = raftpb::ConfChange::decode(data.clone()).map_err(|_| Refused::ConfChange)?;
            out.data = conf_change_in(&change).write_to_bytes().map_err(|_| Refused::ConfChange)?.into();
            out.context = data;
        }
        other => return Err(Refused::EntryType(other)),
    }
    Ok(out)
}

/// Converts an entry to etcd's type. The raft crate replaces a refused configuration change with an empty normal entry,
/// so such a change comes out as a normal entry.
pub fn entry_out(entry: eraftpb::Entry) -> raftpb::Entry {
    let (kind, data) = match entry.get_entry_type() {
        eraftpb::EntryType::EntryConfChange => (raftpb::EntryType::EntryConfChange, entry.context),
        _ => (raftpb::EntryType::EntryNormal, entry.data),
    };
    raftpb::Entry::new(kind, Term(entry.term), Index(entry.index), data)
}

/// Clones an entry without protobuf's cached size and unknown fields, which cost more to clone than the rest.
pub fn clone_entry(entry: &eraftpb::Entry) -> eraftpb::Entry {
    let eraftpb::Entry { entry_type, term, index, .. } = *entry;
    let data = entry.data.clone();
    let context = entry.context.clone();
    eraftpb::Entry { entry_type, term, index, data, context, ..Default::default() }
}

pub fn message_in(message: &raftpb::Message) -> Result<eraftpb::Message, Refused> {
    let kind = message.r#type.unwrap_or(0);
    if kind > NETWORK_TYPE_MAX || LOCAL_TYPES.contains(&kind) {
        return Err(Refused::Type(kind));
    }

    let mut out = eraftpb::Message {
        msg_type: protobuf::ProtobufEnum::from_i32(kind).ok_or(Refused::Type(kind))?,
        to: message.to(),
        from: message.from(),
        term: message.term(),
        log_term: message.log_term(),
        index: message.index(),
        commit: message.commit(),
        reject: message.reject(),
        reject_hint: message.reject_hint(),
        context: message.context.clone().unwrap_or_default(),
        ..Default::default()
    };

    let mut entries = Vec::with_capacity(message.entries.len());
    for entry in &message.entries {
        entries.push(entry_in(entry)?);
    }
    out.entries = entries.into();

    if kind == raftpb::MessageType::MsgSnap as i32
        && let Some(snapshot) = &message.snapshot
    {
        out.set_snapshot(snapshot_in(snapshot));
    }
    Ok(out)
}

pub fn message_out(message: eraftpb::Message) -> raftpb::Message {
    let snapshot = message.snapshot.as_ref().map(|snapshot| Box::new(snapshot_out(snapshot)));
    raftpb::Message {
        r#type: Some(protobuf::ProtobufEnum::value(&message.msg_type)),
        to: Some(message.to),
        from: Some(message.from),
        term: Some(message.term),
        log_term: Some(message.log_term),
        index: Some(message.index),
        entries: message.entries.into_iter().map(entry_out).collect(),
        commit: Some(message.commit),
        snapshot,
        reject: Some(message.reject),
        reject_hint: Some(message.reject_hint),
        context: (!message.context.is_empty()).then_some(message.context),
        vote: None,
        responses: Vec::new(),
    }
}

pub fn snapshot_in(snapshot: &raftpb::Snapshot) -> eraftpb::Snapshot {
    let data = snapshot.data.clone().unwrap_or_default();
    let mut out = eraftpb::Snapshot { data, ..Default::default() };
    if let Some(metadata) = &snapshot.metadata {
        let to = out.mut_metadata();
        to.index = metadata.index();
        to.term = metadata.term();
        if let Some(state) = &metadata.conf_state {
            to.set_conf_state(conf_state_in(state));
        }
    }
    out
}

pub fn snapshot_out(snapshot: &eraftpb::Snapshot) -> raftpb::Snapshot {
    let metadata = snapshot.get_metadata();
    raftpb::Snapshot {
        data: Some(snapshot.data.clone()),
        metadata: Some(raftpb::SnapshotMetadata {
            conf_state: Some(conf_state_out(metadata.get_conf_state())),
            index: Some(metadata.index),
            term: Some(metadata.term),
        }),
    }
}

pub fn conf_state_in(state: &raftpb::ConfState) -> eraftpb::ConfState {
    let mut out = eraftpb::ConfState::default();
    out.set_voters(state.voters.clone());
    out.set_learners(state.learners.clone());
    out
}

pub fn conf_state_out(state: &eraftpb::ConfState) -> raftpb::ConfState {
    let ids = |numbers: &[u64]| numbers.iter().copied().map(MemberId).collect();
    raftpb::ConfState::simple(ids(state.get_voters()), ids(state.get_learners()))
}

pub fn hard_state_in(state: &raftpb::HardState) -> eraftpb::HardState {
    eraftpb::HardState {
        term: state.term(),
        vote: state.vote(),
        commit: state.commit(),
        ..Default::default()
    }
}

pub fn hard_state_out(state: &eraftpb::HardState) -> raftpb::HardState {
    raftpb::HardState::new(Term(state.term), MemberId(state.vote), Index(state.commit))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn change(kind: raftpb::ConfChangeType, node: u64) -> raftpb::Entry {
        let change = raftpb::ConfChange {
            id: Some(7),
            r#type: Some(kind as i32),
            node_id: Some(node),
            context: Some(Bytes::from_static(b"{}")),
        };
        raftpb::Entry::new(
            raftpb::EntryType::EntryConfChange,
            Term(2),
            Index(3),
            change.encode_to_vec().into(),
        )
    }

    #[test]
    fn every_change_type_keeps_its_bytes_and_gets_the_right_stand_in() {
        use eraftpb::ConfChangeType as E;
        use raftpb::ConfChangeType as T;
        for (kind, node, expected_kind, expected_node) in [
            (T::ConfChangeAddNode, 5, E::AddNode, 5),
            (T::ConfChangeRemoveNode, 5, E::RemoveNode, 5),
            (T::ConfChangeUpdateNode, 5, E::AddNode, 0),
            (T::ConfChangeAddLearnerNode, 5, E::AddLearnerNode, 5),
        ] {
            let entry = change(kind, node);
            let inside = entry_in(&entry).unwrap();
            let mut parsed = eraftpb::ConfChange::default();
            parsed.merge_from_bytes(&inside.data).unwrap();
            assert_eq!((parsed.get_change_type(), parsed.node_id), (expected_kind, expected_node));
            assert_eq!(entry_out(inside), entry);
        }
    }

    /// The crate's protobuf parser recurses into unknown groups without a limit; see SECURITY.md.
    #[test]
    fn unknown_groups_never_reach_the_crate() {
        const START_GROUP: u8 = 15 << 3 | 3;
        const END_GROUP: u8 = 15 << 3 | 4;
        let plain = change(raftpb::ConfChangeType::ConfChangeAddNode, 5);
        let nested = |depth: usize| {
            let data = [plain.data(), &vec![START_GROUP; depth], &vec![END_GROUP; depth]].concat();
            entry_in(&raftpb::Entry { data: Some(data.into()), ..plain.clone() }).map(|entry| entry.data)
        };
        assert_eq!(nested(10), Ok(entry_in(&plain).unwrap().data));
        assert_eq!(nested(1_000_000), Err(Refused::ConfChange));
    }

    #[test]
    fn local_and_unknown_types_are_refused() {
        for kind in [0, 1, 10, 11, 12, 19, 23, 99] {
            let message = raftpb::Message { r#type: Some(kind), ..Default::default() };
            assert_eq!(message_in(&message), Err(Refused::Type(kind)));
        }
        let v2 = raftpb::Entry { r#type: Some(2), ..Default::default() };
        assert_eq!(entry_in(&v2), Err(Refused::EntryType(2)));
    }

    #[test]
    fn a_message_survives_the_round_trip() {
        let message = raftpb::Message {
            r#type: Some(raftpb::MessageType::MsgApp as i32),
            to: Some(1),
            from: Some(2),
            term: Some(3),
            log_term: Some(2),
            index: Some(9),
            entries: vec![
                raftpb::Entry::new(
                    raftpb::EntryType::EntryNormal,
                    Term(3),
                    Index(10),
                    Bytes::from_static(b"x"),
                ),
                change(raftpb::ConfChangeType::ConfChangeAddLearnerNode, 8),
            ],
            commit: Some(9),
            reject: Some(true),
            reject_hint: Some(4),
            context: Some(Bytes::from_static(b"ctx")),
            ..Default::default()
        };
        assert_eq!(message_out(message_in(&message).unwrap()), message);

        let snapshot = raftpb::Snapshot {
            data: Some(Bytes::from_static(b"state")),
            metadata: Some(raftpb::SnapshotMetadata {
                conf_state: Some(raftpb::ConfState::simple(
                    vec![MemberId(1), MemberId(2)],
                    vec![MemberId(3)],
                )),
                index: Some(8),
                term: Some(2),
            }),
        };
        let kind = Some(raftpb::MessageType::MsgSnap as i32);
        let with = raftpb::Message { r#type: kind, snapshot: Some(snapshot.into()), ..message.clone() };
        assert_eq!(message_out(message_in(&with).unwrap()), with);
        let without = raftpb::Message { snapshot: with.snapshot, ..message.clone() };
        assert_eq!(message_out(message_in(&without).unwrap()), message, "only one kind has a snapshot");
    }

    #[test]
    fn a_hard_state_survives_the_round_trip() {
        let state = raftpb::HardState::new(Term(3), MemberId(2), Index(9));
        assert_eq!(hard_state_out(&hard_state_in(&state)), state);
    }
}
