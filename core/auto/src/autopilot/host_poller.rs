//! Polls the other hosts, to find out whether this member still belongs to the cluster that runs on them. Only members
//! with `--initial-cluster-state=auto` do this.
//!
//! A member without a leader polls its peers. They may all be gone, so it also looks up the current host list, and
//! polls those hosts.
//!
//! An operator may have restored a new cluster from any voter's data. So a member with a leader also polls while a
//! voter is unreachable, and a starting member polls before it takes part in an election. A restored cluster
//! periodically looks for the old one, since each may have replaced the other's members. A cluster that lacks voters
//! polls too, because the missing hosts may run clusters of their own. [`Rivalry`] evaluates the answers.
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

/// A new cluster's bootstrap counts as failed once this many consecutive polls of the hosts suggest that it will never
/// get a leader. One poll is not enough, because the other initial members may still start.
const FAILED_FOUNDING_ROUNDS: u32 = 4;
/// Maximum election timeouts for which a starting member stays out of elections while it polls the other hosts. A poll
/// takes up to one timeout, and an ordinary election begins after one or two.
const START_TIMEOUTS_MAX: usize = 3;
/// Election timeouts between two searches of the configured hosts for another cluster (a split brain). The interval is
/// long because a restored cluster never stops searching, and each search costs a lookup of the hosts' addresses.
const SEARCH_TIMEOUTS: u64 = 60;
/// Election timeouts between two searches for a split brain while the cluster lacks voters, as it does right after a restore.
const EAGER_SEARCH_TIMEOUTS: u64 = 5;
/// The interval between two error logs that say that the configured hosts run several separate clusters.
const SPLIT_REMINDER_MS: u64 = 60_000;

