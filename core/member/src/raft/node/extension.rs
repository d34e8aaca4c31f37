//! The meanings that Quorate gives to fields of raft's messages. Go etcd ignores every [`Extension`].
//!
//! | message | field | meaning | rules |
//! |---|---|---|---|
//! | `MsgProp` | `log_term` | the term tag; 0 for none | `consensus/in_flight.rs` |
//! | `MsgPreVote` | `reject_hint` | the candidate's election timeout in milliseconds; 0 for none | `election.rs` |
//! | `MsgVote`, `MsgVoteResp` | `reject_hint` | the number of the candidate's process; 0 for none | `votes.rs` |
//! | `MsgHeartbeat` | `index` | the leader's tick; 0 for none | `lateness.rs` |
//! | | `reject` | the leader is late | |
//! | `MsgHeartbeatResp` | `index` | that tick again | `lateness.rs` |
//! | | `reject` | the follower of a late leader reaches a majority quickly | |
//! | | `reject_hint` | [`Reluctance`]: 1 is `Unfit`, 2 is `Avoids`, and all else is `None` | `election.rs` |
//! | `MsgAppResp` | `context[0]` | the flags of [`Remarks`]: 1 is `absorbs_snapshot`, 2 is `cannot_compare` | `remarks.rs` |
//! | | `context[1..9]` | in a rejection, [`Remarks::room`], big-endian; further bytes are ignored | |
//! | `MsgReadIndex` | the end of `entries[0].data` | inside the leader: the read's number, big-endian | `reads.rs` |
//! | `MsgSnap` | `context` | `repair` marks the offer of a database | `member/without_database.rs` |
//!
//! The transport needs the term tag of a `MsgProp` too, so [`raftpb::Message::term_tag`] reads it from etcd's message type.
//! The last two rows have no [`Extension`] variant: the number in a `MsgReadIndex` is never read back, and a `MsgSnap`
//! marked `repair` does not pass through raft.

use bytes::Bytes;
use proto::raftpb;
use raft::eraftpb::{Message, MessageType};
use units::Term;

/// The data that Quorate adds to one raft message, in fields that etcd leaves unused for that message type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extension {
    /// The only term in which a proposal may be appended.
    TermTag(Term),
    /// The sender's election timeout, which breaks ties between the candidates that ask for pre-votes after a leader's death.
    ElectionTimeoutMs(u64),
    /// A number that identifies the candidate's process, to distinguish its campaign from one for the same term before a restart.
    CandidateProcess(u64),
    Heartbeat(Ping),
    HeartbeatResponse {
        echo: Echo,
        reluctance: Reluctance,
    },
    AppendResponse(Remarks),
}

impl Extension {
    /// Returns `None` if the message has no extension. A heartbeat and its response always have one, perhaps all zero.
    #[inline]
    pub fn read(message: &Message) -> Option<Extension> {
        use MessageType as T;
        let Message { log_term, index, reject, reject_hint, .. } = *message;
        Some(match message.msg_type {
            T::MsgPropose if log_term != 0 => Extension::TermTag(Term(log_term)),
            T::MsgRequestPreVote if reject_hint != 0 => Extension::ElectionTimeoutMs(reject_hint),
            T::MsgRequestVote | T::MsgRequestVoteResponse if reject_hint != 0 => {
                Extension::CandidateProcess(reject_hint)
            }
            T::MsgHeartbeat => Extension::Heartbeat(Ping { tick: index, is_late: reject }),
            T::MsgHeartbeatResponse => Extension::HeartbeatResponse {
                echo: Echo { tick: index, is_well_connected: reject },
                reluctance: Reluctance::decode(reject_hint),
            },
            T::MsgAppendResponse => Extension::AppendResponse(Remarks::decode(&message.context)?),
            _ => return None,
        })
    }

    /// Writes this extension into `message`, which must have the matching type from the table at the top of this module.
    #[inline]
    pub fn write(self, message: &mut impl Fields) {
        match self {
            Extension::TermTag(term) => message.set_log_term(term.0),
            Extension::ElectionTimeoutMs(timeout_ms) => message.set_reject_hint(timeout_ms),
            Extension::CandidateProcess(process) => message.set_reject_hint(process),
            Extension::Heartbeat(ping) => {
                message.set_index(ping.tick);
                message.set_reject(ping.is_late);
            }
            Extension::HeartbeatResponse { echo, reluctance } => {
                message.set_index(echo.tick);
                message.set_reject(echo.is_well_connected);
                message.set_reject_hint(reluctance.encode());
            }
            Extension::AppendResponse(remarks) => {
                if let Some(context) = remarks.encode() {
                    message.set_context(context);
                }
            }
        }
    }
}

/// The fields that a leader adds to a heartbeat: its current tick, to measure the round trip, and whether it is slow to
/// reach a majority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ping {
    pub tick: u64,
    pub is_late: bool,
}

