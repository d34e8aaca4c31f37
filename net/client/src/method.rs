//! Every RPC of the API: its path, its message types, and whether it is retryable.
//!
//! A *retryable* method is sent again after `Unavailable`, even though the first attempt may have been applied. The
//! paths are those of `contract/api-services.tsv`; the classification is clientv3's.

use std::marker::PhantomData;

use proto::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock};

use crate::raw::Raw;

/// A method with one request and one response.
#[derive(Debug)]
pub struct Unary<Req, Resp> {
    pub path: &'static str,
    pub retryable: bool,
    types: PhantomData<fn(Req) -> Resp>,
}

/// A method with one request and a stream of responses.
#[derive(Debug)]
pub struct ServerStreaming<Req, Resp> {
    pub path: &'static str,
    /// True if the stream may be reopened until its first response arrives.
    pub retryable: bool,
    types: PhantomData<fn(Req) -> Resp>,
}

/// A method with a stream in each direction.
#[derive(Debug)]
pub struct Bidirectional<Req, Resp> {
    pub path: &'static str,
    types: PhantomData<fn(Req) -> Resp>,
}

impl<Req, Resp> Unary<Req, Resp> {
    const fn retryable(path: &'static str) -> Self {
        Unary { path, retryable: true, types: PhantomData }
    }

    /// Defines a method that is not retryable.
    const fn once(path: &'static str) -> Self {
        Unary { path, retryable: false, types: PhantomData }
    }

    /// Returns this method with undecoded messages, for forwarding.
    #[must_use]
    pub const fn raw(&self) -> Unary<Raw, Raw> {
        Unary { path: self.path, retryable: self.retryable, types: PhantomData }
    }
}

impl<Req, Resp> ServerStreaming<Req, Resp> {
    const fn new(path: &'static str, retryable: bool) -> Self {
        ServerStreaming { path, retryable, types: PhantomData }
    }

    /// As [`Unary::raw`].
    #[must_use]
    pub const fn raw(&self) -> ServerStreaming<Raw, Raw> {
        ServerStreaming { path: self.path, retryable: self.retryable, types: PhantomData }
    }
}

impl<Req, Resp> Bidirectional<Req, Resp> {
    const fn new(path: &'static str) -> Self {
        Bidirectional { path, types: PhantomData }
    }
}

pub const RANGE: Unary<pb::RangeRequest, pb::RangeResponse> = Unary::retryable("/etcdserverpb.KV/Range");
pub const RANGE_STREAM: ServerStreaming<pb::RangeRequest, pb::RangeStreamResponse> =
    ServerStreaming::new("/etcdserverpb.KV/RangeStream", false);
pub const PUT: Unary<pb::PutRequest, pb::PutResponse> = Unary::once("/etcdserverpb.KV/Put");
pub const DELETE_RANGE: Unary<pb::DeleteRangeRequest, pb::DeleteRangeResponse> =
    Unary::once("/etcdserverpb.KV/DeleteRange");
pub const TXN: Unary<pb::TxnRequest, pb::TxnResponse> = Unary::once("/etcdserverpb.KV/Txn");
pub const COMPACT: Unary<pb::CompactionRequest, pb::CompactionResponse> =
    Unary::once("/etcdserverpb.KV/Compact");
pub const WATCH: Bidirectional<pb::WatchRequest, pb::WatchResponse> =
    Bidirectional::new("/etcdserverpb.Watch/Watch");
pub const LEASE_GRANT: Unary<pb::LeaseGrantRequest, pb::LeaseGrantResponse> =
    Unary::retryable("/etcdserverpb.Lease/LeaseGrant");
pub const LEASE_REVOKE: Unary<pb::LeaseRevokeRequest, pb::LeaseRevokeResponse> =
    Unary::retryable("/etcdserverpb.Lease/LeaseRevoke");
pub const LEASE_KEEP_ALIVE: Bidirectional<pb::LeaseKeepAliveRequest, pb::LeaseKeepAliveResponse> =
    Bidirectional::new("/etcdserverpb.Lease/LeaseKeepAlive");
pub const LEASE_TIME_TO_LIVE: Unary<pb::LeaseTimeToLiveRequest, pb::LeaseTimeToLiveResponse> =
    Unary::retryable("/etcdserverpb.Lease/LeaseTimeToLive");
pub const LEASE_LEASES: Unary<pb::LeaseLeasesRequest, pb::LeaseLeasesResponse> =
    Unary::retryable("/etcdserverpb.Lease/LeaseLeases");
pub const MEMBER_ADD: Unary<pb::MemberAddRequest, pb::MemberAddResponse> =
    Unary::once("/etcdserverpb.Cluster/MemberAdd");
pub const MEMBER_REMOVE: Unary<pb::MemberRemoveRequest, pb::MemberRemoveResponse> =
    Unary::once("/etcdserverpb.Cluster/MemberRemove");
pub const MEMBER_UPDATE: Unary<pb::MemberUpdateRequest, pb::MemberUpdateResponse> =
    Unary::once("/etcdserverpb.Cluster/MemberUpdate");
pub const MEMBER_LIST: Unary<pb::MemberListRequest, pb::MemberListResponse> =
    Unary::retryable("/etcdserverpb.Cluster/MemberList");
pub const MEMBER_PROMOTE: Unary<pb::MemberPromoteRequest, pb::MemberPromoteResponse> =
    Unary::once("/etcdserverpb.Cluster/MemberPromote");
pub const ALARM: Unary<pb::AlarmRequest, pb::AlarmResponse> =
    Unary::retryable("/etcdserverpb.Maintenance/Alarm");
