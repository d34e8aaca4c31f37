//! The checks that hold at all times. They use the simulation's own records, never the reports that hosts exchange.

use super::{AutoWorld, Count, ELECTION, hosts::Identity, plan::DRIFT_PPM_MAX};
use crate::{exemption::Exemption, schedule::Micros, simulation::Simulation};
use member::{Member, restart::Bootstrap};
use proto::{
    Message,
    raftpb::{ConfChange, ConfChangeType, EntryType},
};
use state::Membership;
use std::collections::{BTreeMap, BTreeSet};
use units::{Index, MemberId, Term};

/// Maximum age of the facts on which a leader acts: two election timeouts on a slow clock.
const EVIDENCE_AGE_MAX: Micros = ELECTION * 21 / 10;

/// The least time for which a disk must hang before its member is replaced.
const HUNG_AFTER: Micros = 10 * ELECTION;

/// The least time for which a leaving or displaced member must be silent before it is replaced.
const LEFT_AFTER: Micros = 2 * ELECTION;

/// The least time in which a member can measure `duration`, with a fast clock that it reads once per tick.
pub(super) fn shortest(duration: Micros) -> Micros {
    duration - duration * DRIFT_PPM_MAX / 1_000_000 - ELECTION / 8
}

pub(super) fn ensure(holds: bool, violation: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(violation()) }
}

/// The furthest that a member has come in any of its runs.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    stored: Index,
    applied: Index,
    last_turn: Micros,
    /// The term and the index up to which its entries as a leader have been checked.
    checked: (Term, Index),
}

#[derive(Clone, Copy, Debug)]
struct Contact {
    last: Micros,
    /// The end of the last silence that was long enough for a replacement.
    silence_ended: Option<Micros>,
    /// The end of the last silence that was long enough for the replacement of a leaving or displaced member.
    short_silence_ended: Option<Micros>,
    /// The first contact after the last lost connection.
    regained: Micros,
}

/// The record of one cluster ID.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    started: Micros,
    replace_after: Micros,
    /// The sizes that its hosts have been given.
    pub sizes: BTreeSet<usize>,
    /// The hosts in the first founder's list.
    listed: Vec<Option<usize>>,
    /// The founders' addresses, each with the host that had it.
    founders: Vec<(String, Option<usize>)>,
    /// The hosts that have applied an entry of one of its leaders.
    witnesses: BTreeSet<usize>,
    /// The earlier clusters of which its founders could not know.
    blind_to: Vec<u64>,
    pub is_superseded: bool,
    /// Every rise of the highest applied index, with its time.
    applied: Vec<(Micros, Index)>,
    /// Every membership, with the index at which it was first seen.
    memberships: Vec<(Index, Membership)>,
    progress: BTreeMap<MemberId, Progress>,
    /// The contacts by the IDs of the observer and its peer.
    contacts: BTreeMap<(MemberId, MemberId), Contact>,
    /// The times at which an observer has lost its connection to a peer, by the IDs of both.
    losses: BTreeMap<(MemberId, MemberId), Vec<Micros>>,
    /// The members whose removal has been in a leader's log.
    pub proposed_removals: BTreeSet<MemberId>,
    /// The members at whose peer URLs an empty host has run.
    pub displaced: BTreeSet<MemberId>,
}

impl Cluster {
    pub fn members(&self) -> Option<&Membership> {
        self.memberships.last().map(|(_, members)| members)
    }

    /// The membership at `index` and all later ones.
    pub fn memberships_from(&self, index: Index) -> impl Iterator<Item = &Membership> {
        let first = self.memberships.partition_point(|(at, _)| *at <= index).saturating_sub(1);
        self.memberships[first..].iter().map(|(_, members)| members)
    }

    pub fn applied_at(&self, time: Micros) -> Index {
        self.applied.iter().rfind(|(at, _)| *at <= time).map_or(Index::ZERO, |(_, index)| *index)
    }

    /// True if the member has stored `index`, and has run at or after `since`.
    pub fn has_caught_up(&self, id: MemberId, index: Index, since: Micros) -> bool {
        self.progress.get(&id).is_some_and(|progress| progress.stored >= index && progress.last_turn >= since)
    }

    pub fn last_contact(&self, observer: MemberId, peer: MemberId) -> Micros {
        self.contacts.get(&(observer, peer)).map_or(self.started, |contact| contact.last)
    }

