//! Starts and stops processes, delivers their events, and carries out their effects.

use super::{Event, World};
use crate::{
    boot::{self, Boot},
    evidence,
    machine::{DiskFault, Machine, power_loss},
    process::{Cx, Due, Effect, Process},
    schedule::{MS, Micros},
    stages::DiskPace,
    trace::brief,
    transfer::{self, Transfer},
};
use call::peer::RequestId;
use disk::sim::Crash;
use member::{
    Fault, Notice, SnapshotJob,
    raft::Role,
    restart::{Bootstrap, InitialMember, NewCluster},
};
use proto::raftpb::{self, MessageType};
use server::{Exit, PeerEvent};
use upkeep::repair::Step;

impl World {
    pub(super) fn make_initial_members(&mut self) {
        let initial =
            |n: usize| InitialMember { name: format!("m{n}"), peer_urls: vec![format!("http://m{n}:2380")] };
        let members: Vec<InitialMember> = (0..self.plan.initial_members).map(initial).collect();
        for InitialMember { name, peer_urls } in members.clone() {
            let cluster = NewCluster { token: "sim".into(), name: name.clone(), members: members.clone() };
            self.make_machine(name, peer_urls[0].clone(), Bootstrap::NewCluster(cluster));
        }
    }

    fn make_machine(&mut self, name: String, peer_url: String, beginning: Bootstrap) {
        let boot = Boot {
            name: name.clone(),
            beginning,
            ids: (0, 0),
            seeds: Vec::new(),
            caretaker: auto::Config::default(),
            fast_ppm: 0,
            snapshot_entries: self.plan.snapshot_entries,
            catchup_entries: self.plan.catchup_entries,
            trim_entries: self.plan.trim_entries,
            log_bytes_max: self.plan.log_bytes_max,
            corruption_checks: self.plan.corruption_checks,
            features: self.plan.liveness.as_ref().map(|liveness| liveness.features).unwrap_or_default(),
        };
        self.machines.push(Machine::new(name, peer_url, boot, self.bug));
    }

    /// Creates a machine for the new member `member_id` and schedules its start. Called whenever the member on machine
    /// `slot` has applied a membership change; does nothing if that change added no new member.
    fn join(&mut self, slot: usize, member_id: u64) {
        let Some(process) = &self.machines[slot].process else { return };
        let Some(member) = process.member().state().members().get(member_id) else { return };
        if self.slot_of(member_id).is_some() {
            return;
        }
        let url = member.peer_urls[0].clone();
        let beginning = Bootstrap::Join { member_id, cluster_id: self.cluster_id };
        self.make_machine(format!("m{}", self.machines.len()), url, beginning);
        let joiner = self.machines.len() - 1;
        self.trace.tell(self.now, format_args!("The operator has added the member m{joiner}."));
        self.machines[joiner].member_id = member_id;
        let at = self.now + self.draw.between(1, 1000) * MS;
        self.schedule.at(at, Event::Start(joiner));
    }

