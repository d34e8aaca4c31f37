//! The table of RPCs. The server, the JSON gateway, the client, the proxy and the metrics all take their methods from it.
//!
//! A row has, in this order:
//!
//! 1. The variant of [`Rpc`], and the gRPC path.
//! 2. The [`Role`] that every call needs.
//! 3. `retryable` if a client sends the call again after `Unavailable`, even though the first attempt may have been
//!    applied, and otherwise `once`. The classification is clientv3's.
//! 4. The JSON gateway's paths, without `/v3/`.
//! 5. The constant by which a client calls the method, with its [`Kind`] and its message types.
//!
//! Tests compare the table with the `.proto` files and `contract/api-services.tsv`.

mod typed;

pub use typed::{Bidirectional, ServerStreaming, Unary};

use crate::{etcdserverpb as pb, health, v3electionpb as election, v3lockpb as lock};

/// The permission that a request needs while authentication is enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Anyone,
    /// Any authenticated user.
    User,
    /// A user with the role `root`.
    Root,
    /// The permission depends on the request. The handler checks it, or the state machine when it applies the entry.
    ByRequest,
}

/// Says which sides of a call are streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Unary,
    ServerStreaming,
    Bidirectional,
}

impl Kind {
    /// The value of the metrics' label `grpc_type`.
    pub const fn label(self) -> &'static str {
        match self {
            Kind::Unary => "unary",
            Kind::ServerStreaming => "server_stream",
            Kind::Bidirectional => "bidi_stream",
        }
    }
}

macro_rules! is_retryable {
    (retryable) => {
        true
    };
    (once) => {
        false
    };
}

macro_rules! rpcs {
    ($(
        $rpc:ident $path:literal $role:ident $retry:ident [$($gateway:literal),*]
        $constant:ident: $kind:ident<$request:ty, $response:ty>;
    )*) => {
        /// A method of the client API.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rpc { $($rpc,)* }

        impl Rpc {
            /// All methods. The RPC server identifies a method by its index in this list.
            pub const ALL: &[Rpc] = &[$(Rpc::$rpc,)*];

            pub fn with_path(path: &str) -> Option<Rpc> {
                match path {
                    $($path => Some(Rpc::$rpc),)*
                    _ => None,
                }
            }

            /// For example `/etcdserverpb.KV/Put`.
            pub const fn path(self) -> &'static str {
                match self { $(Rpc::$rpc => $path,)* }
            }

            pub const fn kind(self) -> Kind {
                match self { $(Rpc::$rpc => Kind::$kind,)* }
            }

            pub const fn role(self) -> Role {
                match self { $(Rpc::$rpc => Role::$role,)* }
            }

            pub const fn is_retryable(self) -> bool {
                match self { $(Rpc::$rpc => is_retryable!($retry),)* }
            }

            /// The JSON gateway's paths for this method, without `/v3/`.
            pub const fn gateway_paths(self) -> &'static [&'static str] {
                match self { $(Rpc::$rpc => &[$($gateway),*],)* }
            }
        }

        $(pub const $constant: $kind<$request, $response> = $kind::of(Rpc::$rpc);)*
    };
}

