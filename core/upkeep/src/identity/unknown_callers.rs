//! Notices *callers*: processes that connect to the peer port as raft peers, but were never members of this cluster.
//!
//! A cluster that has grown from one member keeps the cluster ID and member ID that this member's flags gave it. If the
//! member loses its data, or is restored alone, it bootstraps a second cluster with the same IDs, and its former peers go
//! on calling it. It is then a *stray*, and must not serve. Only a member that has never had another voter can be a
//! stray. Any other member only raises an alert about callers, so that a forgotten host cannot stop a cluster that was
//! recovered on purpose.
//!
//! A member that started empty is a stray as soon as a caller's member list has a started member with its ID or its peer
//! URL. The URL counts until the first write, because a restored cluster has other IDs than the flags would give. So a member that
//! bootstraps alone waits for callers before it serves an empty store. A member with restored data needs stronger
//! evidence, because the operator has chosen that data: it is a stray only if the callers also have a leader without it.

use crate::{
    Context, Findings, Outputs, Response,
    members::{MEMBERS_PATH, listed},
    poll::Poll,
    status::{self, Process},
};
use call::peer;
use member::Member;
use notation::{Url, hex};
use std::collections::BTreeMap;
use units::{Index, MemberId, Time};

/// Maximum number of unknown peers (non-members that connect to the peer port) that are remembered. Anyone who reaches
/// that port can make up a peer ID.
const CALLERS_MAX: usize = 16;
/// An unknown peer (a non-member that connects to the peer port) is forgotten after this many election timeouts without a
/// connection attempt. A running member tries several times per timeout.
const MEMORY_TIMEOUTS: u64 = 3;
/// Election timeouts for which an unknown peer must keep connecting before this member logs an error about it. A newly
/// added member may connect before this member has learned that it was added.
const GRACE_TIMEOUTS: u64 = 5;
const REPORT_INTERVAL_MS: u64 = 60_000;
/// A path on the peer port that shows whether a peer's cluster has a working leader: Quorate, and Go etcd since 3.5,
/// answer it only after a linearizable read.
const LINEARIZABLE_PATH: &str = "/downgrade/enabled";

#[derive(Debug)]
struct Caller {
    /// The peer URLs that this unknown peer claims to have.
    urls: Vec<String>,
    /// True if this unknown peer's cluster ID differs from the local member's.
    is_foreign: bool,
    first_at: Time,
    last_at: Time,
    probed_at: Option<Time>,
}

/// A request in flight from this member to an unknown peer that keeps connecting. It finds out whether that peer's
/// cluster counts this member as one of its own.
#[derive(Clone, Copy, Debug)]
struct Probe {
    caller: MemberId,
    /// False for the first request, which fetches the unknown peer's member list. True for the second, a linearizable
    /// read, which is sent if that list has this member.
    is_listed: bool,
}

#[derive(Debug, Default)]
pub struct UnknownCallers {
    callers: BTreeMap<MemberId, Caller>,
    probe: Poll<Probe>,
    reported: usize,
    next_report_at: Time,
    is_stray: bool,
    /// False if this member cannot be a stray. An operator has made a cluster of it with `--force-new-cluster`, or it runs under
    /// `auto`, where a host looks for a running cluster before it bootstraps one.
    is_watchful: bool,
    /// True if this member started without a snapshot in its log. A member that was restored from a backup always has one.
    began_empty: bool,
    /// The member serves no client before this time. If it has lost its data, that lets the peers of its earlier cluster
    /// connect first. The wait is extended by a few election timeouts while such a peer has yet to be queried. `None`
    /// once the wait is over.
    waits_until: Option<Time>,
}

/// True if this member may have accidentally bootstrapped a second cluster with the IDs of a running one. That is
/// possible only if it has bootstrapped alone, and has no record of any other voter. A restore erases the record of
/// former members.
fn is_sole_founder(member: &Member) -> bool {
    let members = member.state().members();
    members.voters().map(|voter| voter.id).eq([member.settings().member_id])
        && members.removed().next().is_none()
        && member.is_published()
}

/// True if other hosts can reach one of this member's advertised peer URLs, so that it may have had peers on other hosts.
fn is_reachable(process: &Process) -> bool {
    let is_local = |url: Url| url.scheme().is_unix() || notation::is_loopback(url.host());
    !process.peer_urls.iter().all(|url| Url::parse(url).is_ok_and(is_local))
}

/// True if the response is a member list that has both the peer `caller`, and a started member with this member's ID or
/// peer URL. The peer's cluster then knows this member from an earlier run.
fn knows_as_started(response: &Response, caller: MemberId, own_id: MemberId, process: &Process) -> bool {
    let members: Vec<peer::Member> = status::parse(response).unwrap_or_default();
    let is_own =
        |it: &peer::Member| it.id == own_id || it.peer_urls.iter().any(|url| process.peer_urls.contains(url));
    members.iter().any(|it| it.id == caller)
        && members.iter().any(|it| is_own(it) && !it.client_urls.is_empty())
}