/// The fields that a follower adds to a heartbeat response: the tick from the leader's heartbeat, and, if that leader is
/// slow to reach a majority, whether the follower reaches one quickly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Echo {
    pub tick: u64,
    pub is_well_connected: bool,
}

/// How strongly a member prefers that another one leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reluctance {
    #[default]
    None,
    /// The operator prefers that other members lead.
    Avoids,
    /// The member has a problem with its disk or its data.
    Unfit,
}

impl Reluctance {
    /// The number of extra election timeouts that the member waits before it campaigns.
    pub(super) fn timeouts(self) -> usize {
        match self {
            Reluctance::None => 0,
            Reluctance::Avoids => 1,
            Reluctance::Unfit => 2,
        }
    }

    fn encode(self) -> u64 {
        match self {
            Reluctance::None => 0,
            Reluctance::Unfit => 1,
            Reluctance::Avoids => 2,
        }
    }

    fn decode(number: u64) -> Reluctance {
        match number {
            1 => Reluctance::Unfit,
            2 => Reluctance::Avoids,
            _ => Reluctance::None,
        }
    }
}

/// Facts that a follower adds to its append responses. The leader uses them to choose between sending WAL entries and a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Remarks {
    /// The follower has received a snapshot, and has not yet applied the entries that were written meanwhile. It may
    /// have acknowledged every entry so far, and still stop accepting more when its memory is full.
    pub absorbs_snapshot: bool,
    /// The follower has none of its last writes in memory, so it could not detect a diverged log by comparing resent entries.
    pub cannot_compare: bool,
    /// The bytes by which the follower's database may grow until it reaches its quota.
    pub room: Option<u64>,
}

impl Remarks {
    const ABSORBS_SNAPSHOT: u8 = 1;
    const CANNOT_COMPARE: u8 = 2;

    /// Returns the bytes for the message's `context`, or `None` if no field is set, as in the usual acknowledgement.
    #[inline]
    fn encode(self) -> Option<Bytes> {
        let mut flags = 0;
        if self.absorbs_snapshot {
            flags |= Self::ABSORBS_SNAPSHOT;
        }
        if self.cannot_compare {
            flags |= Self::CANNOT_COMPARE;
        }

        match self.room {
            Some(room) => Some([&[flags][..], &room.to_be_bytes()].concat().into()),
            None if flags != 0 => Some(vec![flags].into()),
            None => None,
        }
    }

    #[inline]
    fn decode(context: &[u8]) -> Option<Remarks> {
        let (flags, rest) = context.split_first()?;
        Some(Remarks {
            absorbs_snapshot: flags & Self::ABSORBS_SNAPSHOT != 0,
            cannot_compare: flags & Self::CANNOT_COMPARE != 0,
            room: rest.first_chunk().map(|bytes| u64::from_be_bytes(*bytes)),
        })
    }
}

/// Makes the context of a validated ReadIndex request unique. Raft copies that context into its heartbeats.
pub fn append_read_number(request: &mut Message, number: u64) {
    let context = &mut request.entries[0].data;
    *context = [&context[..], &number.to_be_bytes()].concat().into();
}

/// Undoes [`append_read_number`] in a response of the raft crate.
pub fn remove_read_number(response: &mut Message) {
    let context = &mut response.entries[0].data;
    context.truncate(context.len() - size_of::<u64>());
}

/// Setters for the message fields in which Quorate stores its own data. Both the raft crate's message and etcd's implement
/// them, because some data is written before the conversion between the two types, and some after it.
pub trait Fields {
    fn set_log_term(&mut self, value: u64);
    fn set_index(&mut self, value: u64);
    fn set_reject(&mut self, value: bool);
    fn set_reject_hint(&mut self, value: u64);
    fn set_context(&mut self, value: Bytes);
}

impl Fields for Message {
    fn set_log_term(&mut self, value: u64) {
        self.log_term = value;
    }

    fn set_index(&mut self, value: u64) {
        self.index = value;
    }

    fn set_reject(&mut self, value: bool) {
        self.reject = value;
    }

    fn set_reject_hint(&mut self, value: u64) {
        self.reject_hint = value;
    }

    fn set_context(&mut self, value: Bytes) {
        self.context = value;
    }
}

impl Fields for raftpb::Message {
    fn set_log_term(&mut self, value: u64) {
        self.log_term = Some(value);
    }

    fn set_index(&mut self, value: u64) {
        self.index = Some(value);
    }

    fn set_reject(&mut self, value: bool) {
        self.reject = Some(value);
    }

    fn set_reject_hint(&mut self, value: u64) {
        self.reject_hint = Some(value);
    }