rpcs! {
    Range "/etcdserverpb.KV/Range" ByRequest retryable ["kv/range"]
        RANGE: Unary<pb::RangeRequest, pb::RangeResponse>;
    RangeStream "/etcdserverpb.KV/RangeStream" ByRequest once []
        RANGE_STREAM: ServerStreaming<pb::RangeRequest, pb::RangeStreamResponse>;
    Put "/etcdserverpb.KV/Put" ByRequest once ["kv/put"]
        PUT: Unary<pb::PutRequest, pb::PutResponse>;
    DeleteRange "/etcdserverpb.KV/DeleteRange" ByRequest once ["kv/deleterange"]
        DELETE_RANGE: Unary<pb::DeleteRangeRequest, pb::DeleteRangeResponse>;
    Txn "/etcdserverpb.KV/Txn" ByRequest once ["kv/txn"]
        TXN: Unary<pb::TxnRequest, pb::TxnResponse>;
    Compact "/etcdserverpb.KV/Compact" Root once ["kv/compaction"]
        COMPACT: Unary<pb::CompactionRequest, pb::CompactionResponse>;

    Watch "/etcdserverpb.Watch/Watch" ByRequest once ["watch"]
        WATCH: Bidirectional<pb::WatchRequest, pb::WatchResponse>;

    LeaseGrant "/etcdserverpb.Lease/LeaseGrant" User retryable ["lease/grant"]
        LEASE_GRANT: Unary<pb::LeaseGrantRequest, pb::LeaseGrantResponse>;
    LeaseRevoke "/etcdserverpb.Lease/LeaseRevoke" User retryable ["lease/revoke", "kv/lease/revoke"]
        LEASE_REVOKE: Unary<pb::LeaseRevokeRequest, pb::LeaseRevokeResponse>;
    LeaseKeepAlive "/etcdserverpb.Lease/LeaseKeepAlive" ByRequest once ["lease/keepalive"]
        LEASE_KEEP_ALIVE: Bidirectional<pb::LeaseKeepAliveRequest, pb::LeaseKeepAliveResponse>;
    LeaseTimeToLive "/etcdserverpb.Lease/LeaseTimeToLive" User retryable ["lease/timetolive", "kv/lease/timetolive"]
        LEASE_TIME_TO_LIVE: Unary<pb::LeaseTimeToLiveRequest, pb::LeaseTimeToLiveResponse>;
    LeaseLeases "/etcdserverpb.Lease/LeaseLeases" User retryable ["lease/leases", "kv/lease/leases"]
        LEASE_LEASES: Unary<pb::LeaseLeasesRequest, pb::LeaseLeasesResponse>;

    MemberAdd "/etcdserverpb.Cluster/MemberAdd" ByRequest once ["cluster/member/add"]
        MEMBER_ADD: Unary<pb::MemberAddRequest, pb::MemberAddResponse>;
    MemberRemove "/etcdserverpb.Cluster/MemberRemove" Root once ["cluster/member/remove"]
        MEMBER_REMOVE: Unary<pb::MemberRemoveRequest, pb::MemberRemoveResponse>;
    MemberUpdate "/etcdserverpb.Cluster/MemberUpdate" Root once ["cluster/member/update"]
        MEMBER_UPDATE: Unary<pb::MemberUpdateRequest, pb::MemberUpdateResponse>;
    MemberList "/etcdserverpb.Cluster/MemberList" User retryable ["cluster/member/list"]
        MEMBER_LIST: Unary<pb::MemberListRequest, pb::MemberListResponse>;
    MemberPromote "/etcdserverpb.Cluster/MemberPromote" Root once ["cluster/member/promote"]
        MEMBER_PROMOTE: Unary<pb::MemberPromoteRequest, pb::MemberPromoteResponse>;

    Alarm "/etcdserverpb.Maintenance/Alarm" ByRequest retryable ["maintenance/alarm"]
        ALARM: Unary<pb::AlarmRequest, pb::AlarmResponse>;
    Status "/etcdserverpb.Maintenance/Status" User retryable ["maintenance/status"]
        STATUS: Unary<pb::StatusRequest, pb::StatusResponse>;
    Defragment "/etcdserverpb.Maintenance/Defragment" Root once ["maintenance/defragment"]
        DEFRAGMENT: Unary<pb::DefragmentRequest, pb::DefragmentResponse>;
    Hash "/etcdserverpb.Maintenance/Hash" Root retryable ["maintenance/hash"]
        HASH: Unary<pb::HashRequest, pb::HashResponse>;
    HashKv "/etcdserverpb.Maintenance/HashKV" Root retryable ["maintenance/hashkv"]
        HASH_KV: Unary<pb::HashKvRequest, pb::HashKvResponse>;
    MoveLeader "/etcdserverpb.Maintenance/MoveLeader" Root retryable ["maintenance/transfer-leadership"]
        MOVE_LEADER: Unary<pb::MoveLeaderRequest, pb::MoveLeaderResponse>;
    Downgrade "/etcdserverpb.Maintenance/Downgrade" Root once ["maintenance/downgrade"]
        DOWNGRADE: Unary<pb::DowngradeRequest, pb::DowngradeResponse>;
    Snapshot "/etcdserverpb.Maintenance/Snapshot" Root retryable ["maintenance/snapshot"]
        SNAPSHOT: ServerStreaming<pb::SnapshotRequest, pb::SnapshotResponse>;

    AuthEnable "/etcdserverpb.Auth/AuthEnable" ByRequest once ["auth/enable"]
        AUTH_ENABLE: Unary<pb::AuthEnableRequest, pb::AuthEnableResponse>;
    AuthDisable "/etcdserverpb.Auth/AuthDisable" ByRequest once ["auth/disable"]
        AUTH_DISABLE: Unary<pb::AuthDisableRequest, pb::AuthDisableResponse>;
    AuthStatus "/etcdserverpb.Auth/AuthStatus" ByRequest once ["auth/status"]
        AUTH_STATUS: Unary<pb::AuthStatusRequest, pb::AuthStatusResponse>;
    Authenticate "/etcdserverpb.Auth/Authenticate" Anyone once ["auth/authenticate"]
        AUTHENTICATE: Unary<pb::AuthenticateRequest, pb::AuthenticateResponse>;
    UserAdd "/etcdserverpb.Auth/UserAdd" ByRequest once ["auth/user/add"]
        USER_ADD: Unary<pb::AuthUserAddRequest, pb::AuthUserAddResponse>;
    UserGet "/etcdserverpb.Auth/UserGet" ByRequest retryable ["auth/user/get"]
        USER_GET: Unary<pb::AuthUserGetRequest, pb::AuthUserGetResponse>;
    UserList "/etcdserverpb.Auth/UserList" ByRequest retryable ["auth/user/list"]
        USER_LIST: Unary<pb::AuthUserListRequest, pb::AuthUserListResponse>;
    UserDelete "/etcdserverpb.Auth/UserDelete" ByRequest once ["auth/user/delete"]
        USER_DELETE: Unary<pb::AuthUserDeleteRequest, pb::AuthUserDeleteResponse>;
    UserChangePassword "/etcdserverpb.Auth/UserChangePassword" ByRequest once ["auth/user/changepw"]
        USER_CHANGE_PASSWORD: Unary<pb::AuthUserChangePasswordRequest, pb::AuthUserChangePasswordResponse>;
    UserGrantRole "/etcdserverpb.Auth/UserGrantRole" ByRequest once ["auth/user/grant"]
        USER_GRANT_ROLE: Unary<pb::AuthUserGrantRoleRequest, pb::AuthUserGrantRoleResponse>;
    UserRevokeRole "/etcdserverpb.Auth/UserRevokeRole" ByRequest once ["auth/user/revoke"]
        USER_REVOKE_ROLE: Unary<pb::AuthUserRevokeRoleRequest, pb::AuthUserRevokeRoleResponse>;
    RoleAdd "/etcdserverpb.Auth/RoleAdd" ByRequest once ["auth/role/add"]
        ROLE_ADD: Unary<pb::AuthRoleAddRequest, pb::AuthRoleAddResponse>;
    RoleGet "/etcdserverpb.Auth/RoleGet" ByRequest retryable ["auth/role/get"]
        ROLE_GET: Unary<pb::AuthRoleGetRequest, pb::AuthRoleGetResponse>;
    RoleList "/etcdserverpb.Auth/RoleList" ByRequest retryable ["auth/role/list"]
        ROLE_LIST: Unary<pb::AuthRoleListRequest, pb::AuthRoleListResponse>;
    RoleDelete "/etcdserverpb.Auth/RoleDelete" ByRequest once ["auth/role/delete"]
        ROLE_DELETE: Unary<pb::AuthRoleDeleteRequest, pb::AuthRoleDeleteResponse>;
    RoleGrantPermission "/etcdserverpb.Auth/RoleGrantPermission" ByRequest once ["auth/role/grant"]
        ROLE_GRANT_PERMISSION: Unary<pb::AuthRoleGrantPermissionRequest, pb::AuthRoleGrantPermissionResponse>;
    RoleRevokePermission "/etcdserverpb.Auth/RoleRevokePermission" ByRequest once ["auth/role/revoke"]
        ROLE_REVOKE_PERMISSION: Unary<pb::AuthRoleRevokePermissionRequest, pb::AuthRoleRevokePermissionResponse>;

    Lock "/v3lockpb.Lock/Lock" ByRequest once ["lock/lock"]
        LOCK: Unary<lock::LockRequest, lock::LockResponse>;
    Unlock "/v3lockpb.Lock/Unlock" ByRequest once ["lock/unlock"]
        UNLOCK: Unary<lock::UnlockRequest, lock::UnlockResponse>;

    Campaign "/v3electionpb.Election/Campaign" ByRequest once ["election/campaign"]
        CAMPAIGN: Unary<election::CampaignRequest, election::CampaignResponse>;
    Proclaim "/v3electionpb.Election/Proclaim" ByRequest once ["election/proclaim"]
        PROCLAIM: Unary<election::ProclaimRequest, election::ProclaimResponse>;
    Leader "/v3electionpb.Election/Leader" ByRequest retryable ["election/leader"]
        LEADER: Unary<election::LeaderRequest, election::LeaderResponse>;
    Observe "/v3electionpb.Election/Observe" ByRequest once ["election/observe"]
        OBSERVE: ServerStreaming<election::LeaderRequest, election::LeaderResponse>;
    Resign "/v3electionpb.Election/Resign" ByRequest once ["election/resign"]
        RESIGN: Unary<election::ResignRequest, election::ResignResponse>;

    HealthCheck "/grpc.health.v1.Health/Check" Anyone once []
        HEALTH_CHECK: Unary<health::HealthCheckRequest, health::HealthCheckResponse>;
    HealthList "/grpc.health.v1.Health/List" Anyone once []
        HEALTH_LIST: Unary<health::HealthListRequest, health::HealthListResponse>;
    HealthWatch "/grpc.health.v1.Health/Watch" Anyone once []
        HEALTH_WATCH: ServerStreaming<health::HealthCheckRequest, health::HealthCheckResponse>;
}

impl Rpc {
    /// For example `etcdserverpb.KV`.
    pub fn service(self) -> &'static str {
        let (service, _) = self.split_path();
        service
    }

    /// The name within the service, for example `Put`.
    pub fn name(self) -> &'static str {
        let (_, name) = self.split_path();
        name
    }

    fn split_path(self) -> (&'static str, &'static str) {
        self.path()[1..].split_once('/').expect("a path is /service/method")
    }
}
