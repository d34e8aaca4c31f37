//! Starts processes, and carries their messages, requests and snapshots.

use super::{Event, World, host::Host};
use crate::{
    boot::{self, Boot},
    evidence,
    machine::Machine,
    process::Due,
    report::Count,
    rpc,
    schedule::MS,
    simulation::{Scheduled, Simulation},
    trace::brief,
    transfer::{self, Transfer},
};
use call::peer::{Request, RequestId};
use data_dir::{DataDir, Marker};
use disk::sim::Crash;
use member::{Fault, Member, Notice, SnapshotJob};
use proto::raftpb::{self, MessageType};
use server::{Exit, PeerEvent};
use start::InitialState;
use units::{Index, MemberId, Term};
use upkeep::repair::Step;

impl World {
    pub(super) fn make_initial_members(&mut self) {
        for n in 0..self.plan.initial_members {
            self.make_machine(format!("m{n}"), format!("http://m{n}:2380"), InitialState::New);
        }
    }

    pub(super) fn make_machine(&mut self, name: String, peer_url: String, state: InitialState) {
        let boot = Boot {
            corruption_checks: self.plan.corruption_checks,
            features: self.plan.features,
            peer_urls: vec![peer_url.clone()],
            ..Boot::new(name, state, self.plan.common.limits)
        };
        self.env.machines.push(Machine::new(self.env.bug));
        self.hosts.push(Host::new(peer_url, boot));
    }

    /// Creates a machine for the new member `member_id` and schedules its start. Called whenever the member on machine
    /// `slot` has applied a membership change; does nothing if that change added no new member.
    fn join(&mut self, slot: usize, member_id: MemberId) {
        let Some(process) = &self.env.machines[slot].process else { return };
        let Some(member) = process.member().state().members().get(member_id) else { return };
        if self.slot_of(member_id).is_some() {
            return;
        }
        let url = member.peer_urls[0].clone();
        self.make_machine(format!("m{}", self.env.machines.len()), url, InitialState::Existing);
        let joiner = self.env.machines.len() - 1;
        self.env.tell(format_args!("The operator has added the member m{joiner}."));
        self.hosts[joiner].member_id = member_id;
        let at = self.env.now + self.env.draw.between(1, 1000) * MS;
        self.env.schedule.at(at, Scheduled::Start(joiner));
    }

    pub(super) fn start_member(&mut self, slot: usize) {
        self.ask_peers(slot);
        // Inputs that were scheduled while the machine was down are not for this process.
        self.env.machines[slot].incarnation += 1;
        let effects = match self.env.start_process(slot, &self.hosts[slot].boot) {
            Ok(effects) => effects,
            Err(error) => return self.did_not_start(slot, &error),
        };
        let host = &mut self.hosts[slot];
        let process = self.env.process(slot).expect("a process has started");
        host.member_id = process.member().settings().member_id;
        host.noted = 0;
        self.cluster_id = process.member().settings().cluster_id;
        let revision = process.member().state().revision();
        let step = process.repair_step();
        let has_passed = process.server.upkeep().read_again_unix_ms().is_some();
        let is_refill = step == Some(Step::RefillsLog);
        self.env.report.add(Count::DatabaseRepair, (step == Some(Step::FetchesDatabase)).into());
        self.env.report.add(Count::PassedReadError, has_passed.into());
        self.env.report.add(Count::LogRepair, (is_refill && revision == 1).into());
        self.env.record(&[1, slot as u64, revision as u64], || format!("m{slot} starts at {revision}"));
        self.env.tell(format_args!("m{slot} starts at revision {revision}."));
        if let Some(step) = step {
            self.env.tell(format_args!("m{slot} repairs itself: {step}."));
        }
        match self.ledger {
            None => self.check_start(slot),
            Some(_) if is_refill && revision == 1 => self.check_replacement(slot),
            Some(_) => self.check_bootstrap(slot),
        }
        self.observe(slot);
        self.effects(slot, effects);
    }

