//! Finds out whether this process runs on a copy of another running member's disk.
//!
//! Two processes with one member ID vote twice, so two leaders could acknowledge writes. The process that answers at
//! the member's registered peer URLs is the real member. A process counts as a *clone* only if another one answers
//! there with its ID several times in a row. No answer is no evidence.
//!
//! Go etcd does not serve a process status, so two other requests identify it. First, `GET /members`: if a member list
//! arrives that this process did not serve, another process listens there. Second, a request for a raft stream from
//! this member's ID: of all members, only the one with that ID refuses it with "sender not found".
//!
//! This module asks from the member's own host, and [`indirect`] from the hosts of its peers.

mod indirect;

pub use indirect::Relay;

use super::verdict::{CheckState, Facts, Verdict, judge};
use crate::{
    Context, Outputs, Response,
    members::{MEMBERS_PATH, listed},
    poll::Poll,
    status::{self, Process},
};
use call::HttpRequest;
use indirect::IndirectCheck;
use member::Member;
use messages::process::Status;
use notation::hex;
use units::{MemberId, Time};

/// Election timeouts between two checks for another process with this member's ID, as long as none is found. Each check
/// opens a connection.
const PAUSE_TIMEOUTS: u64 = 10;

/// A member warns that its registered peer URLs are stale after this many consecutive requests to them have failed to reach it.
const STALE_WARNING_CHECKS: u32 = 3;
/// A member repeats the warning that its registered peer URLs are stale after this many further requests have failed to reach it.
const STALE_REMINDER_CHECKS: u32 = 600;

/// The kind of request that this member has sent to its own registered peer URLs, to find out which process answers there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Question {
    Process,
    Members,
    /// Asks for a raft stream from this member's own ID. Only the member with that ID refuses it with "sender not found".
    Stream,
}

/// Which process has answered at this member's registered peer URLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Responder {
    ThisProcess,
    /// Another process with this member's ID and cluster ID.
    Duplicate,
    /// There was no response, or it came from another member or cluster.
    Unknown,
}

impl Responder {
    /// Tells which process has answered, given the response to a [`Status`] request sent to this member's registered peer URLs.
    fn of(response: &Response, process: &Process, member: &Member) -> Responder {
        let own = (member.settings().cluster_id, member.settings().member_id);
        match status::parse::<Status>(response) {
            Some(status) if (status.cluster_id, status.member_id) != own => Responder::Unknown,
            Some(status) if status.process == process.number => Responder::ThisProcess,
            Some(_) => Responder::Duplicate,
            None => Responder::Unknown,
        }
    }
}

#[derive(Debug, Default)]
pub struct CloneCheck {
    direct: CheckState,
    indirect: IndirectCheck,
    /// This member's registered peer URLs, as of the latest request that it sent there to see which process answers.
    urls: Vec<String>,
    /// This member's peer URLs as its peers list them. Used while corrupt files are being repaired, when the local
    /// membership does not have this member.
    reported_urls: Option<Vec<String>>,
    in_flight: Poll<Question>,
    next_check_at: Time,
    /// True if this process has served `/members` since it last sent a request to its own registered peer URLs. A member
    /// list in the response may then come from this process, and so does not prove that another process listens there.
    has_served_members: bool,
    /// The number of consecutive requests to this member's registered peer URLs that have not reached it, while it
    /// advertises other URLs.
    misses: u32,
    /// True if the process that answers at this member's registered peer URLs has a different `--initial-cluster-token`
    /// than this process. If it also has this member's ID, this process exits, but keeps its data.
    has_other_cluster_token: bool,
}

impl CloneCheck {
    pub fn new(member: &Member) -> CloneCheck {
        CloneCheck { indirect: IndirectCheck::new(member), ..CloneCheck::default() }
    }

    /// What this member and its peers have so far found at this member's registered peer URLs. A check that has not
    /// finished is reported as pending, even if this member does not need that check.
    #[inline]
    fn facts(&self) -> Facts {
        Facts {
            direct: self.direct,
            indirect: self.indirect.state,
            starts_elsewhere: false,
            has_other_cluster_token: self.has_other_cluster_token || self.indirect.has_other_cluster_token,
        }
    }

