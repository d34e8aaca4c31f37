//! The facts that the members have reported, without any judgement.

mod reading;
mod refusals;
mod sides;

use std::{fmt, ops::RangeInclusive, time::Duration};

use client::metrics::{Metrics, Sample};
use messages::{refusal::ClientRefusal, settings::Settings, top};
use notation::hex;
use proto::{authpb::Permission, etcdserverpb as pb};

use crate::{arguments::Arguments, comparison::KeyComparison};
pub(crate) use refusals::{REFUSALS, Refusal};
pub(crate) use sides::Evidence;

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
    /// The names of the running members of other clusters that continue the same data.
    pub rival_members: Vec<String>,
    /// True if a call needs a user; `None` if that is unknown.
    pub needs_user: Option<bool>,
    /// The caller's own files of `--cert` and `--cacert`, and their time left.
    pub own_certificates: Vec<(String, tls::TimeLeft)>,
    /// [`Observer`](crate::Observer) leaves this to its caller.
    pub backup: Option<Backup>,
    /// The data directory in this host's settings, if they belong to this cluster. `quorate restore` then finds them too.
    pub local_data_dir: Option<String>,
    /// The prefixes in the metrics whose limits the members would not report to this user, as Go string literals.
    pub hidden_prefixes: Vec<String>,
    /// Set if the members' data differs.
    pub keys: Option<KeyComparison>,
    /// The roles in which two permissions start at one key. They are read only for a migration.
    pub roles: Vec<Role>,
    /// The reason if not all roles were read.
    pub roles_error: Option<CallError>,
}

#[derive(Clone, Debug)]
pub struct Role {
    pub name: String,
    /// The permissions as each voter lists them, which is by key.
    pub copies: Vec<Vec<Permission>>,
}

/// Returns the first key at which two of a role's permissions start.
pub(crate) fn shared_key(permissions: &[Permission]) -> Option<&[u8]> {
    permissions.windows(2).find(|pair| pair[0].key == pair[1].key).map(|pair| &pair[0].key[..])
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
    /// Only Quorate tells them, and with authentication only to root.
    pub settings: Option<Settings>,
    /// The member's clients, if it has refused one. They are told under the same conditions as `settings`.
    pub clients: Option<top::Report>,
    /// Whether one of `peer_urls` accepts a connection from this host. It is tried only if a check needs it.
    pub accepts_peers: Option<bool>,
    /// The ID of another cluster that answers at the member's client URL.
    pub foreign_cluster: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub struct Silence {
    pub reason: String,
    pub port: PortState,
}

/// The behaviour of a client port at which no member has answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PortState {
    /// It is closed or out of reach, ends each connection at once, or was not tried.
    #[default]
    Unreached,
    /// It accepts a connection, and then says nothing.
    Hanging,
    /// It waits for a request, and then ends the connection or refuses it. A healthy member does that after wrong TLS flags.
    Rejecting,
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
    /// The time in which a request to this member went through the log. `None` for a learner, which takes none.
    pub passage: Option<Result<Duration, CallError>>,
    /// It is read after the passages of all members.
    pub position: Option<Position>,
    /// True if the endpoint leads to other members too.
    pub is_shared: bool,
}

/// A revision, and the applied indexes at one of which the member had it. Go etcd reads the two at different moments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    pub revision: i64,
    pub indexes: RangeInclusive<u64>,
}

impl Position {
    /// True if no one log leads to both. An entry raises the revision by one at most.
    #[must_use]
    pub fn contradicts(&self, other: &Position) -> bool {
        let (low, high) = if self.revision < other.revision { (self, other) } else { (other, self) };
        high.revision.abs_diff(low.revision) > high.indexes.end().saturating_sub(*low.indexes.start())
    }
}

impl Answer {
    #[must_use]
    pub fn new(endpoint: String, reading: Reading) -> Answer {
        let hash = Err("no other member answers".to_owned());
        Answer {
            endpoint,
            first: reading.clone(),
            last: reading,
            interval: Duration::ZERO,
            hash,
            passage: None,
            position: None,
            is_shared: false,
        }
    }

    #[must_use]
    pub fn has_passed(&self) -> bool {
        matches!(self.passage, Some(Ok(_)))
    }

    /// The growth of the sum of some counters between the readings. `None` if the member has none of them.
    pub fn growth(&self, name: &str, is_wanted: impl Fn(&Sample) -> bool) -> Option<f64> {
        let sum = |metrics: &Metrics| {
            metrics.samples(name).filter(|it| is_wanted(it)).map(|it| it.value).reduce(|a, b| a + b)
        };
        let growth =
            sum(self.last.metrics.as_ref().ok()?)? - sum(self.first.metrics.as_ref().ok()?).unwrap_or(0.0);
        (!self.interval.is_zero() && growth >= 0.0).then_some(growth)
    }

