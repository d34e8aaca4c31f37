//! Decides which calls fail, and with which status, while the member has no leader or refuses clients because its data
//! cannot be trusted.

use crate::status;
use call::Status;
use messages::refusal::ClientRefusal;
use prost::Message;
use proto::{
    etcdserverpb::{MemberListRequest, RangeRequest},
    method::Rpc,
};

#[derive(Clone, Copy, Debug)]
pub enum Outage {
    NoLeader,
    Refusal(ClientRefusal),
}

impl Outage {
    /// Returns the error with which a call fails during this outage, or `None` if the call may continue.
    pub fn status(self, requires_leader: bool) -> Option<Status> {
        match self {
            // A call that requires a leader always gets "no leader". After any other `Unavailable` error, Go's client
            // reopens its watch without telling the application.
            _ if requires_leader => Some(status::no_leader()),
            Outage::NoLeader => None,
            Outage::Refusal(refusal) => Some(status::refuses_clients(refusal)),
        }
    }
}

/// True for a call that is still served while the member refuses clients, because an operator needs it to examine, back up
/// or replace the member.
pub fn is_for_operator(rpc: Rpc, body: &[u8], refusal: ClientRefusal) -> bool {
    match rpc {
        Rpc::Status | Rpc::Hash | Rpc::HashKv | Rpc::Snapshot | Rpc::Defragment => true,
        Rpc::MemberAdd | Rpc::MemberRemove | Rpc::MemberUpdate | Rpc::MemberPromote => true,
        // Serve only a serializable `MemberList`. A linearizable one would hang until its deadline, whereas a refusal makes
        // the client ask another member.
        Rpc::MemberList => MemberListRequest::decode(body).is_ok_and(|request| !request.linearizable),
        // Serve health checks, because a failed liveness probe would restart the member again and again.
        Rpc::HealthCheck | Rpc::HealthList | Rpc::HealthWatch => true,
        // Some operator calls need a token for the user `root`. A member whose data differs from the majority's (`Outvoted`)
        // usually still applies the log, so it can still process a login.
        Rpc::Authenticate => refusal == ClientRefusal::Outvoted,
        // When the members' data has diverged, the operator compares their keys to decide which data to keep. Allow
        // serializable reads at an explicit revision, which cannot return stale data.
        Rpc::Range if refusal == ClientRefusal::Outvoted => {
            RangeRequest::decode(body).is_ok_and(|request| request.serializable && request.revision > 0)
        }
        _ => false,
    }
}