    /// Starts a process on machine `slot`. Does nothing if one is running, or if the member was removed.
    pub(super) fn start(&mut self, slot: usize) {
        let others = self.machines.iter().enumerate().filter(|(at, other)| *at != slot && !other.removed);
        let seeds = others.map(|(_, other)| vec![other.peer_url.clone()]).collect();
        let machine = &mut self.machines[slot];
        if machine.process.is_some() || machine.removed {
            return;
        }
        machine.incarnation += 1;
        (machine.boot.ids, machine.boot.seeds) = ((machine.member_id, self.cluster_id), seeds);
        let drift = self.plan.drift_ppm_max;
        machine.boot.fast_ppm = self.draw.between(0, 2 * drift) as i64 - drift as i64;
        let disk = machine.seen_disk();
        let mut cx =
            Cx { now: self.now, draw: &mut self.draw, plant: &mut machine.plant, effects: Vec::new() };
        match Process::start(&disk, &machine.boot, &mut cx) {
            Ok(mut process) => {
                if machine.pace != DiskPace::default() {
                    process.set_pace(machine.pace, &mut cx);
                }
                let effects = cx.effects;
                machine.member_id = process.member().settings().member_id;
                self.cluster_id = process.member().settings().cluster_id;
                let revision = process.member().state().revision();
                let step = process.repair_step();
                self.report.database_repairs += u64::from(step == Some(Step::FetchesDatabase));
                (machine.process, machine.noted) = (Some(process), 0);
                self.trace.step(self.now, &[1, slot as u64, revision as u64], || {
                    format!("m{slot} starts at {revision}")
                });
                self.trace.tell(self.now, format_args!("m{slot} starts at revision {revision}."));
                if let Some(step) = step {
                    self.trace.tell(self.now, format_args!("m{slot} repairs itself: {step}."));
                }
                self.check_start(slot);
                self.observe(slot);
                self.effects(slot, effects);
            }
            Err(error) => self.failed(slot, format!("cannot start: {error}")),
        }
    }

    /// Stops the process, and schedules a restart after `down`.
    pub(super) fn stop(&mut self, slot: usize, crash: Crash, down: Option<Micros>) {
        let machine = &mut self.machines[slot];
        let consensus = machine.process.as_ref().map(|process| process.member().consensus());
        self.report.repeated_proposals += consensus.map_or(0, |consensus| consensus.repeated_proposals());
        (machine.last_promise, machine.process) = (machine.promise(), None);
        machine.disk.crash(crash);
        if crash != Crash::Killed {
            machine.disk_fault = None;
        }
        (machine.paused_until, machine.removed_since, machine.leaderless_since) = (0, None, None);
        machine.incarnation += 1;
        self.trace.step(self.now, &[2, slot as u64], || format!("m{slot} stops: {crash:?}"));
        let how = match crash {
            Crash::Killed => "stops; its disk keeps all writes",
            Crash::KeepUnsynced => "loses power; its disk happens to keep all writes",
            Crash::DropUnsynced => "loses power, and with it all writes that were not synced",
            Crash::Torn { .. } => "loses power; the writes that were not synced are torn",
        };
        self.trace.tell(self.now, format_args!("m{slot} {how}."));
        if let Some(down) = down {
            self.schedule.at(self.now + down, Event::Start(slot));
        }
        self.break_calls(slot);
        if crash == Crash::Killed {
            self.report_death(slot);
        }
    }

    /// Handles the fault of a running process as the production driver does: damage is marked, and the member restarts.
    fn faulted(&mut self, slot: usize, fault: &Fault) {
        let machine = &self.machines[slot];
        match machine
            .process
            .as_ref()
            .filter(|_| machine.was_damaged)
            .map(|process| process.record_damage(fault))
        {
            Some(Ok(true)) => {
                self.trace.tell(self.now, format_args!("m{slot} finds damage ({fault})."));
                self.stop(slot, Crash::Killed, Some(MS));
                self.machines[slot].damaged_in = Some(self.machines[slot].incarnation);
            }
            Some(Err(error)) => self.failed(slot, error.to_string()),
            Some(Ok(false)) | None => self.failed(slot, fault.to_string()),
        }
    }

    /// Handles a fatal error of a process. It is a violation unless a disk fault was injected.
    fn failed(&mut self, slot: usize, why: String) {
        let machine = &self.machines[slot];
        let crash = match machine.disk_fault {
            None => return self.evidence.report_violation(format!("{} stopped: {why}", machine.name)),
            Some(DiskFault::Full | DiskFault::Failing) if self.draw.percent(70) => Crash::Killed,
            Some(_) => power_loss(&mut self.draw),
        };
        self.trace.tell(self.now, format_args!("m{slot} cannot use its disk ({why})."));
        let down = self.draw.between(10, 2000) * MS;
        self.stop(slot, crash, Some(down));
    }