    /// Whether this process is the real member or runs on a copy of its disk, as far as is known. The server loop calls
    /// this in every iteration, so it must be cheap: it reads the membership only until the first checks for a duplicate
    /// process have ended.
    #[inline]
    pub fn verdict(&self, process: &Process, member: &Member) -> Verdict {
        let mut facts = self.facts();
        if facts.direct == CheckState::Pending {
            match self.registered_urls(process, member) {
                Some(urls) => facts.starts_elsewhere = process.has_moved(urls),
                None => facts.direct = CheckState::Clear,
            }
        }
        if facts.indirect == CheckState::Pending && indirect::is_needed(member) != Some(true) {
            facts.indirect = CheckState::Clear;
        }

        judge(facts)
    }

    /// True once this process is known to run on a copy of another running member's disk. Unlike [`CloneCheck::verdict`],
    /// this does not read the membership, which matters only for checks that have not finished.
    pub fn is_clone(&self) -> bool {
        judge(self.facts()) == Verdict::Clone
    }

    /// Returns the real member's peer URLs, once this process is known to run on a copy of that member's disk, and to
    /// have a different cluster token than that member.
    pub fn original_of_copy(&self) -> Option<&[String]> {
        (judge(self.facts()) == Verdict::Copy).then_some(&self.urls[..])
    }

    pub fn set_reported_urls(&mut self, urls: &[String]) {
        self.reported_urls = Some(urls.to_vec());
    }

    /// Returns the peer URLs at which to look for another process with this member's ID. Returns `None` for a
    /// single-member cluster that is not in `auto` mode. A duplicate there has no peers to mislead, and unrelated members
    /// with default flags have the same IDs and URLs.
    fn registered_urls<'a>(&'a self, process: &Process, member: &'a Member) -> Option<&'a [String]> {
        let members = member.state().members();
        let Some(own) = members.get(member.settings().member_id) else {
            return self.reported_urls.as_deref();
        };
        (members.len() > 1 || process.is_auto).then_some(&own.peer_urls[..])
    }

    pub fn tick(&mut self, process: &Process, cx: &mut Context<'_>, out: &mut Outputs) {
        self.indirect.tick(cx, out);

        // A cluster's only member need not look for a duplicate of itself. If it advertises new peer URLs, it still
        // queries the registered ones, so that it can warn that they are stale.
        let own = cx.member.state().members().get(cx.member.settings().member_id);
        let moved_from = own.map(|own| &own.peer_urls[..]).filter(|urls| process.has_moved(urls));
        let Some(urls) = self.registered_urls(process, cx.member).or(moved_from) else {
            // There are no URLs at which to look for a duplicate of this member. Drop any earlier request and findings:
            // `--force-new-cluster` may have removed the other members since the search began.
            self.in_flight.clear();
            self.direct.forget_duplicates();
            return;
        };

        if self.in_flight.is_complete() && (cx.now >= self.next_check_at || urls != self.urls) {
            self.urls = urls.to_vec();
            self.ask(Question::Process, cx, out);
        }
    }

    /// Records whether this process has served `/members`, so that it does not mistake its own response for that of a
    /// duplicate process. Call this for every request on the peer port.
    pub fn observe(&mut self, request: &HttpRequest) {
        self.has_served_members |= request.path == MEMBERS_PATH;
    }

    pub fn on_response(
        &mut self,
        token: u64,
        response: &Response,
        process: &Process,
        cx: &mut Context<'_>,
        out: &mut Outputs,
    ) {
        let before = self.verdict(process, cx.member);
        self.indirect.on_response(token, response, process, cx);
        self.on_own_response(token, response, process, cx, out);
        let after = self.verdict(process, cx.member);

        let member_id = cx.member.settings().member_id;
        if after == Verdict::Clone && before != Verdict::Clone {
            log::error!(
                "local-member-id":% = hex(member_id), "registered-peer-urls":serde = self.urls,
                "advertise-peer-urls":serde = process.peer_urls,
                action = "find out which host runs on a copy of the other's disk, and stop it",
                see = "docs/errors.md#a-host-runs-on-a-copied-disk";
                "another process answers for this member at its registered peer URLs"
            );
        }

        // A sole voter does not campaign at startup while another process may be running with its ID. So campaign as soon
        // as that is ruled out.
        let is_only_voter = || cx.member.state().members().voters().map(|voter| voter.id).eq([member_id]);
        if before.suspends_raft() && !after.suspends_raft() && is_only_voter() {
            cx.member.campaign_once_applied();
        }
    }

