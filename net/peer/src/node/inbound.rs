//! Validates received raft messages before they reach the main loop.

use super::context::{Context, Task};
use crate::{batch::Batch, identity::hex, throttle::throttled};
use proto::raftpb::{Message, MessageType};

/// The reason why a received message is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejected {
    /// The sender was removed from the cluster.
    Removed,
    /// The sender is not a known member.
    Unknown,
    /// The message is addressed to another member.
    Mismatch,
    /// The message type is unknown or local to raft.
    Local,
    /// The message is a snapshot without its database.
    BareSnapshot,
    /// The sender's backlog is full.
    Full,
}

/// Adds a valid message to `batch`, or returns the reason for dropping it. Any logging and counting of a dropped
/// message is done here.
pub(super) fn admit(cx: &mut Context, message: Message, batch: &mut Batch) -> Option<Rejected> {
    if let Err(rejected) = check_members(cx, &message).and_then(|()| check_type(&message)) {
        return Some(rejected);
    }

    let from = message.sender();
    let to = message.receiver();
    let kind = message.r#type();
    if batch.push(message, cx.config.queued_bytes_max) {
        return None;
    }

    log::warn!(
        "message-type" = kind.as_str_name(), "local-member-id":% = hex(cx.identity.member_id),
        "from":% = hex(from), "remote-peer-id":% = hex(to),
        "remote-peer-active" = cx.peers.is_active(from);
        "dropped internal Raft message since receiving buffer is full (overloaded network)"
    );
    cx.counts.peer(from, |totals| totals.received_failures += 1);
    Some(Rejected::Full)
}

/// Checks the sender and the recipient of a message.
pub(super) fn check_members(cx: &mut Context, message: &Message) -> Result<(), Rejected> {
    let local = cx.identity.member_id;
    if cx.peers.is_removed(message.sender()) {
        throttled!(
            cx.identity.throttle,
            message.sender(),
            warn!(
                "local-member-id":% = hex(local), "removed-member-id":% = hex(message.sender());
                "rejected Raft message from removed member"
            )
        );
        return Err(Rejected::Removed);
    }

    if message.receiver() != local {
        throttled!(
            cx.identity.throttle,
            message.sender(),
            warn!(
                "local-member-id":% = hex(local), "mismatch-member-id":% = hex(message.receiver());
                "rejected Raft message to mismatch member"
            )
        );
        return Err(Rejected::Mismatch);
    }

    // A proposal or ReadIndex request may name the local member as its sender. This happens when the local member
    // forwards the request to a former leader, which forwards it back.
    let forwarded = matches!(message.r#type(), MessageType::MsgProp | MessageType::MsgReadIndex);
    if cx.peers.contains(message.sender()) || (forwarded && message.sender() == local) {
        return Ok(());
    }

    throttled!(
        cx.identity.throttle,
        message.sender(),
        warn!(
            "local-member-id":% = hex(local), "remote-peer-id":% = hex(message.sender());
            "rejected Raft message from unknown member"
        )
    );
    cx.queue(Task::LookUpMembers);
    Err(Rejected::Unknown)
}

/// True for the message types that a follower passes on to its leader, with the original sender in them.
pub(super) fn may_be_forwarded(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgProp | MessageType::MsgReadIndex | MessageType::MsgTransferLeader)
}

fn check_type(message: &Message) -> Result<(), Rejected> {
    // A missing type means protobuf's default, which is `MsgHup`.
    match message.r#type.map_or(Ok(MessageType::MsgHup), MessageType::try_from) {
        Ok(MessageType::MsgSnap) => Err(Rejected::BareSnapshot),
        Ok(kind) if is_sent_by_members(kind) => Ok(()),
        Ok(_) | Err(_) => Err(Rejected::Local),
    }
}

/// False for the message types that raft uses only within one member.
fn is_sent_by_members(kind: MessageType) -> bool {
    use MessageType as M;
    match kind {
        M::MsgProp
        | M::MsgApp
        | M::MsgAppResp
        | M::MsgVote
        | M::MsgVoteResp
        | M::MsgHeartbeat
        | M::MsgHeartbeatResp
        | M::MsgTransferLeader
        | M::MsgTimeoutNow
        | M::MsgReadIndex
        | M::MsgReadIndexResp
        | M::MsgPreVote
        | M::MsgPreVoteResp
        | M::MsgSnap
        | M::MsgForgetLeader => true,
        M::MsgHup
        | M::MsgBeat
        | M::MsgUnreachable
        | M::MsgSnapStatus
        | M::MsgCheckQuorum
        | M::MsgStorageAppend
        | M::MsgStorageAppendResp
        | M::MsgStorageApply
        | M::MsgStorageApplyResp => false,
    }
}
