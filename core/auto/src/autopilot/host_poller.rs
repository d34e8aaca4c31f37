//! Polls the other hosts, to find out whether a member under `auto` still belongs to the cluster that runs on them.
//!
//! A member without a leader asks its peers. They may all be gone, so it also asks the hosts that the source lists now.
//!
//! A member with a leader asks too while a voter is missing. An operator may have recovered the cluster from that voter.
//! For the same reason, a member that starts asks before it takes part in an election. And a recovered cluster looks for
//! the old one now and then, since each may have replaced the other's members. [`Rivalry`] judges the answers.
//! A cluster that lacks voters looks too, because the missing hosts may run clusters of their own.
//! `tests/models/founding.pml` checks these rules.

use super::{
    Context, Event, Rejoin, is_unused,
    relocation::are_local,
    rivalry::{self, Rivalry},
    step::placeholder_urls,
};
use crate::{
    Addresses, Auto, LOOKUP_TIMEOUTS, Lineage, Urls,
    protocol::{MemberReport, Plan, Query},
    round::{Answer, Round},
};
use member::Member;
use std::collections::BTreeSet;
use units::{MemberId, Term, Time, quorum};

/// A founding has failed once this many rounds in a row say so. Until then, the other founders may still follow.
const FAILED_FOUNDING_ROUNDS: u32 = 4;
/// A member that starts stays out of elections for at most this many election timeouts. One round takes up to one, and an
/// ordinary election begins after one or two.
const START_TIMEOUTS_MAX: usize = 3;
/// Election timeouts between two searches for a rival. Each costs a lookup, and they never end.
const SEARCH_TIMEOUTS: u64 = 60;
/// Election timeouts between two searches while the cluster lacks voters, as it does right after a recovery.
const EAGER_SEARCH_TIMEOUTS: u64 = 5;
/// The error about separate clusters is logged again after this long.
const SPLIT_REMINDER_MS: u64 = 60_000;

/// The progress of a search, which asks the listed hosts even though the member may have a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Search {
    /// The search waits for a lookup. A member begins with one.
    #[default]
    Wanted,
    /// The lookup has ended, and the next round includes the listed hosts.
    Listed,
    /// The round in flight includes the listed hosts.
    Asking,
    Done {
        at: Time,
    },
}

#[derive(Debug, Default)]
pub(super) struct HostPoller {
    pub rivalry: Rivalry,
    search: Search,
    addresses: Vec<Urls>,
    is_looking_up: bool,
    next_lookup_at: Time,
    round: Option<Round>,
    next_round_at: Time,
    failed_founding_rounds: u32,
    next_split_error_at: Time,
    /// The peers that the transport dials at other URLs than their registered ones.
    redirected: BTreeSet<MemberId>,
}

impl HostPoller {
    /// Call this before the member's first tick.
    pub fn postpone_elections(member: &mut Member) {
        let node = member.consensus().node();
        let voters = member.state().members().voters().count();
        // The database may lack a membership that the log has. A founder's entries have term 1, and a sole voter has nobody
        // to ask.
        if voters > 1 || voters == 0 && node.term_of(node.last_index()) > Some(Term(1)) {
            let ticks = START_TIMEOUTS_MAX * node.election_ticks();
            member.node_mut().postpone_elections(ticks);
        }
    }

    pub fn new(lineage: Lineage) -> HostPoller {
        HostPoller { rivalry: Rivalry::new(lineage), ..HostPoller::default() }
    }

    /// Asks the listed hosts soon, unless a search is under way.
    pub fn search(&mut self) {
        if matches!(self.search, Search::Done { .. }) {
            self.search = Search::Wanted;
        }
    }

    pub fn round_mut(&mut self) -> Option<&mut Round> {
        self.round.as_mut()
    }

    pub fn on_addresses(&mut self, addresses: Addresses) {
        self.is_looking_up = false;
        if self.search == Search::Wanted {
            // A member that starts is waiting for this round.
            self.search = Search::Listed;
            self.next_round_at = Time::ZERO;
        }
        match addresses {
            Ok(addresses) => self.addresses = addresses,
            Err(error) => log::warn!(error:%; "failed to find out where the other hosts are"),
        }
    }

