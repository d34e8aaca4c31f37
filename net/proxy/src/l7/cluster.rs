//! Serves `MemberList` with the addresses of proxies, so that clients which sync their endpoints keep using a proxy.
//! Without an advertised URL, the call is forwarded to the cluster instead.

mod registry;

pub use registry::Registry;

use proto::etcdserverpb::{Member, MemberListResponse};
use std::sync::Arc;

#[derive(Debug)]
pub struct Cluster {
    /// `--advertise-client-url`, not empty.
    pub advertised: String,
    /// The registered proxies, if `--resolver-prefix` is set.
    pub registry: Option<Arc<Registry>>,
}

impl Cluster {
    pub fn members(&self) -> MemberListResponse {
        let mut members = self.registry.as_ref().map_or_else(Vec::new, |registry| registry.members());
        if members.is_empty() {
            members.push(member(platform::host_name(), self.advertised.clone()));
        }
        MemberListResponse { members, ..MemberListResponse::default() }
    }
}

fn member(name: String, url: String) -> Member {
    Member { name, client_ur_ls: vec![url], ..Member::default() }
}
