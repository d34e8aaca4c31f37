//! The description of a process that a member serves on its peer port, and the way to ask a peer of the same cluster.

use crate::{Context, Outputs, Response};
use member::Member;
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
    /// Identifies the program's source code.
    pub build: String,
    /// True if one of etcd's periodic corruption checks is switched on.
    pub has_corruption_checks: bool,
    /// `--data-dir` as an absolute path, if it is known.
    pub data_dir: Option<String>,
    /// `--wal-dir` as an absolute path, if it is set.
    pub wal_dir: Option<String>,
}

/// Describes the leases and users, which the hash of the keys does not cover. It is equal on all members at one index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    pub leases: usize,
    pub auth_revision: u64,
    pub is_auth_enabled: bool,
}

impl Counts {
    pub fn of(member: &Member) -> Counts {
        let (leases, auth) = (member.state().leases(), member.state().auth());
        Counts { leases: leases.len(), auth_revision: auth.revision(), is_auth_enabled: auth.is_enabled() }
    }
}

/// The body of `GET /quorate/process`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub cluster_id: u64,
    pub member_id: u64,
    pub process: u64,
    pub build: String,
    pub has_corruption_checks: bool,
    /// The last entry that `revision` and `counts` include.
    pub index: u64,
    pub revision: i64,
    pub counts: Counts,
    /// True while a compaction has rows left to delete.
    pub is_compacting: bool,
    /// True if the member ends its NOSPACE alarm by itself.
    pub disarms: bool,
    /// The size of the database file, and its quota.
    pub database_bytes: u64,
    pub quota_bytes: Option<u64>,
}

impl Status {
    pub fn of(process: &Process, cx: &Context<'_>) -> Status {
        let (settings, state) = (cx.member.settings(), cx.member.state());
        Status {
            cluster_id: settings.cluster_id,
            member_id: settings.member_id,
            process: process.number,
            build: process.build.clone(),
            has_corruption_checks: process.has_corruption_checks,
            index: state.consistent_index(),
            revision: state.revision(),
            counts: Counts::of(cx.member),
            is_compacting: state.mvcc().compactions_queued() > 0,
            disarms: false,
            database_bytes: state.read_tx().size(),
            quota_bytes: settings.quota_bytes,
        }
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