    /// True if at some time from `since` to `now`, the observer had missed the peer long enough for a replacement.
    pub fn was_silent(&self, observer: MemberId, peer: MemberId, since: Micros, now: Micros) -> bool {
        let ended = self.contacts.get(&(observer, peer)).and_then(|contact| contact.silence_ended);
        observer != peer
            && (now - self.last_contact(observer, peer) >= self.replace_after || ended >= Some(since))
    }

    /// Like [`Cluster::was_silent`], for a leaving or displaced peer.
    fn has_left(&self, observer: MemberId, peer: MemberId, since: Micros, now: Micros) -> bool {
        let ended = self.contacts.get(&(observer, peer)).and_then(|contact| contact.short_silence_ended);
        observer != peer
            && (now - self.last_contact(observer, peer) >= shortest(LEFT_AFTER) || ended >= Some(since))
    }

    /// True if the observer's last lost connection to the peer is not back, or has only just come back.
    fn was_away(&self, observer: MemberId, peer: MemberId, now: Micros) -> bool {
        let lost = self.losses.get(&(observer, peer)).and_then(|losses| losses.last());
        let contact = self.contacts.get(&(observer, peer));
        contact
            .is_none_or(|contact| lost >= Some(&contact.last) || contact.regained + EVIDENCE_AGE_MAX >= now)
    }

    pub fn largest_size(&self) -> usize {
        self.sizes.last().copied().unwrap_or(0)
    }

    fn smallest_size(&self) -> usize {
        self.sizes.first().copied().unwrap_or(0)
    }

    fn check_membership(&self, members: &Membership) -> Result<(), String> {
        let voters = members.voters().count();
        let peak = self.memberships.iter().map(|(_, earlier)| earlier.voters().count()).max().unwrap_or(0);
        ensure(voters <= self.largest_size() && voters + 1 >= peak.min(self.smallest_size()), || {
            format!("the cluster has gone from {peak} to {voters} voters")
        })?;
        ensure(members.len() <= voters + 1, || "two learners join at once".into())?;
        let reserved = members.iter().filter(|member| member.is_reserved()).count();
        ensure(reserved <= 1, || "two members are reserved for stopping".into())
    }
}

