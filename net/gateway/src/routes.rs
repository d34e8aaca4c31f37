//! Maps the gateway's paths to gRPC methods.
//!
//! The protobuf descriptors give each method's message types and whether it streams. A method that is missing from the
//! API's table fails with the status that a gRPC client would get.

use crate::schema::{MessageDescriptor, MethodDescriptor};
use call::{Method, Status, code};
use proto::method::{Kind, Rpc};
use rustc_hash::FxHashMap;
use std::sync::{Arc, LazyLock};

/// Returns each path under `/v3/` with its method.
fn paths() -> impl Iterator<Item = (&'static str, Rpc)> {
    Rpc::ALL.iter().flat_map(|rpc| rpc.gateway_paths().iter().map(|path| (*path, *rpc)))
}

/// Returns the paths of the client-streaming methods, whose request bodies must be passed on as they arrive.
pub fn streaming_paths() -> &'static [&'static str] {
    static PATHS: LazyLock<Vec<&str>> = LazyLock::new(|| {
        let streaming = paths().filter(|(_, rpc)| rpc.kind() == Kind::Bidirectional);
        let full = streaming.flat_map(|(path, _)| [format!("/v3/{path}"), format!("/v3beta/{path}")]);
        full.map(|path| &*path.leak()).collect()
    });
    &PATHS
}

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
    let route = |rpc: Rpc| {
        let service = rpc.service();
        let name = rpc.name();
        let described = MethodDescriptor::find(service, name)?;
        Some(Arc::new(Route {
            method: find(served, service, name),
            request: MessageDescriptor::find(&described.request)?,
            response: MessageDescriptor::find(&described.response)?,
            client_stream: described.client_stream,
            server_stream: described.server_stream,
        }))
    };

    paths().map(|(path, rpc)| (path, route(rpc).expect("a method of etcd"))).collect()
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
                expected.push((route.strip_suffix(" body=*").unwrap(), columns[3]));
            }
        }
        let mut ours: Vec<_> = paths().map(|(path, rpc)| (path, rpc.path())).collect();
        ours.sort_unstable();
        expected.sort_unstable();
        assert_eq!(ours, expected);
        assert_eq!(routes(&[]).len(), ours.len());
    }

    #[test]
    fn watches_and_renewals_stream_their_requests() {
        let expected = ["/v3/watch", "/v3beta/watch", "/v3/lease/keepalive", "/v3beta/lease/keepalive"];
        assert_eq!(streaming_paths(), expected);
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