    /// Handles the fault of a running process as the production driver does: damage is marked, and the member restarts.
    pub(super) fn faulted(&mut self, slot: usize, fault: &Fault) {
        if self.ledger.is_some() {
            return self.faulted_after_mistake(slot, fault);
        }
        if matches!(fault, Fault::OtherHistory(_)) && self.was_any_wrong() {
            // A snapshot has another value in place of the member's newest write.
            self.hash_mismatch(slot);
            return self.stop(slot, Crash::Killed, Some(1000 * MS));
        }
        let process = if self.hosts[slot].was_damaged { self.env.process(slot) } else { None };
        if process.is_some_and(|process| matches!(process.record_lost_file(), Ok(true))) {
            self.env.tell(format_args!("m{slot} has lost a file ({fault})."));
            return self.stop(slot, Crash::Killed, None);
        }
        match process.map(|process| process.record_damage(fault)) {
            Some(Ok(true)) => {
                self.env.tell(format_args!("m{slot} finds damage ({fault})."));
                self.stop(slot, Crash::Killed, Some(MS));
                self.hosts[slot].damaged_in = Some(self.env.machines[slot].incarnation);
            }
            Some(Err(error)) => self.failed(slot, &error),
            Some(Ok(false)) | None => self.failed(slot, fault),
        }
    }

    /// Handles an orderly exit of the server, and restarts it later unless its member was removed.
    pub(super) fn exited(&mut self, slot: usize, exit: Exit) {
        if exit == Exit::Restart {
            return self.stop(slot, Crash::Killed, Some(MS));
        }
        if exit == Exit::Cloned && self.hosts[slot].is_clone {
            self.env.tell(format_args!("m{slot} exits because it is a copy of a running member."));
            self.hosts[slot].removed = true;
        } else if exit == Exit::Stray && self.ledger.as_ref().is_some_and(|ledger| ledger.may_be_stray(slot))
        {
            self.env.tell(format_args!("m{slot} exits because it has founded a second cluster."));
            self.env.count(Count::Stray);
            let dir = DataDir { disk: self.env.machines[slot].seen_disk(), layout: boot::layout() };
            dir.set(Marker::Stray, true).expect("a run with mistakes has sound disks");
        } else if matches!(exit, Exit::Cloned | Exit::Stray) {
            self.env.fail(format!("m{slot} exits with {exit:?}"));
        } else if exit == Exit::Removed {
            self.env.tell(format_args!("m{slot} exits because it was removed from the cluster."));
            self.env.count(Count::Removal);
            self.hosts[slot].removed = true;
        } else {
            self.env.count(Count::Shutdown);
        }
        let down = self.env.draw.between(1, 2000) * MS;
        self.stop(slot, Crash::Killed, Some(down));
    }

    pub(super) fn message(&mut self, to: usize, mut message: raftpb::Message) {
        if self.arrives(to, &mut message) {
            self.peer_event(to, PeerEvent::Messages(vec![message]));
        }
    }

