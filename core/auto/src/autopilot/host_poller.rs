//! Polls the other hosts, to find out whether this member still belongs to the cluster that runs on them.
//!
//! A member without a leader polls its peers. They may all be gone, so under `auto` it also looks up the current host list,
//! and polls those hosts.
//!
//! An operator may have restored a new cluster from any member's data. So a member with a leader also polls while a
//! member is unreachable, and a starting member polls before it takes part in an election ([`StartCheck`]). Under `auto`, a
//! restored cluster periodically looks for the old one, since each may have replaced the other's members. A cluster that
//! lacks voters polls too, because the missing hosts may run clusters of their own. [`Rivalry`] evaluates the answers.
//!
//! A member without `auto` has no host list, and never gives up its data. After a restore, it polls the members of the old
//! cluster that have polled it. Any host can pose as one, so their answers can only raise an alert.
//!
//! `tests/models/founding.pml` checks the rules for a failed bootstrap.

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

/// Maximum number of hosts of other clusters that one search of a member without `auto` polls, and of the URLs of each.
/// Any host can claim to be one. A real one that is left out calls again within an election timeout.
const CALLERS_MAX: usize = 8;

/// The result of a starting member's check whether its cluster was restored while it was down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartCheck {
    /// The first poll of the hosts is not complete.
    Asking,
    /// A cluster that was restored from this one answers at the registered peer URLs of a member.
    Superseded,
    /// No such cluster answers, or the member has seen a leader since its start.
    Passed,
}

