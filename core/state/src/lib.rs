//! The replicated state machine: what a committed raft entry does.
//!
//! [`State::apply`] is a function of the log alone: it never asks the time, the leader or the disk size (those come
//! as proposals or as [`Context`]). Only a deterministic rejection becomes a reply; a fault stops the process.
//! It never waits: what is written goes into the open batch of the backend's buffer, and the owner takes it with
//! [`State::seal`].
//!
//! Invariants: every entry's changes and the consistent index that covers it are in the same sealed batch; a rejected
//! request changes nothing (except that a write over the quota is done and refused all the same, as etcd does); two
//! members that applied the same entries hold the same rows, except for lease TTLs raised to a local minimum.
//!
//! Parts: [`command`] reads an entry; `apply` decides and dispatches; [`kv`] keys; [`lease`] leases and, outside the
//! replicated state, their deadlines; [`member`] membership; [`auth`] users and roles; `alarm`, [`space`], [`version`]; `open`
//! restores. Start at [`State`].

mod alarm;
pub mod auth;
pub mod command;
mod error;
mod header;
pub mod kv;
pub mod lease;
mod machine;
pub mod member;
mod op;
mod rows;
pub mod space;
mod status;
pub mod version;

use proto::{etcdserverpb as pb, raftpb};

pub use alarm::Alarms;
pub use auth::Auth;
pub use error::{Error, Failure};
pub use kv::{
    Bounds, ColdRows, Fetched, KvAnswer, KvReply, LongAnswer, RangeAnswer, RangeFetch, RangeStep, RangeTask,
    Stop, Unread,
};
pub use lease::{Deadlines, Leases};
pub use machine::{Options, State, is_legacy};
pub use member::Membership;
pub use op::Op;
pub use space::{lease_grant_cost, put_cost, txn_cost};
pub use status::{Code, status};
pub use version::Version;

/// Stack of a thread that checks or applies requests: transactions may be nested [`proto::txn::DEPTH_MAX`] deep.
/// A level takes 1.7 KB, without optimization 5 KB.
pub const STACK_BYTES: usize = 64 << 20;

/// Deterministic refusals. [`status`] maps them to the gRPC code and etcd's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reject {
    Compacted,
    FutureRevision,
    KeyNotFound,
    LeaseNotFound,
    LeaseExists,
    LeaseTtlTooLarge,
    NoSpace,
    Corrupt,
    MemberExists,
    PeerUrlExists,
    MemberNotFound,
    MemberNotLearner,
    TooManyLearners,
    /// An alarm request whose action is none of etcd's.
    UnknownAlarmAction,
    Auth(auth::Refusal),
}

impl From<auth::Refusal> for Reject {
    fn from(refusal: auth::Refusal) -> Reject {
        Reject::Auth(refusal)
    }
}

impl From<mvcc::Reject> for Reject {
    fn from(reject: mvcc::Reject) -> Reject {
        match reject {
            mvcc::Reject::Compacted => Reject::Compacted,
            mvcc::Reject::FutureRevision => Reject::FutureRevision,
        }
    }
}

/// Local facts an apply may look at without changing the state: they decide replies and raised alarms only.
#[derive(Clone, Copy, Debug)]
pub struct Context {
    /// This member, for the alarm it raises.
    pub member_id: u64,
    /// Bytes of the backend file as of the last commit.
    pub backend_bytes: u64,
    /// `None`: no quota.
    pub quota_bytes: Option<u64>,
}

/// A reply in the form the edge encodes. Headers carry the revision only; the edge adds cluster, member and term.
#[derive(Clone, Debug)]
pub enum Reply {
    Put(KvAnswer),
    DeleteRange(KvAnswer),
    Txn(KvAnswer),
    /// A transaction whose ranges look at many keys, which are still to be read.
    Unread(Box<Unread>),
    Compaction(pb::CompactionResponse),
    LeaseGrant(pb::LeaseGrantResponse),
    LeaseRevoke(pb::LeaseRevokeResponse),
    LeaseCheckpoint(pb::LeaseCheckpointResponse),
    Alarm(pb::AlarmResponse),
    /// `revision`: of the keys.
    Auth {
        revision: i64,
        answer: auth::Answer,
    },
    /// The members after a configuration change, ascending by ID.
    Members(Vec<pb::Member>),
    /// Cluster version, member attributes, downgrade info: nothing to say.
    Done,
}

/// What applying one entry gave.
#[derive(Debug)]
pub struct Applied {
    /// ID of the request in the entry; 0 for entries without one.
    pub request_id: u64,
    /// `None` for what is no request, or does nothing.
    pub op: Option<Op>,
    pub result: Result<Reply, Reject>,
    /// The key-value revision after this entry.
    pub revision: i64,
    pub effect: Option<Effect>,
    /// What [`Deadlines`] must be told.
    pub lease: Option<lease::Event>,
    /// False: the entry was already in the backend (replay); nothing of the v3 state was touched.
    pub fresh: bool,
}

/// Consequences for the rest of the member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The quota was exceeded while applying: propose this alarm for this member.
    RaiseNoSpace,
    /// The member set changed; `conf_change` is what raft must be told (node 0: rejected or no-op for raft).
    ConfChange(raftpb::ConfChange),
    /// Decided (`from` is `None`) or changed.
    ClusterVersion { from: Option<String>, to: String },
    /// Tokens begin or end to count.
    Auth(auth::Event),
    /// A compaction was scheduled: its physical steps can begin. `physical`: the client waits for them (also when
    /// the compaction itself was refused as already done: then it waits for those queued before).
    Compaction { physical: bool },
}
