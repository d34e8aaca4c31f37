//! The JSON messages on the peer port. Later releases may add fields, which readers ignore.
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

/// Takes a [`Query`] and returns a [`Report`].
pub const REPORT_PATH: &str = "/quorate/assembly";
/// Takes a [`StopQuery`] and returns the leader's [`Verdict`].
pub const STOPPABLE_PATH: &str = stoppable::PATH;
/// Like [`STOPPABLE_PATH`], for every [`StopAction`] but the default. At that path, earlier builds would ignore the action
/// and reserve.
pub const RESERVATION_PATH: &str = "/quorate/reservation";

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

/// A proposal to found a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// A host endorses plans only in ascending order of this number.
    pub ballot: u64,
    /// All listed hosts, sorted. The first `size` of them are the founders; the others become spares.
    pub hosts: Vec<Host>,
    pub size: usize,
}

impl Plan {
    pub fn founders(&self) -> &[Host] {
        &self.hosts[..self.size.min(self.hosts.len())]
    }

    /// The random value that all founders mix into their IDs.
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

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Query {
    /// The cluster that the sender belongs or applies to; 0 if there is none.
    pub cluster_id: u64,
    /// The ID that the sender has, or would have, in that cluster.
    pub member_id: MemberId,
    /// Set if the sender asks to be admitted.
    pub applicant: Option<Host>,
    /// The advertised URLs of a member that is starting, and may have a new address.
    pub peer_urls: Option<Urls>,
    /// The sender's `--initial-cluster-token`.
    pub token: String,
    /// The applicant's quota; `None` if it has none, or does not say.
    pub quota_bytes: Option<u64>,
    /// The sender's record. Any host can send a query, so the recipient only takes it as a reason to ask the hosts itself.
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
    pub token: String,
    pub size: usize,
    /// The hosts with which it is ready to found a cluster, sorted. Empty if it is not ready.
    pub listed: Vec<Host>,
    /// The last plan that it has endorsed.
    pub plan: Option<Plan>,
}

/// The extent of a member's log and keys.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Position {
    pub last: EntryId,
    /// The last entry that the member knows to be committed.
    pub committed: EntryId,
    pub revision: i64,
}

/// The report of a running member.
///
/// Many fields: a message.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberReport {
    pub cluster_id: u64,
    /// The ancestors in `lineage`, where earlier releases look for them.
    pub former_cluster_ids: Vec<u64>,
    pub lineage: Lineage,
    /// The rivals of which the member has logged an error.
    pub disputes: Vec<u64>,
    /// `None` from an earlier release.
    pub position: Option<Position>,
    pub cluster_version: Option<String>,
    pub member_id: MemberId,
    /// The member's `--quorate-cluster-size`; `None` without `auto`.
    pub size: Option<usize>,
    /// True until the attributes that the member publishes at its start are applied.
    pub is_starting: bool,
    /// True if the member has got a stop signal, and waits or has waited until it is safe to stop.
    pub is_stopping: bool,
    /// True if the applicant, or a member at a new address, has another `--initial-cluster-token` than this member.
    pub token_differs: bool,
    /// True if the member runs under `auto` with the sender's cluster token. An earlier release does not say.
    pub has_token: bool,
    /// 0 unless the member leads, or has just heard from its leader.
    pub leader: MemberId,
    pub applied_index: Index,
    pub members: Vec<Member>,
    /// The IDs of those members that it knows to run under `auto`; `None` from an earlier release.
    pub auto_members: Option<Vec<MemberId>>,
    /// True for a founder whose log has received nothing from any leader.
    pub is_unused: bool,
    /// For each peer, the time since this member last had contact with it.
    pub silent_ms: BTreeMap<MemberId, u64>,
    /// For each peer, the time over which this member has lost its connection again and again.
    pub unsteady_ms: BTreeMap<MemberId, u64>,
    /// The time since this process started; `None` from an earlier release.
    pub uptime_ms: Option<u64>,
    /// How long the log or the database has had work without finishing any.
    pub disk_wait_ms: u64,
    /// True if the cluster has removed the ID in the query.
    pub sender_is_removed: bool,
    /// Why the leader has not admitted the applicant yet.
    pub obstacle: Option<String>,
    /// True if the obstacle is that the cluster has all its voters; `None` from an earlier release.
    pub is_full: Option<bool>,
    /// The member's quota; `None` if it has none, or does not say.
    pub quota_bytes: Option<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StopQuery {
    pub cluster_id: u64,
    /// A name, or an ID in hex.
    pub member: String,
    #[serde(default)]
    pub action: StopAction,
}

/// Whether a member is safe to stop, with a reason for the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The member is safe to stop, or its reservation is cancelled.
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