    fn set_context(&mut self, value: Bytes) {
        self.context = Some(value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::convert::{message_in, message_out};
    use proto::{Message as _, raftpb::MessageType as T};

    /// A message with only its type and these encoded fields. Their protobuf tags are 0x28 for `log_term`, 0x30 for
    /// `index`, 0x50 for `reject`, 0x58 for `reject_hint` and 0x62 for `context`.
    fn wire(kind: T, fields: &[u8]) -> raftpb::Message {
        raftpb::Message { r#type: Some(kind as i32), ..raftpb::Message::decode(fields).unwrap() }
    }

    fn echo(tick: u64, is_well_connected: bool, reluctance: Reluctance) -> Extension {
        Extension::HeartbeatResponse { echo: Echo { tick, is_well_connected }, reluctance }
    }

    fn remarks(absorbs_snapshot: bool, cannot_compare: bool, room: Option<u64>) -> Extension {
        Extension::AppendResponse(Remarks { absorbs_snapshot, cannot_compare, room })
    }

    #[test]
    fn each_extension_has_its_bytes() {
        let table: &[(T, Extension, &[u8])] = &[
            (T::MsgProp, Extension::TermTag(Term(7)), &[0x28, 7]),
            (T::MsgPreVote, Extension::ElectionTimeoutMs(1000), &[0x58, 0xe8, 7]),
            (T::MsgVote, Extension::CandidateProcess(9), &[0x58, 9]),
            (T::MsgVoteResp, Extension::CandidateProcess(9), &[0x58, 9]),
            (T::MsgHeartbeat, Extension::Heartbeat(Ping { tick: 5, is_late: true }), &[0x30, 5, 0x50, 1]),
            (T::MsgHeartbeatResp, echo(5, true, Reluctance::None), &[0x30, 5, 0x50, 1, 0x58, 0]),
            (T::MsgHeartbeatResp, echo(5, false, Reluctance::Unfit), &[0x30, 5, 0x50, 0, 0x58, 1]),
            (T::MsgHeartbeatResp, echo(0, false, Reluctance::Avoids), &[0x30, 0, 0x50, 0, 0x58, 2]),
            (T::MsgAppResp, remarks(true, false, None), &[0x62, 1, 1]),
            (T::MsgAppResp, remarks(false, false, Some(0)), &[0x62, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0]),
            (T::MsgAppResp, remarks(false, true, Some(0x0304)), &[0x62, 9, 2, 0, 0, 0, 0, 0, 0, 3, 4]),
        ];

        for &(kind, extension, fields) in table {
            let mut converted = raftpb::Message::default();
            extension.write(&mut converted);
            assert_eq!(converted.encode_to_vec(), fields, "{extension:?}");

            let received = message_in(&wire(kind, fields)).unwrap();
            assert_eq!(Extension::read(&received), Some(extension));

            let mut unconverted = message_in(&wire(kind, &[])).unwrap();
            extension.write(&mut unconverted);
            assert_eq!(message_out(unconverted), message_out(received));
        }
    }

    #[test]
    fn absent_and_unknown_values_are_read() {
        let table: &[(T, &[u8], Option<Extension>)] = &[
            (T::MsgProp, &[], None),
            (T::MsgPreVote, &[], None),
            (T::MsgVoteResp, &[], None),
            (T::MsgApp, &[0x28, 7, 0x30, 5], None),
            (T::MsgAppResp, &[0x50, 1, 0x58, 9], None),
            (T::MsgHeartbeat, &[], Some(Extension::Heartbeat(Ping::default()))),
            (T::MsgHeartbeatResp, &[0x58, 3], Some(echo(0, false, Reluctance::None))),
            (T::MsgAppResp, &[0x62, 2, 5, 9], Some(remarks(true, false, None))),
            (T::MsgAppResp, &[0x62, 10, 3, 0, 0, 0, 0, 0, 0, 0, 4, 9], Some(remarks(true, true, Some(4)))),
        ];

        for &(kind, fields, expected) in table {
            assert_eq!(Extension::read(&message_in(&wire(kind, fields)).unwrap()), expected, "{kind:?}");
        }
    }

    #[test]
    fn empty_remarks_add_no_bytes() {
        let mut response = raftpb::Message::default();
        remarks(false, false, None).write(&mut response);
        assert_eq!(response.encoded_len(), 0);
    }

    #[test]
    fn the_transport_reads_the_term_tag() {
        let mut proposal = wire(T::MsgProp, &[]);
        Extension::TermTag(Term(7)).write(&mut proposal);
        assert_eq!(proposal.term_tag(), Some(Term(7)));
    }

    #[test]
    fn a_read_number_follows_the_context() {
        let entry = raft::eraftpb::Entry { data: Bytes::from_static(b"id"), ..Default::default() };
        let mut message = Message { entries: vec![entry].into(), ..Message::default() };

        append_read_number(&mut message, 3);
        assert_eq!(&message.entries[0].data[..], b"id\0\0\0\0\0\0\0\x03");

        remove_read_number(&mut message);
        assert_eq!(&message.entries[0].data[..], b"id");
    }
}
