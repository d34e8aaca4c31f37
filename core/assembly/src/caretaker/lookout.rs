//! Finds out why a member under `auto` has no leader. All the peers that it knows may be gone, so it also asks the hosts
//! that the source lists now.
//!
//! A member with a leader asks too while a voter is missing. An operator may have recovered the cluster from that voter.

use super::{Context, Event, step::placeholder_urls};
use crate::{
    Addresses, Auto, LOOKUP_TIMEOUTS, Urls,
    protocol::{Plan, Query},
    quorum,
    round::{Answer, Round},
};
use member::Member;
use std::{collections::BTreeSet, fmt};

/// A founding has failed once this many rounds in a row say so. Until then, the other founders may still follow.
const FAILED_FOUNDING_ROUNDS: u32 = 4;

/// The reason why a member under `auto` sets its data aside and becomes a newcomer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejoin {
    Removed,
    Recovered,
    FoundingFailed,
    Cloned,
}

impl fmt::Display for Rejoin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Rejoin::Removed => "the cluster has replaced or removed this member",
            Rejoin::Recovered => "the cluster was recovered from the data of another member",
            Rejoin::FoundingFailed => "the cluster that this member founded can never elect a leader",
            Rejoin::Cloned => "the data is a copy of another running member's",
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Lookout {
    addresses: Vec<Urls>,
    is_looking_up: bool,
    next_lookup_ms: u64,
    round: Option<Round>,
    next_round_ms: u64,
    failed_founding_rounds: u32,
    /// The peers that the transport dials at other URLs than their registered ones.
    redirected: BTreeSet<u64>,
}

impl Lookout {
    pub fn round_mut(&mut self) -> Option<&mut Round> {
        self.round.as_mut()
    }

    pub fn on_addresses(&mut self, addresses: Addresses) {
        self.is_looking_up = false;
        match addresses {
            Ok(addresses) => self.addresses = addresses,
            Err(error) => log::warn!(error; "failed to find out where the other hosts are"),
        }
    }

    pub fn tick(&mut self, auto: &Auto, cx: &mut Context<'_>) -> Option<Rejoin> {
        let (now_ms, election_ms) = (cx.now_ms, cx.election_ms());
        // A member that has moved may hear the leader, but get no snapshot until the leader learns its address.
        let is_published = cx.member.is_published();
        // It cannot answer a leader that has moved too and released its address, so it looks for that leader.
        let has_no_address = |id| {
            let peer = cx.member.state().members().get(id).filter(|_| id != cx.member.settings().member_id);
            peer.is_some_and(|peer| peer.peer_urls == placeholder_urls(id))
        };
        let has_leader = is_published && cx.seen.live_leader(cx.member).is_some_and(|id| !has_no_address(id));
        if has_leader {
            // The addresses will be out of date at the next loss of the leader. An ordinary election needs no lookup.
            (self.addresses, self.next_lookup_ms) = (Vec::new(), now_ms + election_ms);
        }
        let misses_voter = cx.member.state().members().voters().any(|voter| cx.seen.silent_ms(voter.id) > 0);
        if self.round.is_none() && (now_ms < self.next_round_ms || has_leader && !misses_voter) {
            return None;
        }
        if !self.is_looking_up && now_ms >= self.next_lookup_ms {
            (self.is_looking_up, self.next_lookup_ms) = (true, now_ms + LOOKUP_TIMEOUTS * election_ms);
            cx.out.events.push(Event::LookUp);
        }
        if self.round.is_none() {
            let peer_urls = (!is_published).then(|| auto.peer_urls.clone());
            let query = Query { peer_urls, token: auto.token.clone(), ..cx.query() };
            let known = cx.member.state().members().iter().map(|member| &member.peer_urls);
            self.round = Some(cx.out.requests.start_round(
                known.chain(&self.addresses).collect(),
                &query,
                election_ms,
            ));
            self.next_round_ms = now_ms + election_ms;
        }
        let round = self.round.take_if(|round| round.is_complete())?;
        if !has_leader {
            self.follow_moved_peers(&round, cx);
        }
        self.evaluate(&round, cx)
    }

    /// If a majority has new addresses, only this lets it elect the leader that can register them.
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
            let Some(urls) = found.max_by_key(|urls| **urls == peer.peer_urls) else { continue };
            let has_moved = *urls != peer.peer_urls;
            if self.redirected.remove(&peer.id) || has_moved {
                cx.out.events.push(Event::Redirect { id: peer.id, urls: urls.clone() });
            }
            self.redirected.extend(has_moved.then_some(peer.id));
        }
    }

    fn evaluate(&mut self, round: &Round, cx: &mut Context<'_>) -> Option<Rejoin> {
        let (settings, known) = (cx.member.settings(), cx.member.state().members());
        let peers = || round.members().filter(|report| report.cluster_id == settings.cluster_id);
        if peers().any(|report| report.sender_is_removed) {
            return Some(Rejoin::Removed);
        }
        if round.members().any(|report| report.former_cluster_ids.contains(&settings.cluster_id)) {
            return Some(Rejoin::Recovered);
        }
        if let Some(latest) = peers().max_by_key(|report| report.applied_index) {
            let mut unknown = latest.members.clone();
            unknown.retain(|m| {
                m.id != settings.member_id && known.get(m.id).is_none() && !known.is_removed(m.id)
            });
            cx.out.events.extend((!unknown.is_empty()).then_some(Event::Introduce(unknown)));
        }
        // The other hosts may have founded a cluster without this one, and have lost its fellow founders since.
        let is_overtaken =
            round.members().any(|report| report.cluster_id != settings.cluster_id && report.leader != 0);
        let has_failed = is_unused(cx.member)
            && peers().all(|report| report.is_unused)
            && (is_overtaken || !may_elect(cx.member, round));
        self.failed_founding_rounds = if has_failed { self.failed_founding_rounds + 1 } else { 0 };
        (self.failed_founding_rounds >= FAILED_FOUNDING_ROUNDS).then_some(Rejoin::FoundingFailed)
    }
}

/// True for a founder under `auto` whose log has only the entries that it wrote itself, which have term 1.
pub(super) fn is_unused(member: &Member) -> bool {
    let node = member.consensus().node();
    // A founder has no membership until its first turn. A member that was restored from a backup has one from the start.
    let is_auto_founder = match member.state().members().get(member.settings().member_id) {
        Some(own) => own.attributes.is_auto,
        None => member.applied_index() == 0 && member.state().members().is_empty(),
    };
    is_auto_founder && node.term_of(node.last_index()) == Some(1)
}

/// False if so many founders have lost their disk or turned to another plan that the rest is no quorum.
fn may_elect(member: &Member, round: &Round) -> bool {
    let (members, cluster_id) = (member.state().members(), member.settings().cluster_id);
    let possible = members.voters().filter(|voter| match round.answers.get(&voter.peer_urls) {
        Some(Answer::Empty(report)) => report.plan.as_ref().map(Plan::cluster_id) == Some(cluster_id),
        Some(Answer::Member(report)) => report.cluster_id == cluster_id,
        _ => true,
    });
    possible.count() >= quorum(members.voters().count())
}