/// The progress of a search for other clusters. A search polls all hosts on the configured host list, even if this member
/// has a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Search {
    /// The search for other clusters waits for a lookup of the hosts' addresses. Every member starts in this state.
    #[default]
    Wanted,
    /// The hosts' addresses have been looked up. The next poll will query all of them, in search of other clusters.
    Listed,
    /// A poll that queries all hosts on the configured host list is in flight.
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
    /// Keeps a starting member out of elections until it has polled the other hosts, which may run a restored cluster.
    /// Call this before the member's first tick.
    pub fn postpone_elections(member: &mut Member) {
        let node = member.consensus().node();
        let voters = member.state().members().voters().count();
        // Only a member with peers has to poll them before it takes part in elections. If the database lists no voters,
        // peers may still be recorded in the log, so poll then too, unless the log has only the bootstrap entries (term
        // 1).
        if voters > 1 || voters == 0 && node.term_of(node.last_index()) > Some(Term(1)) {
            let ticks = START_TIMEOUTS_MAX * node.election_ticks();
            member.node_mut().postpone_elections(ticks);
        }
    }

    pub fn new(lineage: Lineage) -> HostPoller {
        HostPoller { rivalry: Rivalry::new(lineage), ..HostPoller::default() }
    }

    /// Schedules a poll of all configured hosts, to look for other clusters, unless such a search is under way.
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
            // Poll the hosts at once, because a starting member stays out of elections until it has polled them.
            self.search = Search::Listed;
            self.next_round_at = Time::ZERO;
        }
        match addresses {
            Ok(addresses) => self.addresses = addresses,
            Err(error) => log::warn!(error:%; "failed to find out where the other hosts are"),
        }
    }

    /// Polls the other hosts when that is due, and evaluates their answers. Returns a reason if this member must move its
    /// data aside and rejoin as an empty host.
    pub fn tick(&mut self, auto: &Auto, cx: &mut Context<'_>) -> Option<Rejoin> {
        let now = cx.now;
        let election_ms = cx.election_ms();
        let has_leader = has_usable_leader(cx);

        self.rivalry.log(cx.member.settings().cluster_id, now);
        self.plan_search(auto, cx);
        let is_searching = !matches!(self.search, Search::Done { .. });
        if has_leader && !is_searching {
            // Forget the hosts' addresses, which will be stale by the time this member loses its leader. Allow the next
            // address lookup only an election timeout from now, so that an ordinary election causes no lookup.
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

        // A search for other clusters must poll all configured hosts. If the poll in flight already covers them, do not
        // start a second one: a silent host makes each poll last an election timeout, and a starting member waits for the
        // result.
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

    /// Ends a starting member's abstention from elections once it has polled all configured hosts for a restored cluster.
    /// The abstention ends sooner if all voters answer with their known IDs, since none of them has then been restored
    /// into a new cluster.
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

    /// Looks for a split brain in the hosts' answers (`round`), and has the member's record of restores and split brains
    /// persisted if it changes. Returns a reason if the member must move its data aside and join the other cluster.
    fn check_rivals(&mut self, round: &Round, cx: &mut Context<'_>) -> Option<Rejoin> {
        let before = self.rivalry.lineage().clone();
        let own = rivalry::report(&self.rivalry, cx.member, cx.seen);
        let reason = self.rivalry.evaluate(&own, round, cx.now, cx.election_ms());

        if *self.rivalry.lineage() != before {
            cx.out
                .events
                .push(Event::Record { cluster_id: own.cluster_id, lineage: self.rivalry.lineage().clone() });
            // The record of restores and split brains has changed. Poll the hosts again, because each query carries that
            // record, and so tells the peers of the change.
            self.search = Search::Wanted;
        }
        reason
    }

    /// Logs an error if this cluster lacks voters while hosts on the configured host list run other clusters. That
    /// happens when a backup is restored on each host separately. If each restore had the same flags, those hosts even
    /// have this member's ID.
    fn report_split(&mut self, auto: &Auto, round: &Round, cx: &Context<'_>) {
        let settings = cx.member.settings();
        let members = cx.member.state().members();
        let is_own_address = |urls: &Urls| {
            *urls == auto.peer_urls
                || members.get(settings.member_id).is_some_and(|own| own.peer_urls == *urls)
        };

        let is_separate = |report: &MemberReport| {
            if report.cluster_id != settings.cluster_id {
                // Report the other cluster here only if neither cluster has a record of a restore. Otherwise the module
                // `rivalry` reports the two as a split brain.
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

    /// Makes the transport dial each peer at the URLs where it has answered. If a majority has moved, the cluster could
    /// otherwise never elect the leader that it needs to register the new addresses.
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

    /// Acts on the hosts' answers in `round`, once all have arrived. Returns a reason if this member must move its data
    /// aside and rejoin as an empty host.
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

        // Tell the transport about members that have joined since this one last had contact. One of them may be the leader.
        if let Some(latest) = peers().max_by_key(|report| report.applied_index) {
            let mut unknown = latest.members.clone();
            unknown.retain(|m| {
                m.id != settings.member_id && known.get(m.id).is_none() && !known.is_removed(m.id)
            });
            if !unknown.is_empty() {
                cx.out.events.push(Event::Introduce(unknown));
            }
        }

        // Check whether other hosts run a different cluster that has a leader. They may have bootstrapped it without this
        // host, while the peers with which this member bootstrapped its own cluster are gone.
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
    // A member at a new address may hear from the leader, but gets no snapshot until the leader learns that address. So
    // this member counts as having a usable leader only once it has caught up and published its attributes.
    let is_published = cx.member.is_published();
    // A leader that has moved to a new address may be registered with a placeholder URL, which cannot be dialled. This
    // member then cannot answer that leader, and must poll the hosts to find it.
    let has_no_address = |id| {
        let peer = cx.member.state().members().get(id);
        id != cx.member.settings().member_id
            && peer.is_some_and(|peer| peer.peer_urls == placeholder_urls(id))
    };
    is_published && cx.seen.live_leader(cx.member).is_some_and(|id| !has_no_address(id))
}

/// False if a bootstrapped cluster can never elect a leader: so many of its initial members have lost their disk, or
/// chosen another cluster, that the rest is no quorum.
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