/// The state of a member that has seen no leader since its start.
#[derive(Debug)]
struct Starting {
    /// The ticks for which the member still waits for its first poll of the hosts.
    asking_ticks: usize,
    is_superseded: bool,
}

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
    starting: Option<Starting>,
    search: Search,
    addresses: Vec<Urls>,
    /// Without `auto`: the peer URLs that members of an earlier cluster have claimed since the last search began.
    callers: BTreeSet<Urls>,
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
    pub fn new(lineage: Lineage, is_auto: bool, member: &Member) -> HostPoller {
        let node = member.consensus().node();
        let members = member.state().members();
        // Only a member with peers has to poll them before it takes part in elections. If the database lists no members,
        // peers may still be recorded in the log, so poll then too, unless the log has only the bootstrap entries (term 1).
        let has_peers = peer_urls(member).next().is_some()
            || members.is_empty() && node.term_of(node.last_index()) > Some(Term(1));
        let asking_ticks = if has_peers { START_TIMEOUTS_MAX * node.election_ticks() } else { 0 };

        HostPoller {
            rivalry: if is_auto { Rivalry::new(lineage) } else { Rivalry::never_yielding(lineage) },
            starting: Some(Starting { asking_ticks, is_superseded: false }),
            ..HostPoller::default()
        }
    }

    #[inline]
    pub fn start_check(&mut self, member: &Member) -> StartCheck {
        self.starting.take_if(|_| member.consensus().status().leader != MemberId::NONE);
        match self.starting {
            Some(Starting { is_superseded: true, .. }) => StartCheck::Superseded,
            Some(Starting { asking_ticks: 1.., .. }) => StartCheck::Asking,
            Some(_) | None => StartCheck::Passed,
        }
    }

    /// Without `auto`: takes a query from a member of another cluster, and polls that member in turn if the local record of
    /// restores names its cluster.
    pub fn on_foreign_query(&mut self, query: &Query) {
        let urls = &query.registered_urls;
        if self.rivalry.lineage().names(query.cluster_id)
            && self.callers.len() < CALLERS_MAX
            && (1..=CALLERS_MAX).contains(&urls.len())
            && state::member::peer_urls(urls).as_ref() == Ok(urls)
            && self.rivalry.urls().all(|known| known != urls)
        {
            self.callers.insert(urls.clone());
        }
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
            Err(error) => log::warn!(
                error:%,
                action = "repair the source of addresses; the member retries by itself",
                see = "docs/auto.md#sources-of-addresses";
                "failed to find out where the other hosts are"
            ),
        }
    }

    /// Polls the other hosts when that is due, and evaluates their answers. Returns a reason if this member must move its
    /// data aside and rejoin as an empty host.
    pub fn tick(&mut self, cx: &mut Context<'_>) -> Option<Rejoin> {
        let reason = self.poll(cx);
        if let (Some(starting), None) = (&mut self.starting, reason) {
            let members = cx.member.state().members();
            let is_registered = |urls: &Urls| members.iter().any(|member| member.peer_urls == *urls);
            starting.is_superseded =
                self.rivalry.has_successor_at(cx.member.settings().cluster_id, is_registered);

            let is_alone = !members.is_empty() && peer_urls(cx.member).next().is_none();
            starting.asking_ticks = if is_alone { 0 } else { starting.asking_ticks.saturating_sub(1) };
        }
        reason
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Option<Rejoin> {
        let auto = cx.config.auto.as_ref();
        let now = cx.now;
        let election_ms = cx.election_ms();
        let has_leader = has_usable_leader(cx);

        self.rivalry.log(cx.member.settings().cluster_id, now);
        match auto {
            Some(auto) => self.plan_search(auto, cx),
            None if cx.member.state().members().is_empty() => return None,
            None => self.list_callers(),
        }
        let is_searching = !matches!(self.search, Search::Done { .. });
        if has_leader && !is_searching {
            // Forget the hosts' addresses, which will be stale by the time this member loses its leader. Allow the next
            // address lookup only an election timeout from now, so that an ordinary election causes no lookup.
            self.addresses = Vec::new();
            self.next_lookup_at = now + election_ms;
        }

        let misses_member = cx.member.state().members().iter().any(|member| cx.seen.silent_ms(member.id) > 0);
        let is_healthy =
            has_leader && !misses_member && !is_searching && self.rivalry.urls().next().is_none();
        if self.round.is_none() && (now < self.next_round_at || is_healthy) {
            return None;
        }

        if auto.is_some() && !self.is_looking_up && now >= self.next_lookup_at {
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
        let has_asked_all =
            |round: &Round| peer_urls(cx.member).chain(&self.addresses).all(|urls| round.includes(urls));
        if self.search == Search::Listed && !has_leader && self.round.as_ref().is_some_and(has_asked_all) {
            self.search = Search::Asking;
        }

        let mut round = self.round.take_if(|round| round.is_complete())?;
        let reason = match auto {
            Some(auto) => {
                if !has_leader {
                    self.follow_moved_peers(&round, cx);
                }
                self.report_split(auto, &round, cx);
                self.evaluate(&round, cx)
            }
            None => {
                self.ignore_strangers(&mut round, cx.member);
                self.check_rivals(&round, cx)
            }
        };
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

    /// Without `auto`, the callers from other clusters take the place of the host list.
    fn list_callers(&mut self) {
        if !self.callers.is_empty() {
            self.search();
        }
        if self.search == Search::Wanted {
            self.addresses = std::mem::take(&mut self.callers).into_iter().collect();
            self.search = Search::Listed;
        }
    }

    /// Drops the answers from addresses that no member has registered, unless they come from another cluster that the local
    /// record of restores names.
    fn ignore_strangers(&self, round: &mut Round, member: &Member) {
        let is_named = |id: u64| id != member.settings().cluster_id && self.rivalry.lineage().names(id);
        round.answers.retain(|urls, answer| {
            peer_urls(member).any(|registered| registered == urls)
                || matches!(answer, Answer::Member(report) if is_named(report.cluster_id))
        });
    }

    fn start_round(&mut self, auto: Option<&Auto>, cx: &mut Context<'_>) {
        let own = cx.member.state().members().get(cx.member.settings().member_id).map(|own| &own.peer_urls);
        let query = Query {
            peer_urls: auto.filter(|_| !cx.member.is_published()).map(|auto| auto.peer_urls.clone()),
            registered_urls: own.cloned().unwrap_or_default(),
            token: auto.map(|auto| auto.cluster_token.clone()).unwrap_or_default(),
            lineage: self.rivalry.lineage().clone(),
            ..cx.query()
        };

        // Under `auto`, another host may have taken this member's registered address.
        let known = peer_urls(cx.member).chain(own.filter(|_| auto.is_some()));
        let hosts = known.chain(&self.addresses).chain(self.rivalry.urls()).collect();
        self.round = Some(cx.out.requests.start_round(hosts, &query, cx.election_ms()));
        self.next_round_at = cx.now + cx.election_ms();
        if self.search == Search::Listed {
            self.search = Search::Asking;
        }
    }

    /// Ends a starting member's abstention from elections once it has polled all configured hosts for a restored cluster.
    /// The abstention ends sooner if all members answer with their known IDs, since none of them has then been restored
    /// into a new cluster.
    fn end_search(&mut self, round: &Round, cx: &Context<'_>) {
        // The log may have added a member since the poll began.
        if !peer_urls(cx.member).all(|urls| urls.is_empty() || round.includes(urls)) {
            self.next_round_at = Time::ZERO;
            return;
        }

        let cluster_id = cx.member.settings().cluster_id;
        let members = cx.member.state().members();
        let have_all_answered =
            !members.is_empty() && members.iter().all(|member| round.member(cluster_id, member.id).is_some());

        if let Some(starting) = &mut self.starting
            && (self.search == Search::Asking || have_all_answered || cx.config.auto.is_none())
        {
            starting.asking_ticks = 0;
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
                "peer-urls":serde = hosts, see = "docs/restore.md#restore-a-cluster",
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

/// The registered peer URLs of each other member, learners included.
fn peer_urls(member: &Member) -> impl Iterator<Item = &Urls> {
    let own_id = member.settings().member_id;
    member.state().members().iter().filter(move |peer| peer.id != own_id).map(|peer| &peer.peer_urls)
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
