//! Compares the hashes of the members that a damaged member could copy, before it takes anything from one.
//!
//! The sources with the most common hash, if they are at least two, are *confirmed*. One with a rarer hash is
//! *contradicted*, and stays so until a later comparison confirms it. Two sources cannot outvote each other, so they
//! are compared only after the repair.

use super::contacts::{Contact, Contacts};
use crate::{
    Context, Outputs, Response,
    hash_checks::peer_hashes::{self, HashPoll, RequestOptions},
};
use messages::process::Status;
use std::collections::{BTreeMap, BTreeSet};
use units::{MemberId, Time};

/// The fewest sources among which two can outvote another.
const SOURCES_MIN: usize = 3;
/// Comparisons in a row after which the repair goes on, although some hashes were not comparable.
const ATTEMPTS_MAX: usize = 3;
/// Election timeouts between two comparisons while a source is contradicted. It may be repaired meanwhile.
const PAUSE_TIMEOUTS: u64 = 30;

#[derive(Debug)]
struct Comparison {
    poll: HashPoll,
    statuses: BTreeMap<MemberId, Status>,
    /// The source whose revisions were asked for.
    reference: Status,
    asked: usize,
}

#[derive(Debug, Default)]
pub(super) struct Sources {
    /// The sources that have been up so far.
    seen: BTreeSet<MemberId>,
    /// Until this time, the contacts that are no source yet may become one. `None` before the first tick.
    gathers_until: Option<Time>,
    comparison: Option<Comparison>,
    attempts: usize,
    next_at: Time,
    is_decided: bool,
    confirmed: BTreeSet<MemberId>,
    contradicted: BTreeSet<MemberId>,
}

impl Sources {
    /// True if the member may take data from this one now.
    pub fn allows(&self, id: MemberId) -> bool {
        self.is_decided && !self.contradicted.contains(&id)
    }

    pub fn is_comparing(&self) -> bool {
        self.comparison.is_some() && !self.is_decided
    }

    pub fn is_confirmed(&self, id: MemberId) -> bool {
        self.confirmed.contains(&id)
    }

    pub fn on_response(&mut self, token: u64, response: &Response) {
        if let Some(comparison) = &mut self.comparison {
            comparison.poll.on_response(token, response);
        }
    }

    pub fn tick(&mut self, contacts: &Contacts, cx: &Context<'_>, out: &mut Outputs) {
        let election_ms = cx.member.settings().election_ms;
        if let Some(comparison) = self.comparison.take_if(|comparison| comparison.poll.is_complete()) {
            let is_conclusive = self.conclude(comparison, contacts);
            self.attempts += 1;
            self.is_decided |= is_conclusive || self.attempts >= ATTEMPTS_MAX;
            self.next_at =
                cx.now + if self.is_decided { PAUSE_TIMEOUTS * election_ms } else { election_ms / 2 };
        }
        if self.comparison.is_some() {
            return;
        }

        // A source that is up for the first time may change the result, so the comparison starts again.
        let up: Vec<&Contact> = contacts
            .0
            .iter()
            .filter(|contact| contact.member.id != MemberId::NONE && contact.is_intact())
            .collect();
        let seen = self.seen.len();
        self.seen.extend(up.iter().map(|source| source.member.id));
        if self.seen.len() > seen || self.gathers_until.is_none() {
            self.is_decided = false;
            self.attempts = 0;
            self.next_at = Time::ZERO;
            self.gathers_until = Some(cx.now + election_ms);
        }

        let is_gathering = up.len() < contacts.0.len() && Some(cx.now) < self.gathers_until;
        if is_gathering && contacts.0.len() >= SOURCES_MIN {
            return;
        }

        if (!self.is_decided || !self.contradicted.is_empty()) && cx.now >= self.next_at {
            self.comparison = self.compare(&up, cx, out);
            self.is_decided |= self.comparison.is_none();
        }
    }

    /// Returns `None` if too few sources are up, or if none tells its revision, as Go etcd does not.
    fn compare(&self, up: &[&Contact], cx: &Context<'_>, out: &mut Outputs) -> Option<Comparison> {
        let status = |source: &&Contact| Some((source.member.id, source.answer()?.status.clone()?));
        let statuses: BTreeMap<MemberId, Status> = up.iter().filter_map(status).collect();
        let mut by_revision: Vec<&Status> = statuses.values().collect();
        if up.len() < SOURCES_MIN || by_revision.is_empty() {
            return None;
        }

        // Most sources have reached the middle revision. Its owner may be the odd one, so each attempt takes another.
        by_revision.sort_by_key(|status| std::cmp::Reverse(status.revision));
        let reference = by_revision[(by_revision.len() / 2 + self.attempts) % by_revision.len()].clone();

        let peers = up.iter().map(|source| (source.member.id, &source.member.peer_urls[..]));
        let timeout_ms = peer_hashes::timeout_for_ms(reference.database_bytes, cx.member);
        let poll = HashPoll::start(
            peers,
            reference.revision,
            reference.compact_revision?,
            RequestOptions::prompt(timeout_ms),
            cx,
            out,
        );
        Some(Comparison { poll, statuses, reference, asked: up.len() })
    }

    /// Returns true if every source has reported a comparable hash.
    fn conclude(&mut self, comparison: Comparison, contacts: &Contacts) -> bool {
        let Comparison { mut poll, statuses, reference, asked } = comparison;
        if let Some(hash) = poll.hashes.get(&reference.member_id).copied() {
            poll.mix_in(&statuses, &reference, hash);
        }

        let count = |hash: &u32| poll.hashes.values().filter(|other| *other == hash).count();
        let most = poll.hashes.values().map(count).max().unwrap_or(0);
        let is_conclusive = poll.hashes.len() == asked;
        if most < 2 {
            return is_conclusive;
        }

        for (id, hash) in &poll.hashes {
            if count(hash) == most {
                self.contradicted.remove(id);
                self.confirmed.insert(*id);
            } else if self.contradicted.insert(*id) {
                self.confirmed.remove(id);
                log::error!(
                    peer = contacts.get(*id).map(Contact::name).unwrap_or_default(), revision = poll.revision, see = "docs/recovery.md";
                    "the other members contradict the data of this peer; not copying it"
                );
            }
        }

        is_conclusive
    }

    /// If the leader is contradicted, asks it to hand over, and returns the reason for waiting. The leader alone can
    /// bring a log up to date, and may send its database for that.
    pub fn replace_leader(&self, leader: MemberId, contacts: &mut Contacts) -> Option<String> {
        if !self.contradicted.contains(&leader) {
            return None;
        }

        let may_lead = |contact: &&Contact| {
            self.is_confirmed(contact.member.id) && !contact.member.is_learner && contact.is_intact()
        };
        let successor = contacts.0.iter().find(may_lead)?.member.id;
        let leader = contacts.get_mut(leader)?;
        leader.successor = Some(successor);

        Some(format!(
            "the other members contradict the data of the leader {}; run `etcdctl --endpoints={} move-leader {successor:x}`",
            leader.name(),
            leader.member.client_urls.join(",")
        ))
    }
}
