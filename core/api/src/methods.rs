//! The table of gRPC methods that a member serves.

use crate::status;
use call::{Method, Status};
use member::Member;
use prost::Message;
use proto::etcdserverpb::RangeRequest;
use state::Op;

macro_rules! methods {
    ($($route:ident $path:literal $client_stream:literal,)*) => {
        /// A served method.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Route { $($route,)* }

        const ROUTES: &[Route] = &[$(Route::$route,)*];

        impl Route {
            pub fn path(self) -> &'static str {
                match self { $(Route::$route => $path,)* }
            }
        }

        /// Returns the method table for the RPC server. That server's events identify a method by its index here.
        pub fn table() -> Vec<Method> {
            vec![$(Method { path: $path, client_stream: $client_stream },)*]
        }
    };
}

methods! {
    Range "/etcdserverpb.KV/Range" false,
    RangeStream "/etcdserverpb.KV/RangeStream" false,
    Put "/etcdserverpb.KV/Put" false,
    DeleteRange "/etcdserverpb.KV/DeleteRange" false,
    Txn "/etcdserverpb.KV/Txn" false,
    Compact "/etcdserverpb.KV/Compact" false,
    Watch "/etcdserverpb.Watch/Watch" true,
    LeaseGrant "/etcdserverpb.Lease/LeaseGrant" false,
    LeaseRevoke "/etcdserverpb.Lease/LeaseRevoke" false,
    LeaseKeepAlive "/etcdserverpb.Lease/LeaseKeepAlive" true,
    LeaseTimeToLive "/etcdserverpb.Lease/LeaseTimeToLive" false,
    LeaseLeases "/etcdserverpb.Lease/LeaseLeases" false,
    MemberAdd "/etcdserverpb.Cluster/MemberAdd" false,
    MemberRemove "/etcdserverpb.Cluster/MemberRemove" false,
    MemberUpdate "/etcdserverpb.Cluster/MemberUpdate" false,
    MemberList "/etcdserverpb.Cluster/MemberList" false,
    MemberPromote "/etcdserverpb.Cluster/MemberPromote" false,
    Alarm "/etcdserverpb.Maintenance/Alarm" false,
    Status "/etcdserverpb.Maintenance/Status" false,
    Defragment "/etcdserverpb.Maintenance/Defragment" false,
    Hash "/etcdserverpb.Maintenance/Hash" false,
    HashKv "/etcdserverpb.Maintenance/HashKV" false,
    MoveLeader "/etcdserverpb.Maintenance/MoveLeader" false,
    Downgrade "/etcdserverpb.Maintenance/Downgrade" false,
    Snapshot "/etcdserverpb.Maintenance/Snapshot" false,
    AuthEnable "/etcdserverpb.Auth/AuthEnable" false,
    AuthDisable "/etcdserverpb.Auth/AuthDisable" false,
    AuthStatus "/etcdserverpb.Auth/AuthStatus" false,
    Authenticate "/etcdserverpb.Auth/Authenticate" false,
    UserAdd "/etcdserverpb.Auth/UserAdd" false,
    UserGet "/etcdserverpb.Auth/UserGet" false,
    UserList "/etcdserverpb.Auth/UserList" false,
    UserDelete "/etcdserverpb.Auth/UserDelete" false,
    UserChangePassword "/etcdserverpb.Auth/UserChangePassword" false,
    UserGrantRole "/etcdserverpb.Auth/UserGrantRole" false,
    UserRevokeRole "/etcdserverpb.Auth/UserRevokeRole" false,
    RoleAdd "/etcdserverpb.Auth/RoleAdd" false,
    RoleGet "/etcdserverpb.Auth/RoleGet" false,
    RoleList "/etcdserverpb.Auth/RoleList" false,
    RoleDelete "/etcdserverpb.Auth/RoleDelete" false,
    RoleGrantPermission "/etcdserverpb.Auth/RoleGrantPermission" false,
    RoleRevokePermission "/etcdserverpb.Auth/RoleRevokePermission" false,
    Lock "/v3lockpb.Lock/Lock" false,
    Unlock "/v3lockpb.Lock/Unlock" false,
    Campaign "/v3electionpb.Election/Campaign" false,
    Proclaim "/v3electionpb.Election/Proclaim" false,
    Leader "/v3electionpb.Election/Leader" false,
    Observe "/v3electionpb.Election/Observe" false,
    Resign "/v3electionpb.Election/Resign" false,
    HealthCheck "/grpc.health.v1.Health/Check" false,
    HealthList "/grpc.health.v1.Health/List" false,
    HealthWatch "/grpc.health.v1.Health/Watch" false,
}

impl Route {
    pub fn of(method: usize) -> Route {
        ROUTES[method]
    }

    /// Returns the label under which the metrics time this method's proposals, or `None` if they are not timed.
    pub fn op(self) -> Option<Op> {
        Some(match self {
            Route::Put => Op::Put,
            Route::DeleteRange => Op::DeleteRange,
            Route::Txn => Op::Txn,
            Route::Compact => Op::Compaction,
            Route::LeaseGrant => Op::LeaseGrant,
            Route::LeaseRevoke => Op::LeaseRevoke,
            Route::Alarm => Op::Alarm,
            Route::Downgrade => Op::DowngradeInfoSet,
            Route::AuthEnable => Op::AuthEnable,
            Route::AuthDisable => Op::AuthDisable,
            Route::AuthStatus => Op::AuthStatus,
            Route::Authenticate => Op::Authenticate,
            Route::UserAdd => Op::AuthUserAdd,
            Route::UserGet => Op::AuthUserGet,
            Route::UserList => Op::AuthUserList,
            Route::UserDelete => Op::AuthUserDelete,
            Route::UserChangePassword => Op::AuthUserChangePassword,
            Route::UserGrantRole => Op::AuthUserGrantRole,
            Route::UserRevokeRole => Op::AuthUserRevokeRole,
            Route::RoleAdd => Op::AuthRoleAdd,
            Route::RoleGet => Op::AuthRoleGet,
            Route::RoleList => Op::AuthRoleList,
            Route::RoleDelete => Op::AuthRoleDelete,
            Route::RoleGrantPermission => Op::AuthRoleGrantPermission,
            Route::RoleRevokePermission => Op::AuthRoleRevokePermission,
            _ => return None,
        })
    }

    /// A learner serves only `Status`, `Snapshot` and serializable ranges.
    pub fn check_learner(self, body: &[u8], member: &Member) -> Result<(), Status> {
        let own = member.settings().member_id;
        if member.state().members().get(own).is_none_or(|member| !member.is_learner) {
            return Ok(());
        }
        let allowed = match self {
            Route::Status | Route::Snapshot => true,
            Route::Range => RangeRequest::decode(body).is_ok_and(|request| request.serializable),
            _ => false,
        };
        if allowed { Ok(()) } else { Err(status::learner()) }
    }
}
