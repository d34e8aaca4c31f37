//! The steps at which waiting calls resume, grouped by service. Steps are enum values instead of boxed closures, so
//! most waits need no allocation.

use crate::{
    auth::credentials::{Credentials, Forwarded},
    holders::Granting,
    peer::leases::Renewals,
};
use member::{Confirmation, reader::Interest};
use prost::Message;
use proto::etcdserverpb::{self as pb, downgrade_request::DowngradeAction};
use state::{Version, auth, kv::RangeStream};
use std::fmt;
use units::{MemberId, Time};

#[derive(Debug)]
pub enum Continuation {
    /// Send the result of a proposal as the response.
    Respond,
    /// Like `Respond`, for a new lease, which gets its holder first.
    Granted(Granting),
    Propose(Box<Postponed>),
    /// A write that is delayed because of the size limit of its key prefix. [`crate::room`] retries the write, so this
    /// entry only enforces the call's deadline.
    Held,
    Read(ReadStep),
    Fetch {
        step: FetchStep,
        /// Dropping this cancels the read job that the call waits for: the reader thread then skips the job.
        _interest: Interest,
    },
    /// Send the stored events that a reader thread loads for a watch stream.
    Watch {
        _interest: Interest,
    },
    Lease(LeaseStep),
    Auth(AuthStep),
    Cluster(ClusterStep),
    Downgrade(DowngradeStep),
    Maintenance(MaintenanceStep),
    /// Report the outcome of an HTTP health check.
    Probe,
    /// A lock or election call. Its internal requests drive it, so this entry only enforces the client's deadline.
    Recipe,
}

/// A request whose checks and proposal are delayed, either until a read index has brought this member up to date, or
/// until the size limit of its key prefix admits it. `body` is the encoded request, and `field` is its field number in
/// the log entry's `InternalRaftRequest`.
#[derive(Debug)]
pub struct Postponed {
    pub field: u32,
    pub body: Vec<u8>,
    pub credentials: Credentials,
    /// The client's deadline, if it has set one. `is_limited` is true if the server's request timeout applies too.
    pub client_at: Option<Time>,
    pub is_limited: bool,
    pub charge: call::Charge,
}

/// A read to run on the local state.
#[derive(Debug)]
pub enum ReadStep {
    Range(pb::RangeRequest, Credentials),
    Stream(pb::RangeRequest, Credentials),
    Txn(pb::TxnRequest, Credentials),
}

impl ReadStep {
    /// Approximate memory use in bytes.
    pub fn bytes(&self) -> usize {
        let request_bytes = match self {
            ReadStep::Range(request, _) | ReadStep::Stream(request, _) => request.encoded_len(),
            ReadStep::Txn(request, _) => {
                let items = request.compare.len() + request.success.len() + request.failure.len();
                request.encoded_len() + items * size_of::<pb::RequestOp>()
            }
        };
        size_of::<ReadStep>() + request_bytes
    }
}

/// The part of a response that a reader thread builds.
#[derive(Debug)]
pub enum FetchStep {
    /// A unary response, or its first chunk. The request of a `Range` call is kept for the slow-request log.
    Response(Option<pb::RangeRequest>),
    NextChunk,
    StreamMessage {
        stream: Box<RangeStream>,
        is_last: bool,
    },
}

#[derive(Debug)]
pub enum LeaseStep {
    /// Retry the oldest unanswered lease renewal of a keep-alive stream.
    Renew,
    /// Forward the oldest unanswered lease renewals of a keep-alive stream to the leader.
    Forward(Renewals),
    /// Serve the lease renewals that a follower has forwarded, once a read index has confirmed that this member still leads.
    RenewForPeer(Renewals, Confirmation),
    /// As the leader, answer a `LeaseTimeToLive` request that a follower has forwarded. This step does not wait for
    /// another read index to confirm that this member still leads.
    ConfirmedTimeToLive(pb::LeaseTimeToLiveRequest),
    TimeToLive(pb::LeaseTimeToLiveRequest, Credentials),
}

#[derive(Debug)]
pub enum AuthStep {
    /// A login waits three times: for a read index, for the password comparison and for its proposal.
    Login(Box<Login>),
    SendSignedToken,
    /// Answer `AuthStatus` from the local state, without a proposal.
    Status,
    /// Propose this request once its password is hashed.
    ProposeWithHash(Box<(auth::Request, Credentials)>),
    /// Check that an applied `RoleGrantPermission` has taken effect.
    VerifyGrant(Box<Grant>),
}

pub struct Login {
    pub request: pb::AuthenticateRequest,
    /// The auth revision at which the password hash was read.
    pub revision: u64,
}

/// Prints only the user name, so that the password cannot reach a log.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "login of {:?}", self.request.name)
    }
}

#[derive(Debug)]
pub struct Grant {
    pub request: pb::AuthRoleGrantPermissionRequest,
    pub caller: auth::Caller,
}

#[derive(Debug)]
pub enum ClusterStep {
    List,
    Add { id: MemberId },
    Remove,
    Update,
    Promote { id: MemberId, caller: Forwarded },
}

#[derive(Clone, Copy, Debug)]
pub enum DowngradeStep {
    Request(DowngradeAction, Version),
    /// Tell another member whether a downgrade is enabled.
    ReportEnabled,
}

#[derive(Debug)]
pub enum MaintenanceStep {
    Hash,
    StartBackup,
    /// Send the next chunks of a `Snapshot` response, each of which carries this storage version.
    SendBackup {
        version: String,
    },
    MoveLeader,
}

macro_rules! continuation_from {
    ($($step:ident => $variant:ident,)*) => {$(
        impl From<$step> for Continuation {
            fn from(step: $step) -> Continuation {
                Continuation::$variant(step)
            }
        }
    )*};
}

continuation_from! {
    ReadStep => Read,
    LeaseStep => Lease,
    AuthStep => Auth,
    ClusterStep => Cluster,
    DowngradeStep => Downgrade,
    MaintenanceStep => Maintenance,
}