    /// The bytes of raft's messages that have come from a member between the readings.
    #[must_use]
    pub fn received_from(&self, id: u64) -> Option<f64> {
        self.growth("etcd_network_peer_received_bytes_total", |it| it.id("From") == Some(id))
    }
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

impl CallError {
    /// True if the member has turned the caller away, which says nothing about its health.
    #[must_use]
    pub fn is_about_login(&self) -> bool {
        let error = &self.0;
        error.lacks_user()
            || error.is_denied()
            || error.is_unknown_token()
            || error.is(client::EtcdError::OldAuthRevision)
    }
}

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
    pub member_id: Option<u64>,
    pub arguments: Arguments,
    /// The seconds by which the member's clock is at least ahead of this host's; negative if it is behind.
    pub clock_lead: i64,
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
    /// The Unix time of the handshake.
    pub at: i64,
    pub chain: tls::Summary,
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
    pub prospect: Result<backup::Prospect, String>,
}

/// A version of etcd, without its patch number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    pub major: u32,
    pub minor: u32,
}

impl Release {
    #[must_use]
    pub fn parse(version: &str) -> Option<Release> {
        let mut parts = version.split('.').map(str::parse);
        Some(Release { major: parts.next()?.ok()?, minor: parts.next()?.ok()? })
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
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

    /// `None` if the member has answered, or has no client URL.
    pub(crate) fn port(&self) -> Option<PortState> {
        self.silence.as_ref().map(|silence| silence.port)
    }

    pub(crate) fn is_hanging(&self) -> bool {
        self.port() == Some(PortState::Hanging)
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

    /// Without [`Member::settings`], a flag that is missing here may still be set.
    #[must_use]
    pub fn flag(&self, name: &str) -> Option<&str> {
        match &self.settings {
            Some(settings) => settings.flag(name),
            None => self.arguments()?.value(name),
        }
    }

    /// True if the member is known to have an `--auto-compaction-retention`. One of zero, in any unit, turns it off.
    pub(crate) fn compacts_automatically(&self) -> bool {
        // In revision mode, Go etcd keeps one revision for each nanosecond of a duration.
        let counts_revisions = self.flag("auto-compaction-mode") == Some("revision");
        self.flag("auto-compaction-retention").is_some_and(|value| {
            value.contains(|c| ('1'..='9').contains(&c))
                && (!counts_revisions || value.parse::<u64>().is_ok())
        })
    }

    /// Returns `urls` if none of them is in the member list.
    pub(crate) fn unlisted<'a>(&self, urls: &'a str) -> Option<&'a str> {
        let is_listed = |url: &str| self.peer_urls.iter().any(|listed| listed == url);
        (!urls.is_empty() && !self.peer_urls.is_empty() && !notation::items(urls).any(is_listed))
            .then_some(urls)
    }

    /// The peer URLs of the member's settings, if the member list has others.
    pub(crate) fn moved_to(&self) -> Option<&str> {
        self.unlisted(self.flag("initial-advertise-peer-urls")?)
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

    pub(crate) fn is_unfit(&self, reason: &str) -> bool {
        self.metrics()
            .is_some_and(|it| it.raised("quorate_unfit_to_lead").any(|it| it.label("reason") == reason))
    }

    pub(crate) fn refusal(&self) -> Option<ClientRefusal> {
        let raised = self.metrics()?.raised("quorate_refusing_clients").next()?;
        ClientRefusal::ALL.into_iter().find(|reason| reason.label() == raised.label("reason"))
    }

    /// True if the member's own comparison has found that a majority has other data.
    pub(crate) fn is_contradicted(&self) -> bool {
        self.is_unfit("data-differs")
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

    /// The leader that answers, or else the one that a member follows.
    #[must_use]
    pub fn leader_id(&self) -> Option<u64> {
        let mut followed = self.answering().filter_map(|(_, it)| Some(it.last.status.as_ref().ok()?.leader));
        self.leader().map(|leader| leader.id).or(followed.find(|id| *id != 0))
    }

    /// The members whose view of their peers counts: those with a leader, or all if none has one.
    pub fn witnesses(&self) -> impl Iterator<Item = (&Member, &Answer)> {
        self.answering().filter(|(_, answer)| answer.last.has_leader() || !self.has_leader())
    }

    /// True if the member answers, or if a member that answers has a connection to it. `None` if nothing tells.
    #[must_use]
    pub fn is_running(&self, member: &Member) -> Option<bool> {
        if member.answer.is_some() {
            return Some(true);
        }

        // A connection to a host that has lost its power stays open for some seconds, but a follower answers its leader.
        let leader = self.leader().and_then(|leader| leader.answer.as_ref());
        if leader.is_some_and(|it| {
            it.first.is_leader() && it.has_passed() && it.received_from(member.id) == Some(0.0)
        }) {
            return Some(false);
        }

        let connected =
            self.witnesses().filter_map(|(it, _)| Some(it.metrics()?.is_connected_to(member.id))).max();
        // A closed peer port proves something only if this host reaches those of all members that answer.
        let reaches_others =
            self.answering().map(|(it, _)| it.accepts_peers == Some(true)).min() == Some(true);
        connected.or((reaches_others && member.accepts_peers == Some(false)).then_some(false))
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
        let mut endpoints: Vec<&str> =
            self.answering().filter(serves).map(|(_, it)| it.endpoint.as_str()).collect();
        endpoints.dedup();
        endpoints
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
