//! A model of `net/peer`, which routes raft messages by address.
//!
//! A message travels on a stream that its recipient has dialled, or else is posted to the recipient's registered URL. A
//! snapshot is always posted. The receiver checks the cluster ID, the sender and the recipient. A peer counts as connected
//! while the stream that the local member has dialled works.

use super::{
    AutoWorld, Event,
    hosts::{Host, Identity},
    peers::Transport,
    safety::ensure,
};
use crate::{
    boot,
    process::Due,
    rpc,
    schedule::{MS, SECOND},
    simulation::{Scheduled, Simulation},
    trace::brief,
    transfer::{self, Transfer},
};
use call::peer::Request;
use member::SnapshotJob;
use proto::raftpb::{Message, MessageType};
use server::PeerEvent;
use units::{MemberId, Term};

/// The process that has sent a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender {
    slot: usize,
    incarnation: u64,
    identity: Identity,
}

impl AutoWorld {
    fn sender(&self, slot: usize) -> Sender {
        Sender { slot, incarnation: self.env.machines[slot].incarnation, identity: self.hosts[slot].identity }
    }

    fn notify(&mut self, Sender { slot, incarnation, .. }: Sender, event: PeerEvent) {
        let at = self.env.later(100, 5 * MS);
        self.env.schedule.at(at, Scheduled::Due { slot, incarnation, due: Due::Peer(event) });
    }

    /// Updates the transport's peers to match the membership.
    pub(super) fn update_peers(&mut self, slot: usize) {
        let Some(member) = self.env.member(slot) else { return };
        let Host { transport, identity, .. } = &mut self.hosts[slot];
        let members = member.state().members();
        for member in members.iter().filter(|member| member.id != identity.member) {
            let peer = transport.peers.entry(member.id).or_default();
            if peer.registered_url != member.peer_urls[0] {
                peer.registered_url = member.peer_urls[0].clone();
                peer.url = peer.registered_url.clone();
                peer.is_listed = true;
            }
        }
        let gone: Vec<MemberId> =
            members.removed().filter(|id| transport.peers.remove(id).is_some()).collect();
        gone.into_iter().for_each(|id| self.peer_event(slot, PeerEvent::Disconnected(id)));
    }

    /// The host at the URL that the member on `slot` knows for a peer.
    fn addressee(&self, slot: usize, peer: MemberId) -> Option<usize> {
        self.reached(slot, &self.hosts[slot].transport.peers.get(&peer)?.url)
    }

    fn can_connect(&self, from: usize, to: usize) -> bool {
        let is_awake = |slot: usize| self.env.machines[slot].paused_until <= self.env.now;
        is_awake(from)
            && is_awake(to)
            && !self.env.network.is_cut((from, to))
            && !self.env.network.is_cut((to, from))
    }

    /// Makes the checks of the receiver on `slot`, and tells a removed sender so.
    fn accepts(&mut self, slot: usize, sender: Sender, recipient: MemberId) -> bool {
        let host = &self.hosts[slot];
        let Some(member) = self.env.member(slot) else { return false };
        if host.identity.cluster != sender.identity.cluster {
            return false;
        }
        if member.state().members().is_removed(sender.identity.member) {
            if self.can_connect(slot, sender.slot) {
                self.notify(sender, PeerEvent::Removed);
            }
            return false;
        }
        if !host.transport.peers.contains_key(&sender.identity.member) {
            self.look_up_members(slot);
            return false;
        }
        host.identity.member == recipient
    }

    /// Fetches the member list from the next known peer, at most once a second.
    fn look_up_members(&mut self, slot: usize) {
        let Transport { peers, next_lookup, last_asked } = &mut self.hosts[slot].transport;
        let next = peers.keys().find(|id| *id > last_asked).or(peers.keys().next());
        let Some(&peer) = next else { return };
        if self.env.now < *next_lookup {
            return;
        }

        *next_lookup = self.env.now + SECOND;
        *last_asked = peer;
        let Some(to) = self.addressee(slot, peer).filter(|to| self.can_connect(slot, *to)) else { return };
        if let Ok([host, asked]) = self.hosts.get_disjoint_mut([slot, to])
            && let Some(member) = self.env.member(to)
            && asked.identity.cluster == host.identity.cluster
        {
            let others = member.state().members().iter().filter(|other| other.id != host.identity.member);
            host.transport.introduce(others.map(|other| (other.id, &other.peer_urls)));
        }
    }

    pub(super) fn dial_all(&mut self) {
        self.env.after(150 * MS, 300 * MS, Event::Dial);
        for slot in 0..self.hosts.len() {
            let listed = self.hosts[slot].transport.peers.iter().filter(|(_, peer)| peer.is_listed);
            for id in listed.map(|(id, _)| *id).collect::<Vec<_>>() {
                self.dial(self.sender(slot), id);
            }
        }
    }