pub const STATUS: Unary<pb::StatusRequest, pb::StatusResponse> =
    Unary::retryable("/etcdserverpb.Maintenance/Status");
pub const DEFRAGMENT: Unary<pb::DefragmentRequest, pb::DefragmentResponse> =
    Unary::once("/etcdserverpb.Maintenance/Defragment");
pub const HASH: Unary<pb::HashRequest, pb::HashResponse> = Unary::retryable("/etcdserverpb.Maintenance/Hash");
pub const HASH_KV: Unary<pb::HashKvRequest, pb::HashKvResponse> =
    Unary::retryable("/etcdserverpb.Maintenance/HashKV");
pub const SNAPSHOT: ServerStreaming<pb::SnapshotRequest, pb::SnapshotResponse> =
    ServerStreaming::new("/etcdserverpb.Maintenance/Snapshot", true);
pub const MOVE_LEADER: Unary<pb::MoveLeaderRequest, pb::MoveLeaderResponse> =
    Unary::retryable("/etcdserverpb.Maintenance/MoveLeader");
pub const DOWNGRADE: Unary<pb::DowngradeRequest, pb::DowngradeResponse> =
    Unary::once("/etcdserverpb.Maintenance/Downgrade");
pub const AUTH_ENABLE: Unary<pb::AuthEnableRequest, pb::AuthEnableResponse> =
    Unary::once("/etcdserverpb.Auth/AuthEnable");
pub const AUTH_DISABLE: Unary<pb::AuthDisableRequest, pb::AuthDisableResponse> =
    Unary::once("/etcdserverpb.Auth/AuthDisable");
pub const AUTH_STATUS: Unary<pb::AuthStatusRequest, pb::AuthStatusResponse> =
    Unary::once("/etcdserverpb.Auth/AuthStatus");
pub const AUTHENTICATE: Unary<pb::AuthenticateRequest, pb::AuthenticateResponse> =
    Unary::once("/etcdserverpb.Auth/Authenticate");
pub const USER_ADD: Unary<pb::AuthUserAddRequest, pb::AuthUserAddResponse> =
    Unary::once("/etcdserverpb.Auth/UserAdd");
pub const USER_GET: Unary<pb::AuthUserGetRequest, pb::AuthUserGetResponse> =
    Unary::retryable("/etcdserverpb.Auth/UserGet");
pub const USER_LIST: Unary<pb::AuthUserListRequest, pb::AuthUserListResponse> =
    Unary::retryable("/etcdserverpb.Auth/UserList");
pub const USER_DELETE: Unary<pb::AuthUserDeleteRequest, pb::AuthUserDeleteResponse> =
    Unary::once("/etcdserverpb.Auth/UserDelete");
pub const USER_CHANGE_PASSWORD: Unary<pb::AuthUserChangePasswordRequest, pb::AuthUserChangePasswordResponse> =
    Unary::once("/etcdserverpb.Auth/UserChangePassword");
pub const USER_GRANT_ROLE: Unary<pb::AuthUserGrantRoleRequest, pb::AuthUserGrantRoleResponse> =
    Unary::once("/etcdserverpb.Auth/UserGrantRole");
pub const USER_REVOKE_ROLE: Unary<pb::AuthUserRevokeRoleRequest, pb::AuthUserRevokeRoleResponse> =
    Unary::once("/etcdserverpb.Auth/UserRevokeRole");
pub const ROLE_ADD: Unary<pb::AuthRoleAddRequest, pb::AuthRoleAddResponse> =
    Unary::once("/etcdserverpb.Auth/RoleAdd");
pub const ROLE_GET: Unary<pb::AuthRoleGetRequest, pb::AuthRoleGetResponse> =
    Unary::retryable("/etcdserverpb.Auth/RoleGet");
pub const ROLE_LIST: Unary<pb::AuthRoleListRequest, pb::AuthRoleListResponse> =
    Unary::retryable("/etcdserverpb.Auth/RoleList");
pub const ROLE_DELETE: Unary<pb::AuthRoleDeleteRequest, pb::AuthRoleDeleteResponse> =
    Unary::once("/etcdserverpb.Auth/RoleDelete");
pub const ROLE_GRANT_PERMISSION: Unary<
    pb::AuthRoleGrantPermissionRequest,
    pb::AuthRoleGrantPermissionResponse,
> = Unary::once("/etcdserverpb.Auth/RoleGrantPermission");
pub const ROLE_REVOKE_PERMISSION: Unary<
    pb::AuthRoleRevokePermissionRequest,
    pb::AuthRoleRevokePermissionResponse,
> = Unary::once("/etcdserverpb.Auth/RoleRevokePermission");
pub const CAMPAIGN: Unary<election::CampaignRequest, election::CampaignResponse> =
    Unary::once("/v3electionpb.Election/Campaign");
pub const PROCLAIM: Unary<election::ProclaimRequest, election::ProclaimResponse> =
    Unary::once("/v3electionpb.Election/Proclaim");
pub const LEADER: Unary<election::LeaderRequest, election::LeaderResponse> =
    Unary::retryable("/v3electionpb.Election/Leader");
pub const OBSERVE: ServerStreaming<election::LeaderRequest, election::LeaderResponse> =
    ServerStreaming::new("/v3electionpb.Election/Observe", false);
pub const RESIGN: Unary<election::ResignRequest, election::ResignResponse> =
    Unary::once("/v3electionpb.Election/Resign");
pub const LOCK: Unary<lock::LockRequest, lock::LockResponse> = Unary::once("/v3lockpb.Lock/Lock");
pub const UNLOCK: Unary<lock::UnlockRequest, lock::UnlockResponse> = Unary::once("/v3lockpb.Lock/Unlock");
