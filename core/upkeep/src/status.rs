//! Builds the process status that a member serves on its peer port, and sends `GET` requests to peers of the same cluster.

use crate::{Context, Outputs, Response};
use member::Member;
use messages::process::{Counts, Status};
use serde::de::DeserializeOwned;

/// The facts about this process, mostly from its flags, that [`Member`] does not hold.
#[derive(Clone, Debug, Default)]
pub struct Process {
    /// A random number, different at every start. It tells apart two processes that have the same member ID.
    pub number: u64,
    /// The advertised peer URLs, normalized and sorted.
    pub peer_urls: Vec<String>,
    /// True under `--initial-cluster-state=auto`.
    pub is_auto: bool,
    /// A digest of `--initial-cluster-token`; `None` unless the member runs in `auto` mode. Served to peers as
    /// [`Status::token_digest`].
    pub token_digest: Option<u64>,
    /// Identifies the source code from which this binary was built.
    pub build: String,
    /// True if one of etcd's periodic corruption checks is switched on.
    pub has_corruption_checks: bool,
    /// `--data-dir` as an absolute path, if it is known.
    pub data_dir: Option<String>,
    /// `--wal-dir` as an absolute path, if it is set.
    pub wal_dir: Option<String>,
    /// The member's settings, as served to the operator's tools. The member ID is not filled in here.
    pub settings: messages::settings::Settings,
}

impl Process {
    /// True if this process advertises other peer URLs than those that the cluster has registered for it.
    pub(crate) fn has_moved(&self, registered: &[String]) -> bool {
        !self.peer_urls.is_empty() && self.peer_urls != registered
    }

    /// True if this process and the one that reported `other` both run in `auto` mode, and have different cluster tokens.
    pub(crate) fn has_other_cluster_token(&self, other: &Status) -> bool {
        self.token_digest.zip(other.token_digest).is_some_and(|(own, other)| own != other)
    }
}

pub fn counts(member: &Member) -> Counts {
    let auth = member.state().auth();
    Counts {
        leases: member.state().leases().len(),
        auth_revision: auth.revision(),
        is_auth_enabled: auth.is_enabled(),
    }
}

pub fn describe(process: &Process, cx: &Context<'_>) -> Status {
    let settings = cx.member.settings();
    let state = cx.member.state();
    Status {
        cluster_id: settings.cluster_id,
        member_id: settings.member_id,
        process: process.number,
        build: process.build.clone(),
        has_corruption_checks: process.has_corruption_checks,
        index: state.consistent_index(),
        revision: state.revision(),
        compact_revision: state.mvcc().compact_revision(),
        counts: counts(cx.member),
        token_digest: process.token_digest,
        is_compacting: state.mvcc().compactions_queued() > 0,
        has_no_keys: state.mvcc().keys_live() == 0,
        is_repairing: false,
        disarms: false,
        checks_watches_ms: None,
        database_bytes: state.read_tx().size(),
        quota_bytes: settings.quota_bytes,
        apply_checks: cx.member.apply_rule().choice,
    }
}

/// Queues a `GET` request with etcd's cluster ID and version headers, and returns the token that its response will carry.
pub fn get(urls: &[String], path: &str, timeout_ms: u64, cx: &Context<'_>, out: &mut Outputs) -> u64 {
    get_with_body(urls, path, String::new(), timeout_ms, cx, out)
}

/// Like [`get`], for the routes that take their arguments in the body, as etcd's `/members/hashkv` does.
pub fn get_with_body(
    urls: &[String],
    path: &str,
    body: String,
    timeout_ms: u64,
    cx: &Context<'_>,
    out: &mut Outputs,
) -> u64 {
    let settings = cx.member.settings();
    let token = out.request(urls, "GET", path, body, timeout_ms);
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