    /// Does what the receiver's transport does with a message. True if the server is to get it.
    fn arrives(&mut self, to: usize, message: &mut raftpb::Message) -> bool {
        let numbers =
            [12, to as u64, message.r#type() as u64, message.term(), message.index(), message.commit()];
        self.env.record(&numbers, || format!("m{to} <- {}", brief(message)));
        let Some(process) = &self.env.machines[to].process else {
            if let Some(from) = self.slot_of(message.sender()) {
                self.unreachable(from, message.receiver(), true);
            }
            return false;
        };
        if process.member().state().members().is_removed(message.sender()) {
            // In production, the receiver responds to a removed sender with "410 Gone", and the sender then stops.
            if let Some(slot) = self.slot_of(message.sender()) {
                self.peer_event(slot, PeerEvent::Removed);
            }
            return false;
        }
        // The transport keeps a tagged proposal away from a process that ignores tags.
        if message.term_tag().is_some() && !self.honors_tags(to) {
            return false;
        }
        if let Some(from) = self.slot_of(message.sender())
            && message.raft_term() != Term::ZERO
        {
            self.peer_event(
                to,
                PeerEvent::TermTags { id: message.sender(), honored: self.honors_tags(from) },
            );
        }
        self.note_candidate(to, message);
        self.ledger.iter().for_each(|ledger| ledger.distort(to, message));
        self.env.machines[to].plant.received(message);
        self.peer_event(to, PeerEvent::Connected(message.sender()));
        true
    }

    /// One start in five imitates Go etcd, which ignores the term tags of proposals.
    fn honors_tags(&self, slot: usize) -> bool {
        (self.env.machines[slot].incarnation + slot as u64) % 5 != 4
    }

    /// Tells the process on `slot` that a message to `peer` was lost.
    fn unreachable(&mut self, slot: usize, peer: MemberId, disconnected: bool) {
        if disconnected {
            self.peer_event(slot, PeerEvent::Disconnected(peer));
        }
        self.peer_event(slot, PeerEvent::Unreachable(peer));
    }

    pub(super) fn slot_of(&self, member_id: MemberId) -> Option<usize> {
        self.hosts.iter().position(|host| host.member_id == member_id)
    }

    pub(super) fn send(&mut self, from: usize, mut message: raftpb::Message) {
        let Some(to) = self.slot_of(message.receiver()) else { return };
        if self.hosts[from].answers_like_go && message.r#type() == MessageType::MsgAppResp {
            message.commit = None;
            message.context = None;
            let term = |leader: &Member| leader.consensus().node().term_of(Index(message.index()));
            self.hosts[from].has_caught_up |=
                !message.reject() && self.env.member(to).and_then(term).is_some();
        }
        if self.hosts[from].is_clone {
            return self.env.fail(format!("the clone m{from} takes part in raft: {}", brief(&message)));
        }
        if self.env.machines[from].plant.withholds(&message) || self.lost_messages.contains(&message.r#type())
        {
            return;
        }
        self.env.machines[from].plant.sent(&message);
        self.check_debt(from, &message);
        if self.late_messages.holds_back((from, to), &message) {
            return;
        }
        if self.plan.common.voters_die {
            self.env.endanger_voter(from, &message);
        }
        let repeatable = self.env.machines[from].plant.may_repeat(&message);
        let arrivals = self.env.network.send((from, to), self.env.now, repeatable, &mut self.env.draw);
        if arrivals.is_empty() && self.env.draw.percent(50) {
            self.unreachable(from, message.receiver(), self.env.network.is_cut((from, to)));
        }
        for at in arrivals {
            self.env.at(at, Event::Message { to, message: Box::new(message.clone()) });
        }
    }

    pub(super) fn send_snapshot(&mut self, from: usize, job: SnapshotJob) {
        if self.is_outvoted(from) {
            return self.env.fail(format!("m{from} is outvoted, but sends its database"));
        }

        let peer = job.message.receiver();
        let incarnation = self.env.machines[from].incarnation;
        let to = self.slot_of(peer).filter(|to| !self.env.network.is_cut((from, *to)));
        let sent = to.map(|to| Transfer::begin(job.message, &job.read_tx).map(|transfer| (to, transfer)));
        let delay = to.map_or(0, |to| self.env.network.delay((from, to), self.env.now));
        let at = self.env.now + delay + self.env.draw.between(5, 400) * MS;
        match sent {
            Some(Ok((to, transfer))) => {
                let transfer = Box::new(transfer);
                let is_wrong = self.is_wrong(from);
                self.env.at(at, Event::Snapshot { from, incarnation, to, transfer, is_wrong });
            }
            Some(Err(error)) => self.faulted(from, &error.into()),
            None => self.snapshot_failed(from, incarnation, peer),
        }
    }

    fn snapshot_failed(&mut self, from: usize, incarnation: u64, peer: MemberId) {
        let due = Due::Peer(PeerEvent::SnapshotSent { to: peer, delivered: false });
        self.env.schedule.at(self.env.now + MS, Scheduled::Due { slot: from, incarnation, due });
    }

    /// Ends a snapshot transfer, which either delivers the image or fails.
    pub(super) fn snapshot(
        &mut self,
        from: usize,
        incarnation: u64,
        to: usize,
        transfer: Transfer,
        is_wrong: bool,
    ) {
        let peer = transfer.message.receiver();
        let broken = self.env.machines[from].incarnation != incarnation
            || self.env.machines[to].process.is_none()
            || self.env.network.is_cut((from, to))
            || self.lost_messages.contains(&MessageType::MsgSnap)
            || (self.env.draw.percent(10) && !self.have_faults_ended);
        let arrived = if broken { None } else { transfer.end().ok() };
        self.env.record(&[13, to as u64, u64::from(arrived.is_some())], || {
            format!("m{to} <- m{from} snapshot, whole: {}", arrived.is_some())
        });
        let Some((mut message, mut image)) = arrived else {
            return self.snapshot_failed(from, incarnation, peer);
        };
        if !self.plan.lies.is_empty() && !self.env.closing && self.env.draw.percent(20) {
            let at = self.env.draw.below(image.len() as u64) as usize;
            image[at] ^= 1 << self.env.draw.below(8);
            if !transfer::is_accepted(&message, &image) {
                self.env.tell(format_args!("m{to} refuses a damaged snapshot."));
                return self.snapshot_failed(from, incarnation, peer);
            }
        }
        let metadata = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
        self.snapshot_arrived(to, metadata.map_or(Index::ZERO, |metadata| metadata.raft_index()), is_wrong);
        let is_installing = self.env.member(to).is_some_and(|member| member.installing_index().is_some());
        if !is_installing {
            let host = &mut self.hosts[to];
            host.snapshots += 1;
            host.relapses += u64::from(std::mem::take(&mut host.has_caught_up));
        }
        let disk = self.env.machines[to].disk.clone();
        let request = self.env.open_snapshot(from, peer);
        match transfer::save(&disk, &boot::layout(), &message, &image) {
            Ok(()) => {
                if self.arrives(to, &mut message) {
                    self.peer_event(to, transfer::received(&disk, request, message));
                }
            }
            Err(error) => self.failed(to, &format!("received snapshot: {error}")),
        }
    }

    pub(super) fn send_peer_request(&mut self, from: usize, request: Request) {
        self.env.report.add(Count::HashRequest, (request.path == "/members/hashkv").into());
        let id = self.env.open_request(from, &request);
        // Each host resolves its own name to itself.
        let is_addressed = |slot: &usize| request.urls.contains(&self.hosts[*slot].peer_url);
        let to = [from].into_iter().chain(0..self.hosts.len()).find(is_addressed);
        match to.and_then(|to| Some((to, self.env.arrival(from, to)?))) {
            Some((to, at)) => self.env.at(at, Event::PeerRequest { to, id, request: Box::new(request) }),
            None if self.env.draw.percent(50) => self.fail_peer_request(id),
            None => {}
        }
    }

    fn fail_peer_request(&mut self, id: RequestId) {
        let delay = self.env.draw.between(1, 200) * MS;
        self.env.fail_request(id, delay, "connection reset by peer");
    }

    pub(super) fn deliver_peer_request(&mut self, to: usize, id: RequestId, request: Request) {
        if !self.is_up(to) {
            return self.fail_peer_request(id);
        }
        self.peer_event(to, PeerEvent::Request { id, request: rpc::received_request(request) });
    }

    /// Records the new revisions in a member's store.
    pub(super) fn observe(&mut self, slot: usize) {
        if let Err(error) = self.note_applied(slot) {
            self.faulted(slot, &error.into());
        }
    }

    /// Like [`World::observe`], but leaves a failed read to the caller.
    pub(super) fn note_applied(&mut self, slot: usize) -> Result<(), state::Error> {
        let host = &mut self.hosts[slot];
        let Some(process) = &mut self.env.machines[slot].process else { return Ok(()) };
        let revision = process.member().state().revision();
        if revision == host.noted || host.wrongness.is_wrong {
            return Ok(());
        }
        let read = if self.ledger.is_some() { evidence::stored } else { evidence::history };
        let changes =
            read(process.server.member_mut().state_mut(), host.noted + 1).map_err(state::Error::from_mvcc)?;
        host.noted = revision;
        match &mut self.ledger {
            Some(ledger) => ledger.on_applied(slot, changes),
            None => self.env.evidence.note_all(&host.boot.name, changes, self.env.now),
        }
        Ok(())
    }

    pub(super) fn notice(&mut self, slot: usize, notice: &Notice) {
        self.env.note(slot, notice);
        match notice {
            Notice::SnapshotInstalled { .. } if self.ledger.is_some() => self.check_replacement(slot),
            // The store was replaced, so record its whole history again.
            Notice::SnapshotInstalled { index } => {
                self.hosts[slot].noted = 0;
                self.snapshot_installed(slot, *index);
            }
            Notice::MembersChanged(change) => self.join(slot, change.member_id()),
            _ => {}
        }
    }
}
