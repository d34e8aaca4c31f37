//! Notices callers that have this cluster's ID, but were never its members.
//!
//! A cluster that has grown from one member has the IDs of that member's flags. If the member loses its data, or is
//! restored alone, it founds a cluster with the same IDs, and its former peers go on calling it. It is then a *stray*, and
//! must not serve. That takes proof: the callers count on this member, and have a leader without it.
//!
//! All other members only alert, so that a forgotten host cannot stop a cluster that was recovered on purpose. So a member
//! stops only if it has never had another voter, and such a caller passes a linearizable read.

use crate::{
    Context, Outputs, Response,
    members::{MEMBERS_PATH, listed},
    status::{self, Process},
};
use member::Member;
use notation::hex;
use std::collections::BTreeMap;
use units::{MemberId, Time};

/// Maximum number of callers that are remembered. Anyone who reaches the peer port can invent one.
const CALLERS_MAX: usize = 16;
/// Election timeouts after which a silent caller is forgotten. A member calls several times in one.
const MEMORY_TIMEOUTS: u64 = 3;
/// Election timeouts after which a caller is reported. A new member may call before this one has heard of it.
const GRACE_TIMEOUTS: u64 = 5;
const REPORT_INTERVAL_MS: u64 = 60_000;
/// Both Quorate and Go etcd since 3.5 answer this only after a linearizable read.
const LINEARIZABLE_PATH: &str = "/downgrade/enabled";

#[derive(Debug)]
struct Caller {
    /// The peer URLs that the caller claims to have.
    urls: Vec<String>,
    first_at: Time,
    last_at: Time,
    probed_at: Option<Time>,
}

/// The request in flight.
#[derive(Clone, Copy, Debug)]
struct Probe {
    token: u64,
    caller: MemberId,
    /// True once the caller's member list has shown this member.
    is_listed: bool,
}

#[derive(Debug, Default)]
pub struct UnknownCallers {
    callers: BTreeMap<MemberId, Caller>,
    probe: Option<Probe>,
    reported: usize,
    next_report_at: Time,
    is_stray: bool,
    /// A former stray serves only from this time on, so that the callers can prove it again first.
    waits_until: Option<Time>,
}

/// True if the member has founded its cluster alone, and has never had another voter. A restore forgets former members.
fn may_be_stray(process: &Process, member: &Member) -> bool {
    let members = member.state().members();
    members.voters().map(|voter| voter.id).eq([member.settings().member_id])
        && members.removed().next().is_none()
        && member.is_published()
        && !process.was_forced
        // Under `auto`, a host looks for a running cluster before it founds one.
        && !process.is_auto
}

impl UnknownCallers {
    pub fn new(process: &Process, member: &Member, now: Time) -> UnknownCallers {
        let until = now + GRACE_TIMEOUTS * member.settings().election_ms;
        UnknownCallers { waits_until: process.was_stray.then_some(until), ..UnknownCallers::default() }
    }

    pub fn may_serve(&self) -> bool {
        self.waits_until.is_none()
    }

    pub fn is_stray(&self) -> bool {
        self.is_stray
    }

    /// The number of unknown callers that keep calling.
    pub fn reported(&self) -> usize {
        self.reported
    }

    pub fn on_call(&mut self, id: MemberId, urls: Vec<String>, now: Time) {
        if self.callers.len() < CALLERS_MAX || self.callers.contains_key(&id) {
            let new = Caller { urls, first_at: now, last_at: now, probed_at: None };
            self.callers.entry(id).or_insert(new).last_at = now;
        }
    }

    pub fn tick(&mut self, process: &Process, cx: &Context<'_>, out: &mut Outputs) {
        let members = cx.member.state().members();
        let election_ms = cx.member.settings().election_ms;
        self.callers.retain(|id, caller| {
            cx.now - caller.last_at < MEMORY_TIMEOUTS * election_ms
                && members.get(*id).is_none()
                && !members.is_removed(*id)
        });
        self.waits_until.take_if(|until| cx.now >= *until);
        self.report(cx);

        // The callers are probed in turn, one at a time.
        let next = self.callers.iter_mut().min_by_key(|(_, caller)| caller.probed_at);
        if let Some((id, caller)) = next
            && self.probe.is_none()
            && may_be_stray(process, cx.member)
            && caller.probed_at.is_none_or(|at| cx.now - at >= election_ms)
        {
            caller.probed_at = Some(cx.now);
            let token = status::get(&caller.urls, MEMBERS_PATH, election_ms, cx, out);
            self.probe = Some(Probe { token, caller: *id, is_listed: false });
        }
    }

    fn report(&mut self, cx: &Context<'_>) {
        // Until the member has published its attributes, its membership may be that of an old part of the log.
        if !cx.member.is_published() {
            self.reported = 0;
            return;
        }

        let grace_ms = GRACE_TIMEOUTS * cx.member.settings().election_ms;
        let lasting = self.callers.iter().filter(|(_, caller)| caller.last_at - caller.first_at >= grace_ms);
        let ids: Vec<String> = lasting.map(|(id, _)| hex(*id)).collect();
        self.reported = ids.len();

        if !ids.is_empty() && cx.now >= self.next_report_at {
            self.next_report_at = cx.now + REPORT_INTERVAL_MS;
            log::error!(
                "remote-peer-ids" = ids.join(","), see = "docs/recovery.md",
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
        let Some(probe) = self.probe.take_if(|probe| probe.token == token) else { return };
        let Some(caller) = self.callers.get(&probe.caller) else { return };
        if !may_be_stray(process, cx.member) {
            return;
        }

        let member::Settings { cluster_id, member_id, election_ms, .. } = *cx.member.settings();
        if !probe.is_listed {
            if [member_id, probe.caller].iter().all(|id| listed(response, cluster_id, *id).is_some()) {
                let token = status::get(&caller.urls, LINEARIZABLE_PATH, 2 * election_ms, cx, out);
                self.probe = Some(Probe { token, is_listed: true, ..probe });
            }
        } else if status::parse::<bool>(response).is_some() {
            log::error!(
                "remote-peer-id":% = hex(probe.caller), "remote-peer-urls":serde = caller.urls, see = "docs/recovery.md";
                "a running cluster with this cluster's ID counts on this member, which has none of its data"
            );
            self.is_stray = true;
        }
    }
}
