//! Validates peer messages, because the raft crate trusts its peers and panics on invalid input.
//!
//! No etcd release sends a message that these checks refuse. Raft itself handles messages that are merely stale or come
//! from a member of another configuration.

use super::convert::{self, Refused};
use proto::raftpb;
use raft::eraftpb::{ConfState, Message, MessageType, Snapshot};
use units::{Index, MemberId, Term};

/// A message's term may exceed the local term by at most this much. This keeps a message from raising the term to
/// `u64::MAX`, after which no election would be possible.
const TERMS_AHEAD_MAX: u64 = 1 << 32;
/// Largest accepted log index.
const INDEX_MAX: u64 = 1 << 62;

/// The state of the receiving node.
#[derive(Clone, Copy, Debug)]
pub struct LocalState {
    pub id: MemberId,
    pub term: Term,
    pub last_index: Index,
    pub leads: bool,
}

/// Refuses a message that a correct member never sends.
pub fn check(message: &Message, local: &LocalState) -> Result<(), Refused> {
    examine(message, local).map_err(|reason| unsound(message, reason))
}

/// Validates a snapshot's metadata before its database is checked.
pub fn check_snapshot(message: &raftpb::Message) -> Result<(), Refused> {
    let message = convert::message_in(message)?;
    examine_snapshot(message.get_snapshot()).map_err(|reason| unsound(&message, reason))
}

fn unsound(message: &Message, reason: &'static str) -> Refused {
    Refused::Unsound {
        kind: protobuf::ProtobufEnum::value(&message.msg_type),
        from: MemberId(message.from),
        reason,
    }
}

fn examine(message: &Message, local: &LocalState) -> Result<(), &'static str> {
    use MessageType as T;
    let kind = message.get_msg_type();
    // These messages carry no term, and a former leader may forward them back to their sender.
    let forwarded = matches!(kind, T::MsgPropose | T::MsgReadIndex);

    ensure(message.from != 0, "no sender")?;
    ensure(forwarded || MemberId(message.from) != local.id, "sent in this member's own name")?;
    ensure(forwarded == (message.term == 0), "a term where none belongs, or none where one does")?;
    ensure(Term(message.term) <= local.term.saturating_add(TERMS_AHEAD_MAX), "a term out of reach")?;
    ensure(message.index <= INDEX_MAX, "an index out of reach")?;

    match kind {
        T::MsgPropose => ensure(!message.entries.is_empty(), "nothing proposed"),
        T::MsgReadIndex => {
            let named = matches!(message.get_entries(), [entry] if !entry.data.is_empty());
            ensure(named, "a read without a name")
        }
        T::MsgAppend => examine_append(message),
        T::MsgAppendResponse if local.leads && Term(message.term) == local.term => {
            let last = message.index.max(message.reject_hint);
            ensure(Index(last) <= local.last_index, "more acknowledged than this leader's log holds")
        }
        T::MsgSnapshot => examine_snapshot(message.get_snapshot()),
        _ => Ok(()),
    }
}

fn ensure(holds: bool, otherwise: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(otherwise) }
}

/// Checks that indexes are consecutive and terms never decrease.
fn examine_append(message: &Message) -> Result<(), &'static str> {
    ensure((message.index == 0) == (message.log_term == 0), "an index without its term")?;

    let mut index = message.index;
    let mut term = message.log_term;
    for entry in &message.entries {
        ensure(entry.index == index + 1, "entries with a gap")?;
        ensure(entry.term >= term && entry.term > 0, "entries whose terms fall")?;
        index = entry.index;
        term = entry.term;
    }

    ensure(term <= message.term, "entries of a later term")
}