impl UnknownCallers {
    /// Call this before the server loop first runs the member.
    pub fn new(process: &Process, findings: &Findings, member: &Member, now: Time) -> UnknownCallers {
        let node = member.consensus().node();
        let began_empty = member.applied_index() == Index::ZERO;
        let is_watchful = !findings.was_forced && !process.is_auto;
        let is_blank_founder = began_empty
            && member.state().revision() <= 1
            && node.last_index() > Index::ZERO
            && !node.has_other_voters()
            && is_watchful;

        // Choose for how many election timeouts this member serves no clients, in case it has lost its data and its
        // former peers still run. One timeout is normally enough to notice them, since a peer tries to connect several
        // times in that period.
        let timeouts = match findings.was_stray {
            true => Some(GRACE_TIMEOUTS),
            false => (is_blank_founder && is_reachable(process)).then_some(1),
        };
        let waits_until = timeouts.map(|timeouts| now + timeouts * member.settings().election_ms);
        UnknownCallers { is_watchful, began_empty, waits_until, ..UnknownCallers::default() }
    }

    pub fn may_serve(&self) -> bool {
        self.waits_until.is_none() && !self.is_stray
    }

    pub fn is_stray(&self) -> bool {
        self.is_stray
    }

    /// The number of peers that keep connecting with this cluster's ID, although they have never been members of it.
    pub fn reported(&self) -> usize {
        self.reported
    }

    pub fn on_call(&mut self, id: MemberId, urls: Vec<String>, is_foreign: bool, now: Time) {
        if self.callers.len() < CALLERS_MAX || self.callers.contains_key(&id) {
            let new = Caller { urls, is_foreign, first_at: now, last_at: now, probed_at: None };
            self.callers.entry(id).or_insert(new).last_at = now;
        }
    }

    pub fn tick(&mut self, cx: &Context<'_>, out: &mut Outputs) {
        let members = cx.member.state().members();
        let election_ms = cx.member.settings().election_ms;
        self.callers.retain(|id, caller| {
            cx.now - caller.last_at < MEMORY_TIMEOUTS * election_ms
                && members.get(*id).is_none()
                && !members.is_removed(*id)
        });
        let is_unjudged = |(id, caller): (&MemberId, &Caller)| {
            caller.probed_at.is_none() || self.probe.awaited().any(|probe| probe.caller == *id)
        };
        let has_open_case =
            self.is_watchful && is_sole_founder(cx.member) && self.callers.iter().any(is_unjudged);
        self.waits_until
            .take_if(|until| cx.now >= *until + if has_open_case { GRACE_TIMEOUTS * election_ms } else { 0 });
        self.report(cx);

        // Ask the unknown peers for their member lists one at a time, starting with the peer that was asked longest ago.
        let next = self.callers.iter_mut().min_by_key(|(_, caller)| caller.probed_at);
        if let Some((id, caller)) = next
            && self.probe.is_complete()
            && self.is_watchful
            && is_sole_founder(cx.member)
            && caller.probed_at.is_none_or(|at| cx.now - at >= election_ms)
        {
            caller.probed_at = Some(cx.now);
            let token = status::get(&caller.urls, MEMBERS_PATH, election_ms, cx, out);
            self.probe.add(Probe { caller: *id, is_listed: false }, token);
        }
    }

    fn report(&mut self, cx: &Context<'_>) {
        // Report no unknown peers until this member has published its attributes. Before that, it may still be replaying
        // old entries, so its membership may lack current members.
        if !cx.member.is_published() {
            self.reported = 0;
            return;
        }

        let grace_ms = GRACE_TIMEOUTS * cx.member.settings().election_ms;
        let lasting = self
            .callers
            .iter()
            .filter(|(_, caller)| !caller.is_foreign && caller.last_at - caller.first_at >= grace_ms);
        let ids: Vec<String> = lasting.map(|(id, _)| hex(*id)).collect();
        self.reported = ids.len();

        if !ids.is_empty() && cx.now >= self.next_report_at {
            self.next_report_at = cx.now + REPORT_INTERVAL_MS;
            log::error!(
                "remote-peer-ids" = ids.join(","), see = "docs/split-brain.md#the-members-logs-have-diverged",
                action = "compare the keys of both clusters; stop the cluster that you do not need, and move its data aside";
                "members that this cluster has never had keep calling with its cluster ID; two clusters may be serving"
            );
        }
    }

    pub fn on_response(
        &mut self,
        token: u64,
        response: &Response,
        process: &Process,
        cx: &Context<'_>,
        out: &mut Outputs,
    ) {
        let Some(probe) = self.probe.take(token) else { return };
        let Some(caller) = self.callers.get(&probe.caller) else { return };
        if !self.is_watchful || !is_sole_founder(cx.member) {
            return;
        }

        let member::Settings { cluster_id, member_id, election_ms, .. } = *cx.member.settings();
        let own = listed(response, cluster_id, probe.caller).and(listed(response, cluster_id, member_id));
        // A cluster with another ID may merely have had this address before, so it cannot stop a member that has keys.
        let is_empty = self.began_empty && (!caller.is_foreign || cx.member.state().revision() <= 1);
        let is_proven = match probe.is_listed {
            true => status::parse::<bool>(response).is_some(),
            false => is_empty && knows_as_started(response, probe.caller, member_id, process),
        };

        if !is_proven && own.is_some() {
            let token = status::get(&caller.urls, LINEARIZABLE_PATH, 2 * election_ms, cx, out);
            self.probe.add(Probe { is_listed: true, ..probe }, token);
        } else if is_proven {
            log::error!(
                "remote-peer-id":% = hex(probe.caller), "remote-peer-urls":serde = caller.urls,
                action = "check --data-dir, and that its volume is mounted; if the data is lost, resync this \
                          member",
                see = "docs/recovery.md#one-members-data-is-lost";
                "a running cluster counts on this member, which has none of its data"
            );
            self.is_stray = true;
        }
    }
}
