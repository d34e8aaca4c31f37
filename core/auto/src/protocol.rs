//! The JSON messages that empty hosts and members exchange on the peer port. Readers ignore unknown fields, so that
//! later releases can add some.
//! `tests/models/founding.pml` checks these rules.

use crate::{Lineage, Urls};
use call::{HttpRequest, HttpResponse, http::text_error, peer::Member};
use member::restart::{InitialMember, NewCluster};
use messages::{
    log::EntryId,
    stoppable::{self, StopAction},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use state::member::{cluster_id, member_id};
use std::collections::BTreeMap;
use units::{Index, MemberId};

/// The path on the peer port at which a host reports its status. Takes a [`Query`] and returns a [`Report`].
pub const REPORT_PATH: &str = "/quorate/assembly";
/// The path on the peer port for asking whether a member is safe to stop. Takes a [`StopQuery`] and returns the leader's
/// [`Verdict`].
pub const STOPPABLE_PATH: &str = stoppable::PATH;

/// A host without data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Host {
    pub peer_urls: Urls,
    pub name: String,
    /// A random number that is stored on the host's disk, and deleted before the host acts as a member. Member IDs derive
    /// from it, so a host that has lost its disk can never take its former ID.
    pub nonce: u64,
}

impl Host {
    /// The ID under which a running cluster admits this host.
    pub fn learner_id(&self) -> MemberId {
        member_id(&self.peer_urls, &format!("{:x}", self.nonce), None)
    }
}

/// A proposal to bootstrap a cluster from a set of empty hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Orders competing bootstrap proposals, like a Paxos ballot: a host accepts a proposal only if its ballot is higher
    /// than that of the last proposal that the host has accepted.
    pub ballot: u64,
    /// All configured hosts, sorted. The first `size` of them bootstrap the cluster; the others stay empty until they are needed.
    pub hosts: Vec<Host>,
    pub size: usize,
}

impl Plan {
    pub fn founders(&self) -> &[Host] {
        &self.hosts[..self.size.min(self.hosts.len())]
    }

    /// The value that the initial members mix into their IDs, in the role of a cluster token. The hosts' nonces make it random.
    fn id_salt(&self) -> String {
        self.hosts.iter().fold(self.ballot.to_string(), |token, host| format!("{token}-{:x}", host.nonce))
    }

    pub fn member_id(&self, founder: &Host) -> MemberId {
        member_id(&founder.peer_urls, &self.id_salt(), None)
    }

    pub fn cluster_id(&self) -> u64 {
        cluster_id(&self.founders().iter().map(|founder| self.member_id(founder)).collect::<Vec<_>>())
    }

    pub fn new_cluster(&self, local: &Host) -> NewCluster {
        let initial =
            |host: &Host| InitialMember { name: host.name.clone(), peer_urls: host.peer_urls.clone() };
        let members = self.founders().iter().map(initial).collect();
        NewCluster { token: self.id_salt(), name: local.name.clone(), members }
    }
}

/// The identity and the promises that an empty host keeps in `newcomer.json` until it starts as a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Candidacy {
    pub host: Option<Host>,
    /// The proposals for bootstrapping a new cluster that this host has accepted, in ascending order of their ballot numbers.
    pub plans: Vec<Plan>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Query {
    /// The ID of the cluster that the sender is a member of, or asks to join; 0 if there is none.
    pub cluster_id: u64,
    /// The sender's member ID, or the ID that it would get if the cluster admitted it.
    pub member_id: MemberId,
    /// The sender's identity, if it is an empty host that asks to join.
    pub applicant: Option<Host>,
    /// The sender's advertised peer URLs, if it is a member that is starting. They may differ from its registered ones.
    pub peer_urls: Option<Urls>,
    /// The peer URLs at which the sender's cluster has registered it. A restored cluster without a list of hosts polls
    /// them, to find the cluster from which it was restored.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub registered_urls: Urls,
    /// The sender's `--initial-cluster-token`.
    pub token: String,
    /// The `--quota-backend-bytes` of a sender that asks to join, if it has a quota.
    pub quota_bytes: Option<u64>,
    /// The sender's record of restores and split brains. Any host can send a query, so the recipient does not trust
    /// this field. If it shows something new, the recipient polls the listed hosts itself.
    #[serde(skip_serializing_if = "Lineage::is_empty")]
    pub lineage: Lineage,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(clippy::large_enum_variant, reason = "most reports come from members")]
