//! The properties of gRPC methods that only the server needs. [`proto::method`] has the table of methods.

use crate::status;
use call::{CallId, Method, Status};
use member::Member;
use prost::Message;
use proto::{
    etcdserverpb::RangeRequest,
    method::{Kind, Rpc},
};
use state::Op;

/// Returns the method table for the RPC server, in the order of [`Rpc::ALL`].
pub fn table() -> Vec<Method> {
    let method = |rpc: &Rpc| Method { path: rpc.path(), client_stream: rpc.kind() == Kind::Bidirectional };
    Rpc::ALL.iter().map(method).collect()
}

/// Returns the label under which the metrics time this method's proposals, or `None` if they are not timed.
pub fn op(rpc: Rpc) -> Option<Op> {
    Some(match rpc {
        Rpc::Put => Op::Put,
        Rpc::DeleteRange => Op::DeleteRange,
        Rpc::Txn => Op::Txn,
        Rpc::Compact => Op::Compaction,
        Rpc::LeaseGrant => Op::LeaseGrant,
        Rpc::LeaseRevoke => Op::LeaseRevoke,
        Rpc::Alarm => Op::Alarm,
        Rpc::Downgrade => Op::DowngradeInfoSet,
        Rpc::AuthEnable => Op::AuthEnable,
        Rpc::AuthDisable => Op::AuthDisable,
        Rpc::AuthStatus => Op::AuthStatus,
        Rpc::Authenticate => Op::Authenticate,
        Rpc::UserAdd => Op::AuthUserAdd,
        Rpc::UserGet => Op::AuthUserGet,
        Rpc::UserList => Op::AuthUserList,
        Rpc::UserDelete => Op::AuthUserDelete,
        Rpc::UserChangePassword => Op::AuthUserChangePassword,
        Rpc::UserGrantRole => Op::AuthUserGrantRole,
        Rpc::UserRevokeRole => Op::AuthUserRevokeRole,
        Rpc::RoleAdd => Op::AuthRoleAdd,
        Rpc::RoleGet => Op::AuthRoleGet,
        Rpc::RoleList => Op::AuthRoleList,
        Rpc::RoleDelete => Op::AuthRoleDelete,
        Rpc::RoleGrantPermission => Op::AuthRoleGrantPermission,
        Rpc::RoleRevokePermission => Op::AuthRoleRevokePermission,
        _ => return None,
    })
}

/// True for a stream, lock or election call, which makes further requests after it has started. Such a call keeps its
/// credentials even while authentication is off, because authentication may be enabled meanwhile.
pub fn makes_later_requests(rpc: Rpc) -> bool {
    use Rpc::{Campaign, Leader, Lock, Observe, Proclaim, Resign, Unlock};
    rpc.kind() == Kind::Bidirectional
        || matches!(rpc, Lock | Unlock | Campaign | Proclaim | Leader | Observe | Resign)
}

/// Refuses a gRPC call to a learner, as etcd does, except `Status`, `Snapshot` and serializable ranges. clientv3 then
/// tries another member.
///
/// The clients of the JSON gateway, such as Patroni, stay with a member that answers. So a learner serves them like any
/// follower. It has caught up by then, since its port opens only after it has applied an entry of its own.
pub fn check_learner(id: CallId, rpc: Rpc, body: &[u8], member: &Member) -> Result<(), Status> {
    if !member.is_learner() || id.is_json() {
        return Ok(());
    }

    let allowed = match rpc {
        Rpc::Status | Rpc::Snapshot => true,
        Rpc::Range => RangeRequest::decode(body).is_ok_and(|request| request.serializable),
        _ => false,
    };
    if allowed { Ok(()) } else { Err(status::learner()) }
}