fn examine_snapshot(snapshot: &Snapshot) -> Result<(), &'static str> {
    let metadata = snapshot.get_metadata();
    ensure(metadata.index > 0 && metadata.index <= INDEX_MAX, "a snapshot of no index")?;
    // Do not compare the snapshot's term with the message's. The snapshot is attached after raft creates the message,
    // and a deposed leader may have applied entries of a newer term in between.
    ensure(metadata.term > 0, "a snapshot of no term")?;

    let ConfState { voters, learners, .. } = metadata.get_conf_state();
    ensure(!voters.is_empty(), "a configuration without voters")?;
    let mut ids: Vec<u64> = voters.iter().chain(learners).copied().collect();
    ids.sort_unstable();
    ensure(
        ids[0] != 0 && ids.is_sorted_by(|a, b| a < b),
        "a configuration with a member twice, or without ID",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::eraftpb::Entry;

    const LOCAL: LocalState =
        LocalState { id: MemberId(1), term: Term(5), last_index: Index(20), leads: true };

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index, term, data: b"x".as_slice().into(), ..Default::default() }
    }

    fn valid(kind: MessageType) -> Message {
        let mut message = Message { msg_type: kind, from: 2, to: 1, term: 5, ..Default::default() };
        match kind {
            MessageType::MsgPropose | MessageType::MsgReadIndex => {
                message.term = 0;
                message.set_entries(vec![entry(0, 0)].into());
            }
            MessageType::MsgAppend => {
                message.index = 20;
                message.log_term = 4;
                message.set_entries(vec![entry(21, 4), entry(22, 5)].into());
            }
            MessageType::MsgAppendResponse => {
                message.index = 20;
                message.reject_hint = 20;
            }
            MessageType::MsgSnapshot => {
                let metadata = message.mut_snapshot().mut_metadata();
                metadata.index = INDEX_MAX;
                metadata.term = 1;
                metadata.mut_conf_state().set_voters(vec![3, 1]);
                metadata.mut_conf_state().set_learners(vec![2]);
            }
            _ => {}
        }
        message
    }

    fn refused(kind: MessageType, spoil: impl FnOnce(&mut Message)) -> bool {
        let mut message = valid(kind);
        assert_eq!(check(&message, &LOCAL), Ok(()), "{kind:?}");
        spoil(&mut message);
        check(&message, &LOCAL).is_err()
    }

    #[test]
    fn each_rule_refuses_what_breaks_it_alone() {
        use MessageType as T;
        assert!(refused(T::MsgHeartbeat, |m| m.from = 0));
        assert!(refused(T::MsgHeartbeat, |m| m.from = LOCAL.id.0));
        assert!(!refused(T::MsgPropose, |m| m.from = LOCAL.id.0), "it may come back");
        assert!(refused(T::MsgPropose, |m| m.term = 5));
        assert!(refused(T::MsgHeartbeat, |m| m.term = 0));
        assert!(refused(T::MsgHeartbeat, |m| m.term = (LOCAL.term + TERMS_AHEAD_MAX + 1).0));
        assert!(!refused(T::MsgHeartbeat, |m| m.term = (LOCAL.term + TERMS_AHEAD_MAX).0));
        assert!(refused(T::MsgHeartbeat, |m| m.index = INDEX_MAX + 1));
        assert!(refused(T::MsgPropose, |m| m.set_entries(Vec::new().into())));
        assert!(refused(T::MsgReadIndex, |m| m.set_entries(vec![Entry::default()].into())));
        assert!(refused(T::MsgReadIndex, |m| m.set_entries(Vec::new().into())));
        for acknowledged in [|m: &mut Message| m.index = 21, |m: &mut Message| m.reject_hint = 21] {
            assert!(refused(T::MsgAppendResponse, acknowledged));
            let mut message = valid(T::MsgAppendResponse);
            acknowledged(&mut message);
            assert_eq!(check(&message, &LocalState { leads: false, ..LOCAL }), Ok(()), "nobody listens");
            assert_eq!(check(&message, &LocalState { term: Term(6), ..LOCAL }), Ok(()), "of an earlier term");
        }
    }

    #[test]
    fn entries_follow_each_other() {
        let refused = |spoil: fn(&mut Message)| refused(MessageType::MsgAppend, spoil);
        assert!(refused(|m| m.log_term = 0));
        assert!(refused(|m| m.index = 0));
        assert!(refused(|m| m.set_entries(vec![entry(22, 5)].into())));
        assert!(refused(|m| m.set_entries(vec![entry(21, 5), entry(22, 4)].into())));
        assert!(refused(|m| m.set_entries(vec![entry(21, 6)].into())));
        assert!(refused(|m| {
            m.index = 0;
            m.log_term = 0;
            m.set_entries(vec![entry(1, 0)].into());
        }));
    }

    #[test]
    fn a_snapshot_names_a_place_and_members() {
        let refused = |spoil: fn(&mut raft::eraftpb::SnapshotMetadata)| {
            refused(MessageType::MsgSnapshot, |m| spoil(m.mut_snapshot().mut_metadata()))
        };
        assert!(refused(|s| s.index = 0));
        assert!(refused(|s| s.index = INDEX_MAX + 1));
        assert!(refused(|s| s.term = 0));
        assert!(refused(|s| s.mut_conf_state().set_voters(Vec::new())));
        assert!(refused(|s| s.mut_conf_state().set_learners(vec![3])));
        assert!(refused(|s| s.mut_conf_state().set_learners(vec![0])));
        let outside = convert::message_out(valid(MessageType::MsgSnapshot));
        assert_eq!(check_snapshot(&outside), Ok(()));
        assert!(check_snapshot(&raftpb::Message { snapshot: None, ..outside }).is_err());
    }
}