pub enum Report {
    Empty(EmptyReport),
    Member(MemberReport),
}

/// The report of a host without data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EmptyReport {
    pub host: Host,
    /// The host's `--initial-cluster-token` if the query had the same one. Otherwise a placeholder, so that the token
    /// does not leak.
    pub token: String,
    pub size: usize,
    /// The hosts with which this host is ready to bootstrap a cluster, sorted. Empty if it is not ready.
    pub listed: Vec<Host>,
    /// The last proposal for bootstrapping a cluster that this host has accepted.
    pub plan: Option<Plan>,
}

/// How far a member's raft log and key-value store have advanced.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Position {
    pub last: EntryId,
    /// The last entry that the member knows to be committed.
    pub committed: EntryId,
    pub revision: i64,
}

/// The report of a running member.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MemberReport {
    pub cluster_id: u64,
    pub lineage: Lineage,
    /// The IDs of the clusters with which this member reports a split brain that needs an operator.
    pub disputes: Vec<u64>,
    pub position: Position,
    pub cluster_version: Option<String>,
    pub member_id: MemberId,
    /// The member's `--quorate-cluster-size`; `None` unless it runs with `--initial-cluster-state=auto`.
    pub size: Option<usize>,
    /// True until the attributes that the member publishes at its start are applied.
    pub is_starting: bool,
    /// True if the member has got a stop signal, and waits or has waited until it is safe to stop.
    pub is_stopping: bool,
    /// True if the sender of the query asks to join or has a new address, and its `--initial-cluster-token` differs from
    /// that of the answering member.
    pub token_differs: bool,
    /// True if the answering member runs in `auto` mode, and its `--initial-cluster-token` equals the one in the query.
    pub has_token: bool,
    /// The leader's ID; 0 unless this member leads, or has heard from the leader within an election timeout.
    pub leader: MemberId,
    pub applied_index: Index,
    pub members: Vec<Member>,
    /// The IDs of the members that, as far as this member knows, run with `--initial-cluster-state=auto`.
    pub auto_members: Vec<MemberId>,
    /// True if this member has bootstrapped the cluster under `auto`, and has never received a log entry from a leader.
    pub is_unused: bool,
    /// For each peer, the time since this member last had contact with it.
    pub silent_ms: BTreeMap<MemberId, u64>,
    /// For each peer, how long this member's connection to it has been flapping; 0 if the connection is stable.
    pub unsteady_ms: BTreeMap<MemberId, u64>,
    /// The time since this process started.
    pub uptime_ms: u64,
    /// How long the member's WAL or database has had pending writes without completing any.
    pub disk_wait_ms: u64,
    /// True if the cluster has removed the member that sent the query.
    pub sender_is_removed: bool,
    /// If the query came from an empty host that asks to join: the reason why the leader has not admitted that host yet.
    pub obstacle: Option<String>,
    /// True if the empty host that sent the query is not admitted because the cluster already has all its voters.
    pub is_full: bool,
    /// The member's `--quota-backend-bytes`; `None` for no quota.
    pub quota_bytes: Option<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StopQuery {
    pub cluster_id: u64,
    /// The member that is to stop: its name, or its ID in hex.
    pub member: String,
    pub action: StopAction,
}

/// Whether a member is safe to stop, with a reason for the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The member is safe to stop, or a request to cancel its permission to stop has succeeded.
    Yes(String),
    No(String),
    UnknownMember(String),
}

/// Decodes the body of a request, or returns the response that refuses it.
pub fn parse<T: DeserializeOwned>(request: &HttpRequest) -> Result<T, HttpResponse> {
    serde_json::from_slice(&request.body)
        .map_err(|error| text_error(400, &format!("invalid request: {error}")))
}

#[cfg(test)]
mod tests;
