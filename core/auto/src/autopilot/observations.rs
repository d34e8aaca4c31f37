//! Records when this member last had contact with each peer, which empty hosts ask to join, and how long ago each
//! member got permission to stop.
//!
//! Nothing is persisted, so all durations restart with the process. That can only delay the replacement of a member, or
//! the expiry of a permission to stop.

use super::{failing::Losses, obstacle::Obstacle};
use crate::protocol::Host;
use api::connected::Connected;
use member::Member;
use std::collections::BTreeMap;
use units::{MemberId, Time};

/// Maximum number of hosts waiting to join that a member remembers. Only one at a time is admitted.
const APPLICANTS_MAX: usize = 16;
/// A host that asks to join is forgotten after this many election timeouts without a request. A live host asks at least
/// once in two election timeouts.
pub(super) const APPLICATION_TIMEOUTS: u64 = 4;

#[derive(Debug)]
struct Peer {
    /// When the peer was last connected or heard, or else when it first appeared in the membership.
    contact_at: Time,
    /// When the peer's last raft message arrived, or else when the peer first appeared in the membership.
    heard_at: Time,
    /// The number that identifies the permission to stop that the leader has granted to this peer; 0 if the peer has none.
    reservation: u64,
    /// When this member first saw the peer's current permission to stop. The age of the permission is measured from here.
    reserved_at: Time,
    losses: Losses,
}

/// An empty host that asks to join the cluster.
#[derive(Debug)]
struct Applicant {
    host: Host,
    /// When the host last asked to join.
    asked_at: Time,
}

#[derive(Debug, Default)]
pub(super) struct Observations {
    /// All members, including the local one.
    peers: BTreeMap<MemberId, Peer>,
    /// The empty hosts that ask to join, in the order of their first requests.
    applicants: Vec<Applicant>,
    /// The time of the last tick. A peer's silence is measured up to this time, not up to the present, so that a stall of
    /// this process does not count as silence of the peer.
    ticked_at: Time,
}

impl Observations {
    pub fn tick(&mut self, member: &Member, connected: &Connected, now: Time) {
        let settings = member.settings();
        let members = member.state().members();
        self.ticked_at = now;

        self.peers.retain(|id, _| members.get(*id).is_some());
        for listed in members.iter() {
            let fresh = Peer {
                contact_at: now,
                heard_at: now,
                reservation: 0,
                reserved_at: now,
                losses: Losses::default(),
            };
            let peer = self.peers.entry(listed.id).or_insert(fresh);

            if listed.id == settings.member_id || connected.is_active(listed.id) {
                peer.contact_at = now;
                peer.losses.on_connected(now);
            }
            peer.losses.tick(now, settings.election_ms);

            if peer.reservation != listed.attributes.stop_reservation {
                peer.reservation = listed.attributes.stop_reservation;
                peer.reserved_at = now;
            }
        }

        self.applicants.retain(|Applicant { host, asked_at }| {
            let id = host.learner_id();
            let is_fresh = now < *asked_at + APPLICATION_TIMEOUTS * settings.election_ms;
            is_fresh && members.get(id).is_none() && !members.is_removed(id)
        });
    }

    pub fn on_heard(&mut self, id: MemberId, now: Time) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.contact_at = now;
            peer.heard_at = now;
        }
    }

    pub fn on_connection(&mut self, id: MemberId, is_connected: bool, now: Time) {
        match self.peers.get_mut(&id) {
            Some(peer) if is_connected => peer.losses.on_connected(now),
            Some(peer) => peer.losses.on_disconnected(now),
            None => {}
        }
    }

    pub fn losses(&self, id: MemberId) -> Losses {
        self.peers.get(&id).map_or_else(Losses::default, |peer| peer.losses)
    }

    /// Records a host's request to join, or returns the reason for refusing it.
    pub fn on_application(&mut self, host: Host, now: Time) -> Result<(), Obstacle> {
        if state::member::peer_urls(&host.peer_urls).as_ref() != Ok(&host.peer_urls) {
            return Err(Obstacle::InvalidUrls);
        }

        let known = self.applicants().position(|other| other.peer_urls == host.peer_urls);
        let applicant = Applicant { host, asked_at: now };
        match known {
            Some(at) => self.applicants[at] = applicant,
            None if self.applicants.len() < APPLICANTS_MAX => self.applicants.push(applicant),
            None => return Err(Obstacle::TooManyApplicants(APPLICANTS_MAX)),
        }
        Ok(())
    }

    pub fn retain_applicants(&mut self, keeps: impl Fn(&Host) -> bool) {
        self.applicants.retain(|applicant| keeps(&applicant.host));
    }

    pub fn applicants(&self) -> impl Iterator<Item = &Host> {
        self.applicants.iter().map(|applicant| &applicant.host)
    }

    /// How long there has been neither a connection to the member nor a message from it.
    pub fn silent_ms(&self, id: MemberId) -> u64 {
        self.peers.get(&id).map_or(0, |peer| self.ticked_at.since(peer.contact_at))
    }

    /// Returns the leader, if it has been heard within an election timeout. Raft's own status is not enough: a learner
    /// never campaigns, so it keeps its last leader for ever.
    pub fn live_leader(&self, member: &Member) -> Option<MemberId> {
        let leader = member.consensus().status().leader;
        let election_ms = member.settings().election_ms;
        let is_heard =
            self.peers.get(&leader).is_some_and(|peer| self.ticked_at < peer.heard_at + election_ms);
        (is_heard || member.consensus().is_leader()).then_some(leader)
    }

    pub fn heard_at(&self, id: MemberId) -> Time {
        self.peers.get(&id).map_or(self.ticked_at, |peer| peer.heard_at)
    }

    pub fn reservation_age_ms(&self, id: MemberId, now: Time) -> u64 {
        self.peers.get(&id).map_or(0, |peer| now.since(peer.reserved_at))
    }
}
