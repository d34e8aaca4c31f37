//! Compares the hashes of the members whose data a member under repair could copy (its *sources*), before it copies any.
//!
//! The sources with the most common hash, if they are at least two, are *confirmed*. One with a rarer hash is
//! *contradicted*, and stays so until a later comparison confirms it. With only two sources, a mismatch would not show
//! which is wrong, so the hashes are compared only after the repair.

use super::contacts::{Contact, Contacts};
use crate::{
    Context, Outputs, Response,
    hash_checks::peer_hashes::{self, HashPoll, RequestOptions},
};
use messages::process::Status;
use std::collections::{BTreeMap, BTreeSet};
use units::{MemberId, Time};

/// Before a member under repair copies a peer's data, it compares the peers' key hashes, but only if it has at least this
/// many healthy peers. With three, two can agree against the third.
const SOURCES_MIN: usize = 3;
/// How many times a member under repair tries to get a comparable key hash from every healthy peer. After that, the
/// repair continues without the missing hashes.
const ATTEMPTS_MAX: usize = 3;
/// Election timeouts after which a member under repair compares its peers' key hashes again, while one peer's hash
/// differs from the others'. That peer may have been repaired meanwhile.
const PAUSE_TIMEOUTS: u64 = 30;

#[derive(Debug)]
struct Comparison {
    poll: HashPoll,
    statuses: BTreeMap<MemberId, Status>,
    /// The status of the peer whose revision and compact revision all peers were asked to hash.
    reference: Status,
    asked: usize,
}

#[derive(Debug, Default)]
pub(super) struct Sources {
    /// The peers that have, at any time during this repair, reported that their database is healthy and may be copied.
    seen: BTreeSet<MemberId>,
    /// Until this time, the member under repair waits for more peers to report that their database is healthy, before it
    /// compares the key hashes of those peers with each other. `None` before the first tick.
    gathers_until: Option<Time>,
    comparison: Option<Comparison>,
    attempts: usize,
    next_at: Time,
    is_decided: bool,
    confirmed: BTreeSet<MemberId>,
    contradicted: BTreeSet<MemberId>,
}

impl Sources {
    /// True if the member under repair may copy the data of peer `id`: the peers' key hashes have been compared with each
    /// other, and that peer's was not found to differ.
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

        // Collect the peers that report a healthy database. If one of them does so for the first time, compare the peers'
        // key hashes again, because its hash may change which hash is the most common.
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

    /// Asks the healthy peers (`up`) for their key hashes. Returns `None` if they are too few to compare, or if all are
    /// Go etcd, which does not report the revision that is needed to choose what to hash.
    fn compare(&self, up: &[&Contact], cx: &Context<'_>, out: &mut Outputs) -> Option<Comparison> {
        let status = |source: &&Contact| Some((source.member.id, source.answer()?.status.clone()));
        let statuses: BTreeMap<MemberId, Status> = up.iter().filter_map(status).collect();
        let mut by_revision: Vec<&Status> = statuses.values().collect();
        if up.len() < SOURCES_MIN || by_revision.is_empty() {
            return None;
        }

        // Hash at the median revision, which most peers have reached. The peer that reported it may be the one with
        // wrong data, so each attempt takes another peer's revision.
        by_revision.sort_by_key(|status| std::cmp::Reverse(status.revision));
        let reference = by_revision[(by_revision.len() / 2 + self.attempts) % by_revision.len()].clone();

        let peers = up.iter().map(|source| (source.member.id, &source.member.peer_urls[..]));
        let timeout_ms = peer_hashes::timeout_for_ms(reference.database_bytes, cx.member);
        let poll = HashPoll::start(
            peers,
            reference.revision,
            reference.compact_revision,
            RequestOptions::prompt(timeout_ms),
            cx,
            out,
        );
        Some(Comparison { poll, statuses, reference, asked: up.len() })
    }

    /// Evaluates the peers' key hashes. If at least two peers agree, marks those with the most common hash as safe to
    /// copy from (`confirmed`), and the rest as unsafe (`contradicted`). Returns true if every peer has reported a
    /// comparable hash.
    fn conclude(&mut self, comparison: Comparison, contacts: &Contacts) -> bool {
        let Comparison { mut poll, statuses, reference, asked } = comparison;
        let hash = poll.hashes.get(&reference.member_id).copied();
        if reference.has_no_keys && reference.compact_revision > 0 {
            poll.drop_unsettled(&statuses, reference.member_id, hash);
        }
        if let Some(hash) = hash {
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
                    peer = contacts.get(*id).map(Contact::name).unwrap_or_default(), revision = poll.revision,
                    see = "docs/split-brain.md#the-members-data-differs";
                    "the other members contradict the data of this peer; not copying it"
                );
            }
        }

        is_conclusive
    }

    /// If the leader's data differs from the other members', asks it to transfer leadership, and returns the reason for waiting.
    /// The repair cannot avoid such a leader: only a leader brings a log up to date, and it may send its database to do so.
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