    /// Handles an orderly exit of the server, and restarts it later unless its member was removed.
    fn exited(&mut self, slot: usize, exit: Exit) {
        if exit == Exit::Restart {
            self.report.log_repairs += 1;
            return self.stop(slot, Crash::Killed, Some(MS));
        }
        if exit == Exit::Removed {
            self.trace.tell(self.now, format_args!("m{slot} exits because it was removed from the cluster."));
            self.report.removals += 1;
            self.machines[slot].removed = true;
        } else {
            self.report.shutdowns += 1;
        }
        let down = self.draw.between(1, 2000) * MS;
        self.stop(slot, Crash::Killed, Some(down));
    }

    /// Runs `act` on the process, if there is one, and carries out its effects.
    pub(super) fn with_process<R>(
        &mut self,
        slot: usize,
        act: impl FnOnce(&mut Process, &mut Cx<'_>) -> R,
    ) -> Option<R> {
        let machine = &mut self.machines[slot];
        let process = machine.process.as_mut()?;
        let mut cx =
            Cx { now: self.now, draw: &mut self.draw, plant: &mut machine.plant, effects: Vec::new() };
        let done = act(process, &mut cx);
        let effects = cx.effects;
        self.effects(slot, effects);
        Some(done)
    }

    pub(super) fn due(&mut self, slot: usize, incarnation: u64, due: Due) {
        let machine = &self.machines[slot];
        if machine.incarnation != incarnation
            || machine.process.as_ref().is_none_or(|process| process.is_obsolete(&due))
        {
            return;
        }
        let (name, is_turn) = (due.name(), matches!(due, Due::Turn(_)));
        self.trace
            .step(self.now, &[10, slot as u64, name.as_bytes()[0].into()], || format!("m{slot} {name}"));
        match self.with_process(slot, |process, cx| process.due(due, cx)) {
            // One of the step's effects met the same disk fault, and has already stopped the process.
            Some(Err(_)) if self.machines[slot].incarnation != incarnation => {}
            Some(Err(fault)) => self.faulted(slot, &fault),
            Some(Ok(())) if is_turn => {
                self.machines[slot].note_serving();
                self.observe(slot);
                self.check_duties(slot);
            }
            Some(Ok(())) | None => {}
        }
    }

    pub(super) fn message(&mut self, to: usize, mut message: raftpb::Message) {
        let numbers =
            [12, to as u64, message.r#type() as u64, message.term(), message.index(), message.commit()];
        self.trace.step(self.now, &numbers, || format!("m{to} <- {}", brief(&message)));
        let Some(process) = &self.machines[to].process else {
            if let Some(from) = self.slot_of(message.from()) {
                self.unreachable(from, message.to(), true);
            }
            return;
        };
        if process.member().state().members().is_removed(message.from()) {
            // In production, the receiver responds to a removed sender with "410 Gone", and the sender then stops.
            if let Some(slot) = self.slot_of(message.from()) {
                self.peer_event(slot, PeerEvent::Removed);
            }
            return;
        }
        // The transport keeps a tagged proposal away from a process that ignores tags.
        if message.term_tag().is_some() && !self.honors_tags(to) {
            return;
        }
        if let Some(from) = self.slot_of(message.from()).filter(|_| message.term() != 0) {
            self.peer_event(to, PeerEvent::TermTags { id: message.from(), honored: self.honors_tags(from) });
        }
        self.machines[to].plant.received(&mut message);
        self.peer_event(to, PeerEvent::Connected(message.from()));
        let event = match message.r#type() {
            // The server's response to the snapshot is not needed. With the unused request ID 0, `respond` drops it.
            MessageType::MsgSnap => {
                PeerEvent::SnapshotReceived { id: RequestId(0), message: Box::new(message) }
            }
            _ => PeerEvent::Messages(vec![message]),
        };
        self.peer_event(to, event);
    }

    /// One start in five imitates Go etcd or an earlier build, which ignore the term tags of proposals.
    fn honors_tags(&self, slot: usize) -> bool {
        (self.machines[slot].incarnation + slot as u64) % 5 != 4
    }

    pub(super) fn peer_event(&mut self, slot: usize, event: PeerEvent) {
        self.with_process(slot, |process, cx| process.on_peer_event(event, cx));
    }

    /// Tells the process on `slot` that a message to `peer` was lost.
    fn unreachable(&mut self, slot: usize, peer: u64, disconnected: bool) {
        if disconnected {
            self.peer_event(slot, PeerEvent::Disconnected(peer));
        }
        self.peer_event(slot, PeerEvent::Unreachable(peer));
    }

    fn effects(&mut self, slot: usize, effects: Vec<Effect>) {
        let incarnation = self.machines[slot].incarnation;
        for effect in effects {
            // An earlier effect may have stopped the process: a disk error while reading a snapshot to send is fatal.
            if self.machines[slot].incarnation != incarnation {
                return;
            }
            match effect {
                Effect::After(delay, due) => {
                    self.schedule.at(self.now + delay, Event::Due { slot, incarnation, due })
                }
                Effect::Send(message) => self.send(slot, message),
                Effect::SendSnapshot(job) => self.send_snapshot(slot, job),
                Effect::Exit(exit) => self.exited(slot, exit),
                Effect::Transmit(call, frame) => self.answer(slot, call, frame),
                Effect::PeerRequest(request) => self.send_peer_request(slot, request),
                Effect::Respond(id, response) => self.respond(slot, id, response),
                // This network knows all members.
                Effect::Auto(auto::Event::Introduce(_)) => {}
                Effect::Auto(event) => panic!("{event:?} without auto"),
                Effect::HashMismatch => {
                    self.evidence.report_violation(format!("m{slot} reports a hash mismatch"))
                }
                Effect::Notice(notice) => self.notice(slot, &notice),
            }
        }
    }

    pub(super) fn slot_of(&self, member_id: u64) -> Option<usize> {
        self.machines.iter().position(|machine| machine.member_id == member_id)
    }

    fn send(&mut self, from: usize, message: raftpb::Message) {
        let Some(to) = self.slot_of(message.to()) else { return };
        if self.machines[from].plant.withholds(&message) {
            return;
        }
        self.machines[from].plant.sent(&message);
        self.check_debt(from, &message);
        let granted = message.r#type() == MessageType::MsgVoteResp && !message.reject();
        if granted && self.plan.voters_die && !self.closing && self.draw.percent(40) {
            let crash = power_loss(&mut self.draw);
            let longest = if self.draw.percent(50) { 60 } else { 1500 };
            let (incarnation, down) = (self.machines[from].incarnation, self.draw.between(1, longest) * MS);
            let at = self.now + self.draw.between(100, 3 * MS);
            self.schedule.at(at, Event::Stop { slot: from, incarnation, crash, down });
        }
        let repeatable = self.machines[from].plant.may_repeat(&message);
        let arrivals = self.network.send((from, to), self.now, repeatable, &mut self.draw);
        if arrivals.is_empty() && self.draw.percent(50) {
            self.unreachable(from, message.to(), self.network.is_cut((from, to)));
        }
        for at in arrivals {
            self.schedule.at(at, Event::Message { to, message: Box::new(message.clone()) });
        }
    }

    fn send_snapshot(&mut self, from: usize, job: SnapshotJob) {
        let (peer, incarnation) = (job.message.to(), self.machines[from].incarnation);
        let to = self.slot_of(peer).filter(|to| !self.network.is_cut((from, *to)));
        let sent = to.map(|to| Transfer::begin(job.message, &job.read_tx).map(|transfer| (to, transfer)));
        let delay = to.map_or(0, |to| self.network.delay((from, to), self.now));
        let at = self.now + delay + self.draw.between(5, 400) * MS;
        match sent {
            Some(Ok((to, transfer))) => {
                let transfer = Box::new(transfer);
                self.schedule.at(at, Event::Snapshot { from, incarnation, to, transfer });
            }
            Some(Err(error)) => self.faulted(from, &error.into()),
            None => self.snapshot_sent(from, incarnation, peer, false),
        }
    }

    fn snapshot_sent(&mut self, from: usize, incarnation: u64, peer: u64, delivered: bool) {
        let due = Due::Peer(PeerEvent::SnapshotSent { to: peer, delivered });
        self.schedule.at(self.now + MS, Event::Due { slot: from, incarnation, due });
    }

    /// Ends a snapshot transfer, which either delivers the image or fails.
    pub(super) fn snapshot(&mut self, from: usize, incarnation: u64, to: usize, transfer: Transfer) {
        let peer = transfer.message.to();
        let broken = self.machines[from].incarnation != incarnation
            || self.machines[to].process.is_none()
            || self.network.is_cut((from, to))
            || self.draw.percent(10);
        let arrived = if broken { None } else { transfer.end().ok() };
        self.trace.step(self.now, &[13, to as u64, u64::from(arrived.is_some())], || {
            format!("m{to} <- m{from} snapshot, whole: {}", arrived.is_some())
        });
        self.snapshot_sent(from, incarnation, peer, arrived.is_some());
        let Some((message, mut image)) = arrived else { return };
        if !self.plan.lies.is_empty() && !self.closing && self.draw.percent(20) {
            let at = self.draw.below(image.len() as u64) as usize;
            image[at] ^= 1 << self.draw.below(8);
            if !transfer::is_accepted(&message, &image) {
                return self.trace.tell(self.now, format_args!("m{to} refuses a damaged snapshot."));
            }
        }
        let disk = self.machines[to].disk.clone();
        match transfer::save(&disk, &boot::layout(), &message, &image) {
            Ok(()) => self.message(to, message),
            Err(error) => self.failed(to, format!("received snapshot: {error}")),
        }
    }

    /// Records the new revisions in a member's store.
    fn observe(&mut self, slot: usize) {
        let machine = &mut self.machines[slot];
        let Some(process) = &mut machine.process else { return };
        let revision = process.member().state().revision();
        if revision == machine.noted {
            return;
        }
        match evidence::history(process.server.member_mut().state_mut(), machine.noted + 1) {
            Ok(changes) => {
                machine.noted = revision;
                self.evidence.note_all(&machine.name, changes, self.now);
            }
            Err(error) => self.faulted(slot, &state::Error::from_mvcc(error).into()),
        }
    }

    fn notice(&mut self, slot: usize, notice: &Notice) {
        match notice {
            Notice::RaftStatusChanged { now: standing, .. } => {
                if standing.role == Role::Leader {
                    self.trace.tell(
                        self.now,
                        format_args!("m{slot} becomes the leader of term {}.", standing.term),
                    );
                    self.report.leaders += 1;
                }
                self.trace.step(self.now, &[20, slot as u64, standing.term, standing.leader], || {
                    format!("m{slot} {standing:?}")
                });
            }
            Notice::SnapshotInstalled { index } => {
                self.report.installs += 1;
                self.trace
                    .tell(self.now, format_args!("m{slot} installs the leader's snapshot at index {index}."));
                // The store was replaced, so record its whole history again.
                self.machines[slot].noted = 0;
            }
            Notice::MembersChanged(change) => {
                self.report.changes += 1;
                self.trace.step(self.now, &[22, slot as u64, change.node_id()], || {
                    format!("m{slot} {:?} {:x}", change.r#type(), change.node_id())
                });
                self.join(slot, change.node_id());
            }
            other => self.trace.step(self.now, &[23, slot as u64], || format!("m{slot} {other:?}")),
        }
    }
}
