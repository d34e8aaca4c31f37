//! The facts that the members have reported, without any judgement.

use std::{fmt, ops::RangeInclusive, time::Duration};

use client::metrics::Metrics;
use notation::hex;
use proto::etcdserverpb as pb;

use crate::arguments::Arguments;

/// The quota of a member whose flag is 0.
const QUOTA_BYTES_DEFAULT: i64 = 2 << 30;

#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// Unix seconds.
    pub now: i64,
    pub cluster_id: Option<u64>,
    /// Without the member list, only the members that answered.
    pub members: Vec<Member>,
    /// The reason if no member gave the member list.
    pub list_error: Option<CallError>,
    /// The reason if the login had no result.
    pub login_error: Option<String>,
    /// The given endpoints that do not answer and that no member advertises. They have the ID 0.
    pub silent: Vec<Member>,
    /// The given endpoints that answer for another cluster, with its ID.
    pub foreign: Vec<(String, u64)>,
    /// The hosts of `auto` that are no members yet, each with its name and Quorate's note on it.
    pub newcomers: Vec<(String, String)>,
    /// True if a call needs a user; `None` if that is unknown.
    pub needs_user: Option<bool>,
    /// The caller's own certificate file, and its whole days left.
    pub own_certificate: Option<(String, i64)>,
    /// [`Observer`](crate::Observer) leaves this to its caller.
    pub backup: Option<Backup>,
}

#[derive(Clone, Debug, Default)]
pub struct Member {
    pub id: u64,
    /// Empty if the member has never started.
    pub name: String,
    pub client_urls: Vec<String>,
    pub peer_urls: Vec<String>,
    pub is_learner: bool,
    /// Quorate's note on a replacement, a repair or a reservation.
    pub note: Option<String>,
    /// True if the cluster is known to replace the member by itself.
    pub is_replaceable: bool,
    pub answer: Option<Answer>,
    /// Set if there is no answer.
    pub silence: Option<Silence>,
    pub handshakes: Vec<Handshake>,
}

#[derive(Clone, Debug, Default)]
pub struct Silence {
    pub reason: String,
    /// True if the port accepts a connection, and then says nothing.
    pub is_hanging: bool,
}

/// Two readings of one member, some time apart.
#[derive(Clone, Debug)]
pub struct Answer {
    pub endpoint: String,
    pub first: Reading,
    /// A copy of the first if the member answered only once.
    pub last: Reading,
    pub interval: Duration,
    pub hash: Result<Hash, String>,
}

#[derive(Clone, Debug)]
pub struct Reading {
    pub status: Result<pb::StatusResponse, CallError>,
    pub metrics: Result<Metrics, String>,
    pub variables: Result<Variables, String>,
}

/// Why a request has no answer. It prints in the words of a report.
#[derive(Clone, Debug)]
pub struct CallError(pub client::Error);

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            client::Error::DeadlineExceeded => f.write_str("no answer in time"),
            error if error.lacks_user() => f.write_str("this needs a login (--user)"),
            error if error.is_denied() => f.write_str("this needs the role root"),
            error => error.fmt(f),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Disk<'a> {
    pub name: &'a str,
    pub free_bytes: f64,
    pub free_share: f64,
}

/// The content of `/debug/vars`.
#[derive(Clone, Debug, Default)]
pub struct Variables {
    pub arguments: Arguments,
    /// On the leader: each member's ID, and the number of committed entries that its log lacks.
    pub backlogs: Vec<(u64, u64)>,
}

/// Two hashes can be compared only if both revisions are equal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hash {
    pub revision: i64,
    pub compact_revision: i64,
    pub value: u32,
}

#[derive(Clone, Debug)]
pub struct Handshake {
    pub url: String,
    pub is_peer: bool,
    pub outcome: Result<Presented, HandshakeError>,
}

#[derive(Clone, Debug)]
pub struct Presented {
    /// The Unix times between which all certificates of the chain are valid.
    pub validity: RangeInclusive<i64>,
    pub demands_certificate: bool,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error("{0}")]
    Unfinished(String),
    /// Quorate's TLS refuses the certificate, or shares no version or cipher suite with the port.
    #[error("{0}")]
    Unsupported(String),
}

#[derive(Clone, Debug)]
pub struct Backup {
    pub url: String,
    pub uses_instance_credentials: bool,
    pub freshness: Result<backup::Freshness, String>,
}

/// A major and a minor version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub u32, pub u32);