    /// Returns a reason if the member must give up its data.
    pub fn tick(&mut self, auto: &Auto, cx: &mut Context<'_>) -> Option<Rejoin> {
        let now = cx.now;
        let election_ms = cx.election_ms();
        let has_leader = has_usable_leader(cx);

        self.rivalry.log(cx.member.settings().cluster_id, now);
        self.plan_search(auto, cx);
        let is_searching = !matches!(self.search, Search::Done { .. });
        if has_leader && !is_searching {
            // The addresses will be out of date at the next loss of the leader. An ordinary election needs no lookup.
            self.addresses = Vec::new();
            self.next_lookup_at = now + election_ms;
        }

        let misses_voter = cx.member.state().members().voters().any(|voter| cx.seen.silent_ms(voter.id) > 0);
        let is_healthy = has_leader && !misses_voter && !is_searching && self.rivalry.urls().next().is_none();
        if self.round.is_none() && (now < self.next_round_at || is_healthy) {
            return None;
        }

        if !self.is_looking_up && now >= self.next_lookup_at {
            self.is_looking_up = true;
            self.next_lookup_at = now + LOOKUP_TIMEOUTS * election_ms;
            cx.out.events.push(Event::LookUp);
        }
        if self.round.is_none() {
            self.start_round(auto, cx);
        }

        // A silent host makes each round last an election timeout, so a member that starts avoids a second one.
        let has_asked_all = |round: &Round| {
            let known = cx.member.state().members().iter().map(|member| &member.peer_urls);
            known.chain(&self.addresses).all(|urls| round.includes(urls))
        };
        if self.search == Search::Listed && !has_leader && self.round.as_ref().is_some_and(has_asked_all) {
            self.search = Search::Asking;
        }

        let round = self.round.take_if(|round| round.is_complete())?;
        if !has_leader {
            self.follow_moved_peers(&round, cx);
        }
        self.report_split(auto, &round, cx);
        let reason = self.evaluate(&round, cx);
        if reason.is_none() {
            self.end_search(&round, cx);
        }
        reason
    }

    fn plan_search(&mut self, auto: &Auto, cx: &Context<'_>) {
        let is_whole = cx.member.state().members().voters().count() >= auto.size;
        let pause_ms = cx.election_ms() * if is_whole { SEARCH_TIMEOUTS } else { EAGER_SEARCH_TIMEOUTS };
        let is_due = matches!(self.search, Search::Done { at } if cx.now >= at + pause_ms);
        if is_due && (!is_whole || !self.rivalry.lineage().is_empty()) {
            self.search();
        }
    }

    fn start_round(&mut self, auto: &Auto, cx: &mut Context<'_>) {
        let peer_urls = (!cx.member.is_published()).then(|| auto.peer_urls.clone());
        let lineage = self.rivalry.lineage().clone();
        let query = Query { peer_urls, token: auto.cluster_token.clone(), lineage, ..cx.query() };
        let known = cx.member.state().members().iter().map(|member| &member.peer_urls);

        let hosts = known.chain(&self.addresses).chain(self.rivalry.urls()).collect();
        self.round = Some(cx.out.requests.start_round(hosts, &query, cx.election_ms()));
        self.next_round_at = cx.now + cx.election_ms();
        if self.search == Search::Listed {
            self.search = Search::Asking;
        }
    }

    /// Lets the member take part in elections once it has asked the listed hosts. If all voters answer as the members
    /// that they were, none of them has been recovered, and it need not wait for the list.
    fn end_search(&mut self, round: &Round, cx: &mut Context<'_>) {
        let cluster_id = cx.member.settings().cluster_id;
        let members = cx.member.state().members();
        let have_all_answered =
            !members.is_empty() && members.voters().all(|voter| round.member(cluster_id, voter.id).is_some());

        if self.search == Search::Asking || have_all_answered {
            cx.member.node_mut().postpone_elections(0);
        }
        if self.search == Search::Asking {
            self.search = Search::Done { at: cx.now };
        }
    }

    /// Returns a reason to give up the data for a rival. Has the driver record what the member has learned.
    fn check_rivals(&mut self, round: &Round, cx: &mut Context<'_>) -> Option<Rejoin> {
        let before = self.rivalry.lineage().clone();
        let own = rivalry::report(&self.rivalry, cx.member, cx.seen);
        let reason = self.rivalry.evaluate(&own, round, cx.now, cx.election_ms());

        if *self.rivalry.lineage() != before {
            cx.out
                .events
                .push(Event::Record { cluster_id: own.cluster_id, lineage: self.rivalry.lineage().clone() });
            // The queries of the next round tell the peers.
            self.search = Search::Wanted;
        }
        reason
    }