/// Returns the entry at `index` if it adds, promotes or removes a member.
fn change_at(member: &Member, index: Index) -> Option<ConfChange> {
    let entry = member
        .consensus()
        .node()
        .entry(index)
        .filter(|entry| entry.r#type() == EntryType::EntryConfChange)?;
    ConfChange::decode(entry.data())
        .ok()
        .filter(|change| change.r#type() != ConfChangeType::ConfChangeUpdateNode)
}

impl AutoWorld {
    pub(super) fn cluster(&self) -> Option<&Cluster> {
        self.clusters.get(&self.current?)
    }

    /// The newest membership that any member has applied.
    pub(super) fn members(&self) -> impl Iterator<Item = &state::member::Member> {
        self.cluster().and_then(Cluster::members).into_iter().flat_map(Membership::iter)
    }

    pub(super) fn new_cluster(&self) -> Cluster {
        let running = self.present().filter(|slot| self.is_up(*slot)).map(|slot| self.hosts[slot].size);
        let sizes = running.chain([self.plan.size]).collect();
        Cluster {
            started: self.env.now,
            replace_after: shortest(self.plan.replace_after),
            sizes,
            ..Cluster::default()
        }
    }

    pub(super) fn note_beginning(&mut self, slot: usize, bootstrap: &Bootstrap) {
        let Bootstrap::NewAutoCluster(new) = bootstrap else { return };
        let id = state::member::cluster_id(&new.members().iter().map(|member| member.id).collect::<Vec<_>>());
        if self.clusters.contains_key(&id) {
            return;
        }
        let listed = self.hosts[slot].asked.clone();
        let owner =
            |url: &String| listed.iter().flatten().copied().find(|slot| self.hosts[*slot].url == *url);
        let founders = new
            .members
            .iter()
            .map(|founder| (founder.peer_urls[0].clone(), owner(&founder.peer_urls[0])))
            .collect();
        let blind_to = self
            .clusters
            .iter()
            .filter(|(_, earlier)| self.is_blind(&listed, earlier))
            .map(|(id, _)| *id)
            .collect();
        self.clusters.insert(id, Cluster { listed, founders, blind_to, ..self.new_cluster() });
        self.env.count(Count::Founding);
    }

    /// True if a list is long enough, but none of its hosts can know that `earlier` may be running. A host that only took
    /// part in the founding cannot know it once each founder is listed as empty, or another host has its address.
    fn is_blind(&self, listed: &[Option<usize>], earlier: &Cluster) -> bool {
        let hosts = || listed.iter().flatten();
        let is_taken = |(url, founder): &&(String, Option<usize>)| {
            (0..self.hosts.len()).any(|slot| Some(slot) > *founder && self.hosts[slot].url == *url)
        };
        let is_unused =
            |(_, founder): &&(String, Option<usize>)| founder.is_some() && listed.contains(founder);
        let accounted =
            earlier.founders.iter().filter(|founder| is_taken(founder) || is_unused(founder)).count();
        let was_misled =
            accounted == earlier.founders.len() && earlier.founders.iter().any(|founder| is_taken(&founder));
        listed.len() >= self.plan.size
            && !(1..self.plan.size).contains(&earlier.listed.len())
            && !hosts().any(|slot| earlier.witnesses.contains(slot))
            && (was_misled || !hosts().any(|slot| earlier.listed.contains(&Some(*slot))))
    }

    pub(super) fn note_leader(&mut self, slot: usize) {
        let id = self.hosts[slot].identity.cluster;
        let first = *self.current.get_or_insert(id);
        if first == id || self.clusters[&id].is_superseded {
            return;
        }
        if self.clusters[&id].blind_to.contains(&first) || self.clusters[&first].blind_to.contains(&id) {
            return self.env.exempt(Exemption::BlindFounding);
        }
        self.check(Err(format!("two clusters have elected leaders: {first:x} and {id:x}")));
    }

    pub(super) fn note_contact(&mut self, slot: usize, peer: MemberId) {
        let Identity { cluster, member } = self.hosts[slot].identity;
        let cluster = self.clusters.get_mut(&cluster).expect("a recorded cluster");
        let first = Contact {
            last: cluster.started,
            silence_ended: None,
            short_silence_ended: None,
            regained: cluster.started,
        };
        let contact = cluster.contacts.entry((member, peer)).or_insert(first);
        if self.env.now - contact.last >= cluster.replace_after {
            contact.silence_ended = Some(self.env.now);
        }
        if self.env.now - contact.last >= shortest(LEFT_AFTER) {
            contact.short_silence_ended = Some(self.env.now);
        }
        if cluster.losses.get(&(member, peer)).and_then(|losses| losses.last()) >= Some(&contact.last) {
            contact.regained = self.env.now;
        }
        contact.last = self.env.now;
    }

    pub(super) fn note_loss(&mut self, observer: Identity, peer: MemberId) {
        let cluster = self.clusters.get_mut(&observer.cluster).expect("a recorded cluster");
        cluster.losses.entry((observer.member, peer)).or_default().push(self.env.now);
    }

    /// True if the observer has lost the peer at least three times over `duration`, and the peer has crashed or is gone.
    pub(super) fn may_be_looping(&self, observer: MemberId, peer: MemberId, duration: Micros) -> bool {
        let Some(cluster) =
            self.clusters.values().find(|cluster| cluster.losses.contains_key(&(observer, peer)))
        else {
            return false;
        };
        let [first, _, .., last] = cluster.losses[&(observer, peer)][..] else { return false };
        let has_crashed = self.hosts.iter().any(|host| host.identity.member == peer && host.stopped > 0);
        last - first >= duration && (has_crashed || cluster.was_away(observer, peer, self.env.now))
    }

    /// A member that holds entries of the current cluster may give up its data only after its removal, or as a clone.
    pub(super) fn check_rejoin(&self, slot: usize) -> Result<(), String> {
        let is_member = self.members().any(|member| member.id == self.hosts[slot].identity.member);
        let has_entries = self.cluster().is_some_and(|cluster| cluster.witnesses.contains(&slot));
        ensure(!(is_member && has_entries) || self.is_clone(slot), || {
            format!("m{slot} gives up its data although it is a member")
        })
    }

    /// Records a member's state after its turn, and checks the changes that it has proposed as the leader.
    pub(super) fn observe(&mut self, slot: usize) {
        self.note_displaced(slot);
        let host = &self.hosts[slot];
        let (Some(member), Some(cluster)) =
            (self.env.member(slot), self.clusters.get_mut(&host.identity.cluster))
        else {
            return;
        };
        let node = member.consensus().node();
        let applied = member.applied_index();
        let members = member.state().members();
        let progress = cluster.progress.entry(host.identity.member).or_default();
        progress.stored = progress.stored.max(node.last_index());
        progress.applied = progress.applied.max(applied);
        progress.last_turn = self.env.now;
        let mut proposed = Vec::new();
        if member.consensus().is_leader() {
            let term = member.consensus().status().term;
            let is_new =
                |index: &Index| (term, *index) > progress.checked && node.term_of(*index) == Some(term);
            let indexes = Index(1).through(node.last_index()).rev().take_while(is_new);
            proposed.extend(indexes.filter_map(|index| Some((index, change_at(member, index)?))));
            progress.checked = (term, node.last_index());
        }
        let removals =
            proposed.iter().filter(|(_, change)| change.r#type() == ConfChangeType::ConfChangeRemoveNode);
        cluster.proposed_removals.extend(removals.map(|(_, change)| change.member_id()));
        if member.state().applied_term() > Term(1) {
            cluster.witnesses.insert(slot);
        }
        if applied > cluster.applied_at(self.env.now) {
            cluster.applied.push((self.env.now, applied));
            if cluster.members().is_none_or(|known| !known.iter().eq(members.iter())) {
                cluster.memberships.push((applied, members.clone()));
                let result = cluster.check_membership(members);
                self.check(result);
            }
        }
        for (index, change) in proposed {
            self.env.tell(format_args!(
                "m{slot} proposes {:?} for {:x}.",
                change.r#type(),
                change.member_id()
            ));
            self.check(self.check_change(slot, index, &change));
            self.trigger(slot);
        }
    }

    /// Checks a change that the leader on `slot` has just appended at `index`.
    fn check_change(&self, slot: usize, index: Index, change: &ConfChange) -> Result<(), String> {
        let host = &self.hosts[slot];
        let id = change.member_id();
        let leader = self.env.member(slot).expect("a leader");
        let cluster = &self.clusters[&host.identity.cluster];
        let members = leader.state().members();
        let on_majority = |holds: &dyn Fn(MemberId) -> bool| {
            members.voters().filter(|voter| holds(voter.id)).count()
                >= super::quorum(members.voters().count())
        };
        ensure(!host.lacks_auto, || format!("m{slot} changes the membership without auto"))?;
        let previous = Index(1)
            .through(index - 1)
            .rfind(|index| change_at(leader, *index).is_some())
            .unwrap_or(Index::ZERO);
        let has_applied = |id| cluster.progress.get(&id).is_some_and(|progress| progress.applied >= previous);
        ensure(on_majority(&has_applied), || {
            format!("m{slot} proposes a change before a majority has applied the last")
        })?;
        let Some(target) = members.get(id) else { return Ok(()) };
        ensure(target.attributes.is_auto, || {
            format!("{id:x} is replaced or promoted although it lacks auto")
        })?;

        let since = self.env.now.saturating_sub(EVIDENCE_AGE_MAX);
        let needed = cluster.applied_at(since).min(leader.applied_index()).max(previous);
        let has_successor =
            members.iter().any(|member| member.is_learner && cluster.has_caught_up(member.id, needed, since));
        if change.r#type() == ConfChangeType::ConfChangeAddNode {
            ensure(has_successor, || format!("{id:x} is promoted before it has caught up"))?;
            ensure(!target.is_reserved(), || format!("{id:x} is promoted although it may stop"))?;
        } else if !target.is_learner {
            let is_surplus = members.voters().count() > host.size.max(cluster.smallest_size());
            ensure(has_successor || is_surplus, || {
                format!("{id:x} is removed without a successor that has caught up")
            })?;
            if is_surplus && members.voters().all(|voter| cluster.has_caught_up(voter.id, needed, since)) {
                return Ok(());
            }
            let is_gone = target.is_leaving() || cluster.displaced.contains(&id);
            let has_missed = |observer| {
                cluster.was_silent(observer, id, since, self.env.now)
                    || is_gone && cluster.has_left(observer, id, since, self.env.now)
                    || self.may_be_looping(observer, id, cluster.replace_after)
            };
            let hung_for = cluster.replace_after.max(shortest(HUNG_AFTER));
            let is_hung = self.has_hung(id, hung_for, since)
                && on_majority(&|voter| !self.has_hung(voter, HUNG_AFTER, self.env.now));
            ensure(is_hung || has_missed(host.identity.member) && on_majority(&has_missed), || {
                format!("{id:x} is removed before a majority has missed it for long enough")
            })?;
        }
        Ok(())
    }
}