impl Release {
    #[must_use]
    pub fn parse(version: &str) -> Option<Release> {
        let mut parts = version.split('.').map(str::parse);
        Some(Release(parts.next()?.ok()?, parts.next()?.ok()?))
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

impl Reading {
    #[must_use]
    pub fn metric(&self, name: &str) -> Option<f64> {
        self.metrics.as_ref().ok()?.value(name)
    }

    fn label(&self, name: &str, label: &str) -> Option<&str> {
        Some(self.metrics.as_ref().ok()?.raised(name).next()?.label(label))
    }

    /// Reads a figure from the status, or else from a metric, which needs no login.
    fn figure(&self, field: fn(&pb::StatusResponse) -> i64, metric: &str) -> Option<i64> {
        self.status.as_ref().ok().map(field).or(self.metric(metric).map(|value| value as i64))
    }

    pub(crate) fn header(&self) -> Option<&pb::ResponseHeader> {
        self.status.as_ref().ok()?.header.as_ref()
    }

    #[must_use]
    pub fn id(&self) -> Option<u64> {
        let from_metrics = || self.metrics.as_ref().ok()?.member_id();
        self.header().map(|header| header.member_id).or_else(from_metrics)
    }

    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.figure(|status| (status.leader != 0).into(), "etcd_server_has_leader") == Some(1)
    }

    #[must_use]
    pub fn is_leader(&self) -> bool {
        let leads = |status: &pb::StatusResponse| {
            status.header.as_ref().is_some_and(|header| header.member_id == status.leader).into()
        };
        self.figure(leads, "etcd_server_is_leader") == Some(1)
    }

    #[must_use]
    pub fn is_learner(&self) -> bool {
        self.figure(|status| status.is_learner.into(), "etcd_server_is_learner") == Some(1)
    }

    #[must_use]
    pub fn committed(&self) -> Option<i64> {
        self.figure(|status| status.raft_index as i64, "etcd_server_proposals_committed_total")
    }

    #[must_use]
    pub fn applied(&self) -> Option<i64> {
        self.figure(|status| status.raft_applied_index as i64, "etcd_server_proposals_applied_total")
    }

    #[must_use]
    pub fn revision(&self) -> Option<i64> {
        let revision =
            |status: &pb::StatusResponse| status.header.as_ref().map_or(0, |header| header.revision);
        self.figure(revision, "etcd_debugging_mvcc_current_revision")
    }

    #[must_use]
    pub fn file_bytes(&self) -> Option<i64> {
        self.figure(|status| status.db_size, "etcd_mvcc_db_total_size_in_bytes")
    }

    #[must_use]
    pub fn used_bytes(&self) -> Option<i64> {
        self.figure(|status| status.db_size_in_use, "etcd_mvcc_db_total_size_in_use_in_bytes")
    }

    /// Only Quorate reports its disks.
    #[must_use]
    pub fn fullest_disk(&self) -> Option<Disk<'_>> {
        let metrics = self.metrics.as_ref().ok()?;
        let disks = metrics.raised("quorate_disk_size_bytes").filter_map(|total| {
            let name = total.label("disk");
            let free_bytes =
                metrics.samples("quorate_disk_free_bytes").find(|free| free.label("disk") == name)?.value;
            Some(Disk { name, free_bytes, free_share: free_bytes / total.value })
        });
        disks.min_by(|a, b| a.free_share.total_cmp(&b.free_share))
    }

    /// Negative if the member has no quota. Before 3.6, only the metrics have it.
    #[must_use]
    pub fn quota_bytes(&self) -> Option<i64> {
        let reported =
            self.status.as_ref().ok().map(|status| status.db_size_quota).filter(|bytes| *bytes != 0);
        let bytes = reported.or(self.metric("etcd_server_quota_backend_bytes").map(|bytes| bytes as i64))?;
        Some(if bytes == 0 { QUOTA_BYTES_DEFAULT } else { bytes })
    }

    #[must_use]
    pub fn version(&self) -> Option<&str> {
        let reported = self.status.as_ref().ok().map(|status| status.version.as_str());
        reported.or(self.label("etcd_server_version", "server_version"))
    }

    #[must_use]
    pub fn cluster_release(&self) -> Option<Release> {
        Release::parse(self.label("etcd_cluster_version", "cluster_version")?)
    }

    #[must_use]
    pub fn is_quorate(&self) -> Option<bool> {
        Some(self.label("etcd_server_go_version", "server_go_version")?.contains("Quorate"))
    }

    /// Returns the members for which the alarm `kind`, such as `NOSPACE`, is raised.
    #[must_use]
    pub fn alarms(&self, kind: &str) -> Vec<u64> {
        let Ok(status) = &self.status else {
            let raised =
                self.metrics.iter().flat_map(|metrics| metrics.raised("etcd_debugging_server_alarms"));
            return raised
                .filter(|one| one.label("alarm_type") == kind)
                .filter_map(|one| one.id("server_id"))
                .collect();
        };
        let id = |text: &String| {
            text.split_whitespace().find_map(|word| word.strip_prefix("memberID:")?.parse().ok()).unwrap_or(0)
        };
        status.errors.iter().filter(|text| text.contains(&format!("alarm:{kind}"))).map(id).collect()
    }
}

impl Member {
    /// Returns only the member's row of the member list.
    pub(crate) fn as_listed(&self) -> Member {
        let name = self.name.clone();
        let client_urls = self.client_urls.clone();
        let peer_urls = self.peer_urls.clone();
        Member { id: self.id, name, client_urls, peer_urls, is_learner: self.is_learner, ..Member::default() }
    }

