//! Scripts that need single messages to come late: counterexamples of `tests/models`, and faults that the `raft` crate has
//! mended since its last release.

use super::World;
use crate::{
    lie,
    network::Link,
    schedule::{MS, Micros},
    simulation::Simulation,
    stages::{DiskPace, Pace},
};
use disk::sim::Crash;
use member::{
    Member,
    proposal::Payload,
    raft::{PeerProgress, Role},
};
use proto::{
    etcdserverpb::DeleteRangeRequest,
    raftpb::{ConfChange, ConfChangeType, Entry, Message, MessageType},
};
use server::PeerEvent;
use units::MemberId;

/// Longer than two syncs of a fast disk, and shorter than an election timeout.
const SETTLE: Micros = 320 * MS;

/// The messages that a script keeps, to deliver them when it likes.
#[derive(Debug, Default)]
pub(in crate::world) struct LateMessages {
    wanted: Vec<(Link, MessageType)>,
    held: Vec<Message>,
}

impl LateMessages {
    pub fn holds_back(&mut self, link: Link, message: &Message) -> bool {
        let is_wanted = self.wanted.contains(&(link, message.r#type()));
        self.held.extend(is_wanted.then(|| message.clone()));
        is_wanted
    }

    /// Returns the messages, and keeps no further ones.
    fn take(&mut self) -> Vec<Message> {
        std::mem::take(self).held
    }
}

impl World {
    pub(super) fn forgotten_vote(&mut self, leader: usize) -> Result<(), String> {
        let term = self.highest_term();
        let followers = self.followers_at_rest(leader)?;
        let candidate = followers[0];
        let voter = followers[1];
        self.env.cut_links(leader, true, true);
        self.set_pace(candidate, DiskPace { log: Pace::Hung, database: Pace::Fast });
        self.late_messages.wanted = vec![((voter, candidate), MessageType::MsgVoteResp)];
        self.order_campaign(leader, candidate);
        self.cue("the vote", |world| world.late_messages.held.iter().any(|vote| !vote.reject()))?;
        let vote = self.late_messages.take().remove(0);

        self.stop(candidate, Crash::DropUnsynced, Some(MS));
        self.set_pace(candidate, DiskPace::default());
        self.stop(voter, Crash::Killed, Some(MS));
        lie::delete_log(&self.env.machines[voter].disk).map_err(|error| error.to_string())?;
        self.hosts[voter].was_damaged = true;
        self.env.heal_links();
        self.cue("the repair in the old term", |world| world.serves(voter) && world.highest_term() == term)?;

        self.env.cut_links(candidate, true, true);
        self.commit_entry(leader)?;
        self.order_campaign(leader, candidate);
        self.cue("the second campaign", |world| world.has_role(candidate, Role::Candidate))?;
        self.message(candidate, vote);
        self.run_for(SETTLE);
        if self.has_role(candidate, Role::Leader) {
            return Err("a forgotten vote has elected a member that lacks a committed entry".into());
        }
        Ok(())
    }

    pub(super) fn repeated_read(&mut self, old: usize) -> Result<(), String> {
        let followers = self.followers_at_rest(old)?;
        let successor = followers[0];
        let reader = followers[1];
        let answers = ((old, reader), MessageType::MsgReadIndexResp);
        let responses = |slot: usize| ((slot, old), MessageType::MsgHeartbeatResp);
        let is_answered = |world: &World, name: &str| {
            let mut entries = world.late_messages.held.iter().flat_map(|message| &message.entries);
            entries.any(|entry| entry.data() == name.as_bytes())
        };
        self.late_messages.wanted = vec![answers, responses(followers[2]), responses(followers[3])];
        self.request_read(reader, old, "repeated");
        self.cue("the first answer", |world| is_answered(world, "repeated"))?;
        self.run_for(20 * MS);
        let late = self.late_messages.take();

        self.env.cut_links(old, true, true);
        self.order_campaign(old, successor);
        self.cue("the successor", |world| world.leader() == Some(successor))?;
        self.commit_entry(successor)?;
        if !self.has_role(old, Role::Leader) {
            return Err("the old leader has stepped down too early".into());
        }
        self.late_messages.wanted = vec![answers];
        self.request_read(reader, old, "new read");
        self.request_read(reader, old, "repeated");
        for response in late.into_iter().filter(|message| message.r#type() == MessageType::MsgHeartbeatResp) {
            self.message(old, response);
        }
        self.run_for(SETTLE);
        if is_answered(self, "new read") {
            return Err("a deposed leader has answered a read that began after its successor's commit".into());
        }
        self.late_messages.take();
        Ok(())
    }

    pub(super) fn unknown_promotion(
        &mut self,
        leader: usize,
        [voter, gone]: [usize; 2],
    ) -> Result<(), String> {
        const ID: MemberId = MemberId(4);
        let successor = self.hosts.len();
        let context = |field| format!(r#"{{"id":{ID},"peerURLs":["http://successor:2380"],"{field}":true}}"#);
        self.propose_change(leader, ConfChangeType::ConfChangeAddLearnerNode, ID, context("isLearner"))?;
        self.cue("the learner", |world| world.hosts.len() > successor && world.serves(successor))?;
        self.followers_at_rest(leader)?;
        self.propose_change(
            leader,
            ConfChangeType::ConfChangeRemoveNode,
            self.hosts[gone].member_id,
            String::new(),
        )?;
        self.cue("the removal", |world| world.hosts[gone].removed)?;

        self.late_messages.wanted = vec![((voter, leader), MessageType::MsgAppResp)];
        self.propose_change(leader, ConfChangeType::ConfChangeAddNode, ID, context("isPromote"))?;
        self.run_for(SETTLE);
        self.late_messages.wanted.push(((leader, successor), MessageType::MsgApp));
        self.change_member(leader, Member::append_empty)?;
        self.cue("the longer log", |world| world.last_index(voter) > world.last_index(successor))?;
        self.env.network.cut((leader, voter));
        for message in std::mem::take(&mut self.late_messages.held) {
            if message.r#type() == MessageType::MsgAppResp {
                self.message(leader, message);
            }
        }
        self.cue("a promotion that only the successor knows", |world| {
            let has_voters = |slot, count| {
                world.member_is(slot, |member| member.state().members().voters().count() == count)
            };
            has_voters(successor, 3) && has_voters(voter, 2)
        })?;
        self.stop(leader, Crash::Killed, None);
        self.late_messages.take();
        self.cue("a leader of the two voters", |world| world.leader().is_some())
    }

    pub(super) fn late_rejection(&mut self, leader: usize, follower: usize) -> Result<(), String> {
        let id = self.hosts[follower].member_id;
        self.late_messages.wanted = vec![((leader, follower), MessageType::MsgApp)];
        self.commit_entry(leader)?;
        self.commit_entry(leader)?;
        let appends = std::mem::take(&mut self.late_messages.held);
        let mut appends = appends.into_iter().filter(|append| !append.entries.is_empty());
        let (first, second) =
            appends.next().zip(appends.next()).ok_or("the leader has not sent two appends")?;
        let index = second.raft_index();

        // The appends change places, and so do their responses.
        self.late_messages.wanted.push(((follower, leader), MessageType::MsgAppResp));
        self.message(follower, second);
        self.message(follower, first);
        self.run_for(SETTLE);
        for is_rejection in [false, true] {
            let is_wanted = |message: &&Message| {
                (message.sender(), message.raft_index(), message.reject()) == (id, index, is_rejection)
            };
            let response = self.late_messages.held.iter().find(is_wanted).ok_or("a response is missing")?;
            self.message(leader, response.clone());
            self.peer_event(leader, PeerEvent::Unreachable(id));
            self.run_for(20 * MS);
            // The leader may be applying a long entry.
            self.cue("the acknowledgement", |world| {
                world.progress(leader, follower).is_some_and(|peer| peer.matched >= index)
            })?;
        }
        self.late_messages.take();
        match self.progress(leader, follower) {
            Some(peer) if (peer.matched, peer.next) == (index, index + 1) => Ok(()),
            other => {
                Err(format!("the follower has acknowledged entry {index}, but the leader has {other:?}"))
            }
        }
    }

    pub(super) fn lost_probe(&mut self, leader: usize, follower: usize) -> Result<(), String> {
        self.followers_at_rest(leader)?;
        self.env.cut_links(follower, true, true);
        self.peer_event(leader, PeerEvent::Unreachable(self.hosts[follower].member_id));
        // No such key exists, so the history stays as the clients know it.
        let request = DeleteRangeRequest { key: vec![b'x'; 40_000].into(), ..Default::default() };
        let request = proto::Message::encode_to_vec(&request);
        // A tick drops a queued proposal for which no call waits.
        while self.last_index(leader) == self.last_index(follower) && !self.env.is_over() {
            self.change_member(leader, |member| member.propose(Payload::DeleteRange(&request)).ok())?;
            self.run_for(SETTLE);
        }
        self.env.heal_links();
        let last = self.last_index(leader);
        self.cue("the large entry", |world| world.last_index(follower) >= last)
    }

    pub(super) fn deposed_with_backlog(&mut self, old: usize) -> Result<(), String> {
        self.set_pace(old, DiskPace { log: Pace::Hung, database: Pace::Fast });
        self.commit_entry(old)?;
        self.cue("a former leader that is ahead of its log", |world| {
            world.member_is(old, |member| member.consensus().node().hears_leader() && !member.is_logged())
        })?;
        self.with_process(old, |process, _| process.server.member_mut().node_mut().stop_applying_early());
        let successor = self.leader().ok_or("there is no successor")?;
        self.commit_entry(successor)?;
        self.order_campaign(successor, old);
        self.cue("the campaign", |world| world.has_role(old, Role::Candidate))?;
        if self.env.draw.percent(50) {
            self.stop(old, Crash::DropUnsynced, Some(MS));
        }
        self.set_pace(old, DiskPace::default());
        Ok(())
    }

    fn has_role(&self, slot: usize, role: Role) -> bool {
        self.member_is(slot, |member| member.consensus().status().role == role)
    }

    fn progress(&self, leader: usize, follower: usize) -> Option<PeerProgress> {
        let peers = self.env.member(leader)?.consensus().node().progress();
        peers.into_iter().find(|peer| peer.id == self.hosts[follower].member_id)
    }

    fn change_member<T>(
        &mut self,
        slot: usize,
        change: impl FnOnce(&mut Member) -> Option<T>,
    ) -> Result<T, String> {
        let result = self.with_process(slot, |process, _| change(process.server.member_mut()));
        // This causes a turn.
        self.peer_event(slot, PeerEvent::Messages(Vec::new()));
        result.flatten().ok_or(format!("m{slot} takes no proposal"))
    }

    pub(in crate::world) fn propose_change(
        &mut self,
        slot: usize,
        kind: ConfChangeType,
        id: MemberId,
        context: String,
    ) -> Result<(), String> {
        let change = ConfChange {
            id: None,
            r#type: Some(kind as i32),
            node_id: Some(id.0),
            context: Some(context.into()),
        };
        self.change_member(slot, |member| member.node_mut().propose_conf_change(&change).then_some(()))
    }

    fn commit_entry(&mut self, leader: usize) -> Result<(), String> {
        let index = self.change_member(leader, Member::append_empty)?;
        self.cue("a commit", |world| {
            world.member_is(leader, |member| member.consensus().status().commit >= index)
        })
    }

    /// Ends the clients' work. Returns the followers once each has synced the leader's whole log.
    fn followers_at_rest(&mut self, leader: usize) -> Result<Vec<usize>, String> {
        self.env.closing = true;
        let followers: Vec<usize> = (0..self.hosts.len()).filter(|slot| *slot != leader).collect();
        self.cue("idle followers", |world| {
            let has_all = |slot: &usize| {
                world.progress(leader, *slot).is_some_and(|peer| peer.matched == world.last_index(leader))
            };
            world.clients.iter().all(|client| client.is_idle()) && followers.iter().all(has_all)
        })?;
        Ok(followers)
    }

    fn envelope(&self, kind: MessageType, from: usize, to: usize) -> Message {
        let [from, to] = [from, to].map(|slot| Some(self.hosts[slot].member_id.0));
        Message { r#type: Some(kind as i32), from, to, ..Message::default() }
    }

    /// Delivers the last message of a hand-over.
    fn order_campaign(&mut self, leader: usize, follower: usize) {
        let term = self.env.member(leader).map(|member| member.consensus().status().term.0);
        self.message(
            follower,
            Message { term, ..self.envelope(MessageType::MsgTimeoutNow, leader, follower) },
        );
    }

    fn request_read(&mut self, follower: usize, leader: usize, name: &'static str) {
        let entries = vec![Entry { data: Some(name.into()), ..Entry::default() }];
        self.message(
            leader,
            Message { entries, ..self.envelope(MessageType::MsgReadIndex, follower, leader) },
        );
    }
}
