//! Decides which calls fail, and with which status, while the member's data does not advance.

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
    /// Returns the status that ends a call, or `None` if the call goes on.
    pub fn status(self, requires_leader: bool) -> Option<Status> {
        match self {
            // After any other `Unavailable`, Go's client opens its watch again, and does not tell the application.
            _ if requires_leader => Some(status::no_leader()),
            Outage::NoLeader => None,
            Outage::Refusal(refusal) => Some(status::refuses_clients(refusal)),
        }
    }
}

/// True for a call that an operator needs to examine, save or replace a member that refuses clients.
pub fn is_for_operator(rpc: Rpc, body: &[u8], refusal: ClientRefusal) -> bool {
    match rpc {
        Rpc::Status | Rpc::Hash | Rpc::HashKv | Rpc::Snapshot | Rpc::Defragment => true,
        Rpc::MemberAdd | Rpc::MemberRemove | Rpc::MemberUpdate | Rpc::MemberPromote => true,
        // A linearizable list would wait until its deadline. After a refusal, the client asks another member.
        Rpc::MemberList => MemberListRequest::decode(body).is_ok_and(|request| !request.linearizable),
        // A failed liveness probe would restart the member again and again.
        Rpc::HealthCheck | Rpc::HealthList | Rpc::HealthWatch => true,
        // The operator chooses a side by its keys. A read that names its revision cannot be stale.
        Rpc::Range if refusal == ClientRefusal::Outvoted => {
            RangeRequest::decode(body).is_ok_and(|request| request.serializable && request.revision > 0)
        }
        _ => false,
    }
}