    fn on_own_response(
        &mut self,
        token: u64,
        response: &Response,
        process: &Process,
        cx: &Context<'_>,
        out: &mut Outputs,
    ) {
        let Some(question) = self.in_flight.take(token) else { return };
        let member::Settings { cluster_id, member_id, .. } = *cx.member.settings();
        self.has_other_cluster_token =
            status::parse(response).is_some_and(|status| process.has_other_cluster_token(&status));

        let not_found = response.as_ref().ok().filter(|response| response.status == 404);
        let responder = match question {
            Question::Process if not_found.is_some() => {
                self.ask(Question::Members, cx, out);
                return;
            }
            Question::Process => Responder::of(response, process, cx.member),
            Question::Members
                if !self.has_served_members && listed(response, cluster_id, member_id).is_some() =>
            {
                self.ask(Question::Stream, cx, out);
                return;
            }
            Question::Stream
                if not_found.is_some_and(|refusal| refusal.body.starts_with(b"error sender not found")) =>
            {
                Responder::Duplicate
            }
            Question::Members | Question::Stream => Responder::Unknown,
        };
        self.conclude(responder, process, cx);
    }

    fn ask(&mut self, question: Question, cx: &Context<'_>, out: &mut Outputs) {
        let settings = cx.member.settings();
        let path = match question {
            Question::Process => messages::process::PATH.to_owned(),
            Question::Members => MEMBERS_PATH.to_owned(),
            Question::Stream => format!("/raft/stream/message/{}", hex(settings.member_id)),
        };

        self.has_served_members = false;
        self.in_flight.add(question, status::get(&self.urls, &path, settings.election_ms, cx, out));
    }

    fn conclude(&mut self, responder: Responder, process: &Process, cx: &Context<'_>) {
        let was_suspect = self.verdict(process, cx.member).suspends_raft();
        let is_alone = self.registered_urls(process, cx.member).is_none();
        let responder =
            if is_alone && responder == Responder::Duplicate { Responder::Unknown } else { responder };

        self.direct = self.direct.after(responder == Responder::Duplicate);

        let timeouts = match responder {
            Responder::Duplicate => 0,
            Responder::Unknown if was_suspect || process.has_moved(&self.urls) => 1,
            Responder::Unknown | Responder::ThisProcess => PAUSE_TIMEOUTS,
        };
        let settings = cx.member.settings();
        self.next_check_at = cx.now + timeouts * settings.election_ms;

        let is_missed = responder == Responder::Unknown && process.has_moved(&self.urls);
        self.misses = if is_missed { self.misses % STALE_REMINDER_CHECKS + 1 } else { 0 };
        // In `auto` mode, a member registers its new peer URLs itself, so the operator needs no warning.
        if self.misses == STALE_WARNING_CHECKS && !process.is_auto {
            warn_of_stale_urls(&self.urls, process, settings.member_id);
        }
    }
}

fn warn_of_stale_urls(registered: &[String], process: &Process, member_id: MemberId) {
    let advertised = process.peer_urls.join(",");
    // Do not suggest the default of --initial-advertise-peer-urls, which no peer can dial.
    let urls = if advertised == "http://localhost:2380" { "NEW_URL" } else { &advertised };
    log::warn!(
        "registered-peer-urls":serde = registered, "advertise-peer-urls":serde = process.peer_urls,
        action:% = format_args!("if it has moved, run `etcdctl member update {member_id:x} --peer-urls={urls}`"),
        see = "docs/recovery.md#addresses-have-changed";
        "this member's registered peer URLs are stale: it does not answer there"
    );
}