    /// Logs an error if this cluster lacks voters while listed hosts run others, as after a restore on each host. With the
    /// same flags, those even have this member's ID.
    fn report_split(&mut self, auto: &Auto, round: &Round, cx: &Context<'_>) {
        let settings = cx.member.settings();
        let members = cx.member.state().members();
        let is_own_address = |urls: &Urls| {
            *urls == auto.peer_urls
                || members.get(settings.member_id).is_some_and(|own| own.peer_urls == *urls)
        };

        let is_separate = |report: &MemberReport| {
            if report.cluster_id != settings.cluster_id {
                // With a lineage on either side, the cluster is for `Rivalry` to judge.
                return report.lineage.is_empty() && self.rivalry.lineage().is_empty();
            }

            let is_elsewhere = |urls: &Urls| !is_own_address(urls) && !are_local(urls);
            report.member_id == settings.member_id
                && report.members.iter().any(|m| m.id == report.member_id && is_elsewhere(&m.peer_urls))
        };

        let runs_another = |urls: &&Urls| match round.answers.get(*urls) {
            Some(Answer::Member(report)) => report.leader != MemberId::NONE && is_separate(report),
            _ => false,
        };
        let hosts: Vec<&String> = self.addresses.iter().filter(runs_another).flatten().collect();

        let is_short = cx.member.consensus().is_leader() && members.voters().count() < auto.size;
        if is_short && !hosts.is_empty() && cx.now >= self.next_split_error_at {
            self.next_split_error_at = cx.now + SPLIT_REMINDER_MS;
            log::error!(
                "peer-urls":serde = hosts, see = "docs/restore.md",
                action = "restore a backup on one host only; keep one cluster, stop the hosts of the others, and move their data away";
                "listed hosts run separate clusters instead of joining this one; each takes writes of its own"
            );
        }
    }

    /// Has the transport dial each peer at the URLs where it has answered. If a majority has new addresses, only this
    /// lets it elect the leader that can register them.
    fn follow_moved_peers(&mut self, round: &Round, cx: &mut Context<'_>) {
        let settings = cx.member.settings();
        for peer in cx.member.state().members().iter().filter(|peer| peer.id != settings.member_id) {
            let is_peer = |answer: &Answer| match answer {
                Answer::Member(report) => {
                    (report.cluster_id, report.member_id) == (settings.cluster_id, peer.id)
                }
                _ => false,
            };
            let found = round.answers.iter().filter(|(_, answer)| is_peer(answer)).map(|(urls, _)| urls);
            // The registered URLs win if the peer answers at several.
            let Some(urls) = found.max_by_key(|urls| **urls == peer.peer_urls) else { continue };

            let has_moved = *urls != peer.peer_urls;
            if self.redirected.remove(&peer.id) || has_moved {
                cx.out.events.push(Event::Redirect { id: peer.id, urls: urls.clone() });
            }
            if has_moved {
                self.redirected.insert(peer.id);
            }
        }
    }

    /// Returns a reason to give up the data, if a complete round shows one.
    fn evaluate(&mut self, round: &Round, cx: &mut Context<'_>) -> Option<Rejoin> {
        if let Some(reason) = self.check_rivals(round, cx) {
            return Some(reason);
        }

        let settings = cx.member.settings();
        let known = cx.member.state().members();
        let peers = || round.members().filter(|report| report.cluster_id == settings.cluster_id);
        if peers().any(|report| report.sender_is_removed) {
            return Some(Rejoin::Removed);
        }

        // The leader may be a member that has joined since this one last had contact.
        if let Some(latest) = peers().max_by_key(|report| report.applied_index) {
            let mut unknown = latest.members.clone();
            unknown.retain(|m| {
                m.id != settings.member_id && known.get(m.id).is_none() && !known.is_removed(m.id)
            });
            if !unknown.is_empty() {
                cx.out.events.push(Event::Introduce(unknown));
            }
        }

        // The other hosts may have founded a cluster without this one, and have lost its fellow founders since.
        let is_overtaken = round
            .members()
            .any(|report| report.cluster_id != settings.cluster_id && report.leader != MemberId::NONE);
        let has_failed = is_unused(cx.member)
            && peers().all(|report| report.is_unused)
            && (is_overtaken || !may_elect(cx.member, round));
        self.failed_founding_rounds = if has_failed { self.failed_founding_rounds + 1 } else { 0 };
        (self.failed_founding_rounds >= FAILED_FOUNDING_ROUNDS).then_some(Rejoin::FoundingFailed)
    }
}

fn has_usable_leader(cx: &Context<'_>) -> bool {
    // A member that has moved may hear the leader, but get no snapshot until the leader learns its address.
    let is_published = cx.member.is_published();
    // It cannot answer a leader that has moved too and released its address, so it looks for that leader.
    let has_no_address = |id| {
        let peer = cx.member.state().members().get(id);
        id != cx.member.settings().member_id
            && peer.is_some_and(|peer| peer.peer_urls == placeholder_urls(id))
    };
    is_published && cx.seen.live_leader(cx.member).is_some_and(|id| !has_no_address(id))
}

/// False if so many founders have lost their disk or turned to another plan that the rest is no quorum.
fn may_elect(member: &Member, round: &Round) -> bool {
    let members = member.state().members();
    let cluster_id = member.settings().cluster_id;
    let possible = members.voters().filter(|voter| match round.answers.get(&voter.peer_urls) {
        Some(Answer::Empty(report)) => report.plan.as_ref().map(Plan::cluster_id) == Some(cluster_id),
        Some(Answer::Member(report)) => report.cluster_id == cluster_id,
        _ => true,
    });
    possible.count() >= quorum(members.voters().count())
}
