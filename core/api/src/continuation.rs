//! The steps at which waiting calls resume, grouped by service. Steps are enum values instead of boxed closures, so
//! most waits need no allocation.

use crate::{
    auth::credentials::{Credentials, Forwarded},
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
    Propose(Box<Postponed>),
    Read(ReadStep),
    Fetch {
        step: FetchStep,
        /// Dropping this tells the reader thread to skip the job.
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
    /// A lock or election call. Its wait only tracks the client's deadline.
    Recipe,
}

/// A proposal that waits for a read index, as a field of a log entry.
#[derive(Debug)]
pub struct Postponed {
    pub field: u32,
    pub body: Vec<u8>,
    pub credentials: Credentials,
    /// The client's deadline, and whether the server sets one too.
    pub client_at: Option<Time>,
    pub is_limited: bool,
    pub _charge: call::Charge,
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
            ReadStep::Txn(request, _) => request.encoded_len(),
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
    /// Try the oldest request of a keep-alive stream again.
    Renew,
    /// Have the leader renew the oldest requests of a stream.
    Forward(Renewals),
    /// Serve the renewals that a follower has forwarded.
    RenewForPeer(Renewals, Confirmation),
    /// Tell a follower a lease's TTL. The leadership is confirmed already.
    ConfirmedTimeToLive(pb::LeaseTimeToLiveRequest),
    TimeToLive(pb::LeaseTimeToLiveRequest, Credentials),
}

#[derive(Debug)]
pub enum AuthStep {
    /// A login waits three times: for a read index, for the password comparison and for its proposal.
    Login(Box<Login>),
    SendSignedToken,
    /// Answer `AuthStatus` from the local state.
    Status,
    /// Propose this request once its password is hashed.
    ProposeWithHash(Box<(auth::Request, Credentials)>),
    /// Check that an applied grant has taken effect.
    VerifyGrant(Box<Grant>),
}

pub struct Login {
    pub request: pb::AuthenticateRequest,
    /// The auth revision at which the password hash was read.
    pub revision: u64,
}

/// Omits the password.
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
    /// Send the next chunks of a backup, each of which carries this storage version.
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
