//! Maps the gateway's paths to gRPC methods.
//!
//! The protobuf descriptors give each method's message types and whether it streams. A method that is missing from the
//! API's table fails with the status that a gRPC client would get.

use crate::schema::{MessageDescriptor, MethodDescriptor};
use call::{Method, Status, code};
use rustc_hash::FxHashMap;
use std::sync::Arc;

/// Each path under `/v3/` and its method.
const ROUTES: [(&str, &str); 51] = [
    ("kv/range", "etcdserverpb.KV/Range"),
    ("kv/put", "etcdserverpb.KV/Put"),
    ("kv/deleterange", "etcdserverpb.KV/DeleteRange"),
    ("kv/txn", "etcdserverpb.KV/Txn"),
    ("kv/compaction", "etcdserverpb.KV/Compact"),
    ("watch", "etcdserverpb.Watch/Watch"),
    ("lease/grant", "etcdserverpb.Lease/LeaseGrant"),
    ("lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
    ("kv/lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
    ("lease/keepalive", "etcdserverpb.Lease/LeaseKeepAlive"),
    ("lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
    ("kv/lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
    ("lease/leases", "etcdserverpb.Lease/LeaseLeases"),
    ("kv/lease/leases", "etcdserverpb.Lease/LeaseLeases"),
    ("cluster/member/add", "etcdserverpb.Cluster/MemberAdd"),
    ("cluster/member/remove", "etcdserverpb.Cluster/MemberRemove"),
    ("cluster/member/update", "etcdserverpb.Cluster/MemberUpdate"),
    ("cluster/member/list", "etcdserverpb.Cluster/MemberList"),
    ("cluster/member/promote", "etcdserverpb.Cluster/MemberPromote"),
    ("maintenance/alarm", "etcdserverpb.Maintenance/Alarm"),
    ("maintenance/status", "etcdserverpb.Maintenance/Status"),
    ("maintenance/defragment", "etcdserverpb.Maintenance/Defragment"),
    ("maintenance/hash", "etcdserverpb.Maintenance/Hash"),
    ("maintenance/hashkv", "etcdserverpb.Maintenance/HashKV"),
    ("maintenance/snapshot", "etcdserverpb.Maintenance/Snapshot"),
    ("maintenance/transfer-leadership", "etcdserverpb.Maintenance/MoveLeader"),
    ("maintenance/downgrade", "etcdserverpb.Maintenance/Downgrade"),
    ("auth/enable", "etcdserverpb.Auth/AuthEnable"),
    ("auth/disable", "etcdserverpb.Auth/AuthDisable"),
    ("auth/status", "etcdserverpb.Auth/AuthStatus"),
    ("auth/authenticate", "etcdserverpb.Auth/Authenticate"),
    ("auth/user/add", "etcdserverpb.Auth/UserAdd"),
    ("auth/user/get", "etcdserverpb.Auth/UserGet"),
    ("auth/user/list", "etcdserverpb.Auth/UserList"),
    ("auth/user/delete", "etcdserverpb.Auth/UserDelete"),
    ("auth/user/changepw", "etcdserverpb.Auth/UserChangePassword"),
    ("auth/user/grant", "etcdserverpb.Auth/UserGrantRole"),
    ("auth/user/revoke", "etcdserverpb.Auth/UserRevokeRole"),
    ("auth/role/add", "etcdserverpb.Auth/RoleAdd"),
    ("auth/role/get", "etcdserverpb.Auth/RoleGet"),
    ("auth/role/list", "etcdserverpb.Auth/RoleList"),
    ("auth/role/delete", "etcdserverpb.Auth/RoleDelete"),
    ("auth/role/grant", "etcdserverpb.Auth/RoleGrantPermission"),
    ("auth/role/revoke", "etcdserverpb.Auth/RoleRevokePermission"),
    ("lock/lock", "v3lockpb.Lock/Lock"),
    ("lock/unlock", "v3lockpb.Lock/Unlock"),
    ("election/campaign", "v3electionpb.Election/Campaign"),
    ("election/proclaim", "v3electionpb.Election/Proclaim"),
    ("election/leader", "v3electionpb.Election/Leader"),
    ("election/observe", "v3electionpb.Election/Observe"),
    ("election/resign", "v3electionpb.Election/Resign"),
];

/// The gRPC method that a path maps to, with its message types.
#[derive(Debug)]
pub(crate) struct Route {
    /// The index in the API's method table, or the error if the method is not served.
    pub(crate) method: Result<usize, Status>,
    pub(crate) request: MessageDescriptor,
    pub(crate) response: MessageDescriptor,
    pub(crate) client_stream: bool,
    pub(crate) server_stream: bool,
}

/// All routes by path.
pub(crate) type Routes = FxHashMap<&'static str, Arc<Route>>;

/// # Panics
/// If the descriptors do not have a route's method.
pub(crate) fn routes(served: &[Method]) -> Routes {
    let route = |method: &str| {
        let (service, name) = method.split_once('/')?;
        let described = MethodDescriptor::find(service, name)?;
        Some(Arc::new(Route {
            method: find(served, service, name),
            request: MessageDescriptor::find(&described.request)?,
            response: MessageDescriptor::find(&described.response)?,
            client_stream: described.client_stream,
            server_stream: described.server_stream,
        }))
    };
    ROUTES.iter().map(|(path, method)| (*path, route(method).expect("a method of etcd"))).collect()
}

fn find(served: &[Method], service: &str, name: &str) -> Result<usize, Status> {
    let parts = |method: &Method| method.path[1..].split_once('/').unwrap_or_default();
    if let Some(at) = served.iter().position(|method| parts(method) == (service, name)) {
        return Ok(at);
    }
    let message = match served.iter().any(|method| parts(method).0 == service) {
        true => format!("unknown method {name} for service {service}"),
        false => format!("unknown service {service}"),
    };
    Err(Status { code: code::UNIMPLEMENTED, message })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_of_the_contract() {
        let table = include_str!("../../../contract/api-services.tsv");
        let mut expected = Vec::new();
        for row in table.lines().skip(1) {
            let columns: Vec<_> = row.split('\t').collect();
            for route in columns[8].split(" ; ").filter_map(|route| route.strip_prefix("POST /v3/")) {
                expected.push((route.strip_suffix(" body=*").unwrap(), &columns[3][1..]));
            }
        }
        assert_eq!(ROUTES.as_slice(), expected);
        assert_eq!(routes(&[]).len(), ROUTES.len());
    }

    #[test]
    fn unserved_methods_are_rejected() {
        let served = [Method { path: "/v3lockpb.Lock/Lock", client_stream: false }];
        let routes = routes(&served);
        assert_eq!(routes["lock/lock"].method, Ok(0));
        let refusal = |path| routes[path].method.as_ref().unwrap_err().message.as_str();
        assert_eq!(refusal("lock/unlock"), "unknown method Unlock for service v3lockpb.Lock");
        assert_eq!(refusal("kv/put"), "unknown service etcdserverpb.KV");
    }
}