    /// The name for messages: escaped, and the ID if there is none.
    #[must_use]
    pub fn label(&self) -> String {
        if self.name.is_empty() { hex(self.id) } else { terminal::name(&self.name) }
    }

    /// The last reading.
    #[must_use]
    pub fn reading(&self) -> Option<&Reading> {
        self.answer.as_ref().map(|answer| &answer.last)
    }

    #[must_use]
    pub fn metrics(&self) -> Option<&Metrics> {
        self.reading()?.metrics.as_ref().ok()
    }

    #[must_use]
    pub fn arguments(&self) -> Option<&Arguments> {
        Some(&self.reading()?.variables.as_ref().ok()?.arguments)
    }

    #[must_use]
    pub fn flag(&self, name: &str) -> Option<&str> {
        self.arguments()?.value(name)
    }

    #[must_use]
    pub fn release(&self) -> Option<Release> {
        Release::parse(self.reading()?.version()?)
    }

    #[must_use]
    pub fn is_quorate(&self) -> Option<bool> {
        self.reading()?.is_quorate()
    }

    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.reading().is_some_and(Reading::is_leader)
    }

    /// Seconds since the member's process started.
    #[must_use]
    pub fn uptime(&self, now: i64) -> Option<f64> {
        Some((now as f64 - self.reading()?.metric("process_start_time_seconds")?).max(1.0))
    }
}

impl Survey {
    pub fn answering(&self) -> impl Iterator<Item = (&Member, &Answer)> {
        self.members.iter().filter_map(|member| Some((member, member.answer.as_ref()?)))
    }

    /// Returns the leader, if it answers. A deposed leader may not know yet, so the highest term wins.
    #[must_use]
    pub fn leader(&self) -> Option<&Member> {
        let term = |member: &&Member| Some(member.reading()?.status.as_ref().ok()?.raft_term);
        self.members.iter().filter(|member| member.is_leader()).max_by_key(term)
    }

    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.answering().any(|(_, answer)| answer.last.has_leader())
    }

    /// True if a member has refused a call because it came from no user.
    #[must_use]
    pub fn lacks_login(&self) -> bool {
        let refusals = self.answering().filter_map(|(_, answer)| answer.last.status.as_ref().err());
        self.login_error.is_none() && refusals.chain(&self.list_error).any(|error| error.0.lacks_user())
    }

    /// True if the member answers, or if a member that answers has a connection to it. `None` if no metrics tell.
    #[must_use]
    pub fn is_running(&self, member: &Member) -> Option<bool> {
        if member.answer.is_some() {
            return Some(true);
        }
        let witnesses = self
            .members
            .iter()
            .filter(|other| other.reading().is_some_and(|it| it.has_leader() || !self.has_leader()));
        witnesses.filter_map(Member::metrics).map(|metrics| metrics.is_connected_to(member.id)).max()
    }

    /// Returns the members for which any member reports the alarm `kind`. With a leader, only its view counts.
    #[must_use]
    pub fn alarms(&self, kind: &str) -> Vec<u64> {
        let views =
            self.answering().filter(|(member, _)| self.leader().is_none_or(|leader| leader.id == member.id));
        let mut ids: Vec<u64> = views.flat_map(|(_, answer)| answer.last.alarms(kind)).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    #[must_use]
    pub fn label_of(&self, id: u64) -> String {
        self.members.iter().find(|member| member.id == id).map_or_else(|| hex(id), Member::label)
    }

    /// The endpoints of the voters that answer and follow a leader. Without a leader, of all voters that answer.
    #[must_use]
    pub fn endpoints(&self) -> Vec<&str> {
        let serves = |(member, answer): &(&Member, &Answer)| {
            !member.is_learner && (answer.last.has_leader() || !self.has_leader())
        };
        self.answering().filter(serves).map(|(_, answer)| answer.endpoint.as_str()).collect()
    }

    /// Groups the members whose hashes are comparable by their hash, the largest group first.
    #[must_use]
    pub fn hash_groups(&self) -> Vec<(Hash, Vec<&Member>)> {
        let hashes: Vec<(&Member, Hash)> = self
            .answering()
            .filter_map(|(member, answer)| Some((member, *answer.hash.as_ref().ok()?)))
            .collect();
        let span = |hash: &Hash| (hash.revision, hash.compact_revision);
        let sharers = |hash: &Hash| hashes.iter().filter(|(_, other)| span(other) == span(hash)).count();
        let common = hashes.iter().map(|(_, hash)| hash).max_by_key(|hash| sharers(hash)).map(span);
        let mut groups: Vec<(Hash, Vec<&Member>)> = Vec::new();
        for (member, hash) in hashes.iter().filter(|(_, hash)| Some(span(hash)) == common) {
            match groups.iter_mut().find(|(known, _)| known == hash) {
                Some((_, members)) => members.push(member),
                None => groups.push((*hash, vec![member])),
            }
        }
        groups.sort_by_key(|(_, members)| std::cmp::Reverse(members.len()));
        groups
    }
}
