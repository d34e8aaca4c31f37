//! The description of a process that a member serves on its peer port, and the way to ask a peer of the same cluster.

use crate::{Context, Outputs, Response};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub const PATH: &str = "/quorate/process";

/// The facts about this process that the member does not know.
#[derive(Clone, Debug, Default)]
pub struct Process {
    /// A random number, different at every start.
    pub number: u64,
    /// The advertised peer URLs, normalized and sorted.
    pub peer_urls: Vec<String>,
    /// True under `--initial-cluster-state=auto`.
    pub is_auto: bool,
}

/// The body of `GET /quorate/process`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub cluster_id: u64,
    pub member_id: u64,
    pub process: u64,
}

impl Status {
    pub fn of(process: &Process, cx: &Context<'_>) -> Status {
        let settings = cx.member.settings();
        Status { cluster_id: settings.cluster_id, member_id: settings.member_id, process: process.number }
    }
}

/// Queues a `GET` request that names the cluster, and returns its token.
pub fn get(
    urls: &[String],
    path: &str,
    body: String,
    timeout_ms: u64,
    cx: &Context<'_>,
    out: &mut Outputs,
) -> u64 {
    let settings = cx.member.settings();
    let token = out.request(urls, ("GET", path), body, timeout_ms);
    out.requests.last_mut().expect("a request was just queued").headers = vec![
        ("X-Etcd-Cluster-ID", notation::hex(settings.cluster_id)),
        ("X-Server-Version", settings.release.to_string()),
    ];
    token
}

/// Decodes the JSON body of a successful response.
pub fn parse<T: DeserializeOwned>(response: &Response) -> Option<T> {
    let response = response.as_ref().ok().filter(|response| response.status == 200)?;
    serde_json::from_slice(&response.body).ok()
}