    fn dial(&mut self, sender: Sender, id: MemberId) {
        let reached = self.addressee(sender.slot, id).filter(|to| self.can_connect(sender.slot, *to));
        let peer = self.hosts[sender.slot].transport.peers.get_mut(&id).expect("a listed peer");
        let is_refused = peer.refused_at.take_if(|at| *at <= self.env.now).is_some();
        let works = !is_refused
            && reached.is_some_and(|to| {
                self.accepts(to, sender, id)
                    && self.hosts[to].transport.listed(sender.identity.member).is_some()
            });
        let peer = self.hosts[sender.slot].transport.peers.get_mut(&id).expect("a listed peer");
        if works {
            if peer.connected_at.replace(self.env.now).is_none() {
                self.notify(sender, PeerEvent::Connected(id));
                self.notify(sender, PeerEvent::TermTags { id, honored: true });
            }
            self.note_contact(sender.slot, id);
        } else if peer
            .connected_at
            .take_if(|at| is_refused || reached.is_some() || self.env.now >= *at + self.plan.read_timeout)
            .is_some()
        {
            self.note_loss(sender.identity, id);
            self.notify(sender, PeerEvent::Disconnected(id));
        }
        if is_refused {
            self.notify(sender, PeerEvent::Refused(id));
        }
    }

    pub(super) fn send(&mut self, slot: usize, message: Message) {
        let sender = self.sender(slot);
        let id = message.receiver();
        self.check(ensure(!self.is_clone(slot), || {
            format!("m{slot} is a clone, and sends {}", brief(&message))
        }));
        if !self.hosts[slot].transport.peers.contains_key(&id) {
            return;
        }
        let has_dialled = |to: &usize| {
            let peer = self.hosts[*to].transport.listed(sender.identity.member);
            peer.is_some_and(|peer| peer.connected_at.is_some() && peer.url == self.hosts[slot].url)
        };
        let to = self.host_of(id).filter(has_dialled).or_else(|| self.addressee(slot, id));
        let Some(to) = to.filter(|to| self.env.member(*to).is_some()) else {
            return self.peer_event(slot, PeerEvent::Unreachable(id));
        };
        if self.plan.common.voters_die {
            self.env.endanger_voter(slot, &message);
        }
        let incarnation = self.env.machines[to].incarnation;
        let is_repeatable = message.r#type() != MessageType::MsgProp;
        for at in self.env.network.send((slot, to), self.env.now, is_repeatable, &mut self.env.draw) {
            self.env.at(at, Event::Message { sender, to, incarnation, message: Box::new(message.clone()) });
        }
    }

    pub(super) fn receive(&mut self, sender: Sender, slot: usize, message: Message) {
        let numbers = [12, slot as u64, message.r#type() as u64, message.term(), message.index()];
        self.env.record(&numbers, || format!("m{slot} <- {}", brief(&message)));
        if self.env.network.is_cut((sender.slot, slot)) || !self.accepts(slot, sender, message.receiver()) {
            return self.notify(sender, PeerEvent::Unreachable(message.receiver()));
        }
        // A forwarded message does not name the member that has forwarded it.
        if message.raft_term() != Term::ZERO {
            self.note_contact(slot, message.sender());
        }
        self.peer_event(slot, PeerEvent::Messages(vec![message]));
    }

    /// Sends an HTTP request to whichever program has the address, whatever its cluster.
    pub(super) fn send_request(&mut self, slot: usize, request: Request) {
        let id = self.env.open_request(slot, &request);
        match self.reached(slot, &request.urls[0]).filter(|to| self.is_up(*to)) {
            Some(to) => {
                if let Some(at) = self.env.arrival(slot, to) {
                    let request = rpc::received_request(request);
                    self.env.due_at(at, to, Due::Peer(PeerEvent::Request { id, request }));
                }
            }
            None if request.urls[0].starts_with("unix:") || self.env.draw.percent(50) => {
                let delay = self.env.draw.between(MS, 20 * MS);
                self.env.fail_request(id, delay, "connection refused");
            }
            None => {}
        }
    }

    pub(super) fn send_snapshot(&mut self, slot: usize, job: SnapshotJob) {
        let sender = self.sender(slot);
        let id = job.message.receiver();
        let to = self
            .addressee(slot, id)
            .filter(|to| self.can_connect(slot, *to) && self.accepts(*to, sender, id));
        let duration = to.map_or(0, |_| self.env.draw.between(MS, self.plan.snapshot_time_max));
        match Transfer::begin(job.message, &job.read_tx).map(Box::new) {
            Ok(transfer) => {
                self.env.at(self.env.now + duration + MS, Event::Snapshot { sender, to, transfer })
            }
            Err(error) => self.failed(slot, &error),
        }
        self.env.copying += duration;
    }

    pub(super) fn end_snapshot(&mut self, sender: Sender, to: Option<usize>, transfer: Transfer) {
        let id = transfer.message.receiver();
        let is_sending = self.env.machines[sender.slot].incarnation == sender.incarnation;
        let to =
            to.filter(|to| is_sending && self.can_connect(sender.slot, *to) && self.accepts(*to, sender, id));
        let arrived = to.and_then(|to| Some((to, transfer.end().ok()?)));
        let Some((to, (message, image))) = arrived else {
            return self.notify(sender, PeerEvent::SnapshotSent { to: id, delivered: false });
        };
        let request = self.env.open_snapshot(sender.slot, id);
        match transfer::save(&self.env.machines[to].disk, &boot::layout(), &message, &image) {
            Ok(()) => self.peer_event(to, transfer::received(&self.env.machines[to].disk, request, message)),
            Err(error) => self.failed(to, &error),
        }
    }
}
