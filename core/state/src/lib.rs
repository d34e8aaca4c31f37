//! The replicated state machine, which applies committed raft entries. Start at [`State`].
//!
//! The state is a function of the log alone. Time, leadership and disk size enter only through proposals or
//! [`Context`]. A deterministic rejection is returned to the client; a fault stops the process. Writes go into the
//! backend's open batch, which the caller takes for commit with [`State::seal`].
//!
//! Invariants:
//! - An entry's changes and the consistent index that covers them are in the same sealed batch.
//! - A rejected request changes nothing, except that a write over the quota, or to a prefix that has moved away, is
//!   applied anyway, as in etcd.
//! - Members that applied the same entries hold the same rows, except for lease TTLs raised to a local minimum.
//!
//! [`command`] decodes an entry, and `machine/apply.rs` dispatches it to [`kv`], [`lease`], [`member`], [`auth`] or
//! `alarm`. [`version`] has the rules for cluster and storage versions, and [`space`] those for the quota. [`limits`]
//! counts the bytes under limited key prefixes, and [`moves`] closes the prefixes that move between clusters.

mod alarm;
pub mod auth;
pub mod command;
mod error;
mod header;
pub mod kv;
pub mod lease;
pub mod limits;
mod machine;
pub mod member;
pub mod moves;
mod op;
mod rows;
pub mod space;
mod status;
mod unreadable;
pub mod version;

use proto::{etcdserverpb as pb, raftpb};
use units::MemberId;

pub use alarm::Alarms;
pub use auth::Auth;
pub use error::{Error, Failure};
pub use kv::{
    Bounds, Chunk, ChunkedResponse, ColdRows, DeferredRanges, FetchStage, Fetched, KvReply, KvResponse,
    RangeFetch, RangeStart, RangeStep, RangeTask, ResponseView, Stop,
};
pub use lease::{Deadlines, Leases};
pub use machine::{Inadmissible, Options, State, is_legacy, past_reads};
pub use member::Membership;
pub use messages::apply_checks::ApplyChecks;
pub use op::Op;
pub use proto::txn::STACK_BYTES;
pub use space::{lease_grant_cost, put_cost, txn_cost};
pub use status::status;
pub use unreadable::{JsonError, Unreadable};
pub use version::Version;

/// The reason why a request is rejected. [`status()`] maps it to the gRPC code and etcd's text.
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
    /// An alarm request with an action that etcd does not define.
    UnknownAlarmAction,
    /// The move with this ID has closed a prefix of the request. With `is_applied`, the request has had its effect here.
    Moved {
        id: u64,
        is_applied: bool,
    },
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

/// Member-local inputs to an apply. Only `apply_checks` affects the replicated state, so all members must agree on it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Context {
    /// The ID of the member that applies the entry.
    pub member_id: MemberId,
    /// The database size in bytes that counts against the quota, as of the last commit.
    pub backend_bytes: u64,
    /// The limit on the backend file's size in bytes; `None` if there is no quota.
    pub quota_bytes: Option<u64>,
    /// Which etcd release's permission checks to apply, since Go etcd has changed them in patch releases. Used only
    /// below cluster version 3.7.
    pub apply_checks: ApplyChecks,
    /// True if the permission checks that `apply_checks` selects may differ from those of the Go members of the
    /// cluster, for example after one of them has restarted, perhaps with another release. [`State::try_apply`] then
    /// refuses to apply an entry whose result depends on those checks.
    pub are_checks_in_doubt: bool,
}

/// The response to an applied request. Headers carry only the revision; the API layer adds cluster, member and term.
#[derive(Clone, Debug)]
pub enum Reply {
    Put(KvResponse),
    DeleteRange(KvResponse),
    Txn(KvResponse),
    /// A write transaction that is applied, but whose long range reads are still to be done; see [`State::read_deferred`].
    Deferred(Box<DeferredRanges>),
    Compaction(pb::CompactionResponse),
    LeaseGrant(pb::LeaseGrantResponse),
    LeaseRevoke(pb::LeaseRevokeResponse),
    LeaseCheckpoint(pb::LeaseCheckpointResponse),
    Alarm(pb::AlarmResponse),
    /// The response to an auth request. `revision` is the key-value revision for its header, not the auth revision.
    Auth {
        revision: i64,
        response: auth::Response,
    },
    /// The members after a configuration change, ascending by ID.
    Members(Vec<pb::Member>),
    /// The entry has no response body. It set the cluster version, member attributes or downgrade info, or was a no-op.
    Done,
}

/// The result of applying one entry.
#[derive(Debug)]
pub struct Applied {
    /// ID of the request in the entry; 0 for entries without one.
    pub request_id: u64,
    /// The operation's label for metrics; `None` for configuration changes and entries without effect.
    pub op: Option<Op>,
    pub result: Result<Reply, Reject>,
    /// The key-value revision after this entry.
    pub revision: i64,
    pub effect: Option<Effect>,
    /// The lease change that the entry made, if any. Pass it to [`Deadlines::observe`], which tracks expiry.
    pub lease: Option<lease::Event>,
    /// False for a replayed entry, whose effects were already in the backend.
    pub fresh: bool,
}

/// A side effect of an applied entry that the caller must carry out, because it lies outside the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The quota was exceeded while applying: propose the NOSPACE alarm for this member.
    RaiseNoSpace,
    /// The configuration change to pass to raft. Its node ID is 0 if it was rejected or is a no-op for raft.
    ConfChange(raftpb::ConfChange),
    /// The cluster version was set; `from` is `None` the first time.
    ClusterVersion { from: Option<String>, to: String },
    /// Auth tokens became valid or invalid, and the member's token store must be updated.
    Auth(auth::Event),
    /// A compaction was scheduled. With `physical`, the client waits for its rows to be removed. A physical request for
    /// an already compacted revision also has this effect, and waits for the compactions queued before it.
    Compaction { physical: bool },
}
