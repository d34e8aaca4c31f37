//! Starts and stops the program on a host, in the order that the `auto` crate demands of a driver.

use super::{AutoWorld, Count, ELECTION, Event, Input, peers::Transport};
use crate::{
    boot::{self, Boot},
    machine::power_loss,
    plant::Plant,
    process::{Cx, Due, Effect, Process},
    schedule::{MS, Micros, SECOND},
};
use auto::{Action, Addresses, Auto, Beginning, DataDir, Newcomer, Rejoin, Urls};
use disk::sim::{Crash, SimDisk};
use member::{Member, Notice, raft::Role, restart::Bootstrap};
use server::{Exit, Fault, PeerEvent};
use std::sync::Arc;
use upkeep::repair::StartError;

/// The peer URL that `etcdutl snapshot restore` registers by default. Each host reaches itself there.
pub(super) const LOCALHOST: &str = "http://localhost:2380";

/// Maximum clock drift of a member in either direction, in parts per million.
pub(super) const DRIFT_PPM_MAX: u64 = 10_000;
/// `--quorate-stop-wait` of all members.
pub(super) const STOP_WAIT: Micros = 60 * ELECTION;

#[derive(Debug, Default)]
pub(super) enum Program {
    #[default]
    Down,
    Newcomer(Box<Newcomer>),
    Member(Box<Process>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Presence {
    /// The host owns its address, and the source lists it.
    #[default]
    Present,
    Absent,
    Destroyed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Identity {
    pub cluster: u64,
    pub member: u64,
}

/// A machine with one disk. A machine that gets a new disk counts as a new host.
#[derive(Debug, Default)]
pub(super) struct Host {
    pub name: String,
    pub url: String,
    pub disk: SimDisk,
    pub presence: Presence,
    pub program: Program,
    pub transport: Transport,
    /// Incremented whenever a program ends.
    pub incarnation: u64,
    /// The member whose data is on the disk; zeroes if there is none.
    pub identity: Identity,
    pub lacks_auto: bool,
    /// The `--quorate-cluster-size` of the last start.
    pub size: usize,
    /// True if a power loss is injected into the disk. A disk error is then no violation.
    pub has_disk_fault: bool,
    pub paused_until: Micros,
    /// When the last program ended.
    pub stopped: Micros,
    /// The answer that the source gives this host until the given time.
    pub wrong_list: Option<(Micros, Addresses)>,
    /// The last list that the newcomer has received.
    pub list: Vec<Urls>,
    /// For each address in the list of the newcomer's last round, the host that had it then.
    pub asked: Vec<Option<usize>>,
}

impl Host {
    pub fn member(&self) -> Option<&Member> {
        match &self.program {
            Program::Member(process) => Some(process.member()),
            _ => None,
        }
    }

    pub fn is_down(&self) -> bool {
        matches!(self.program, Program::Down)
    }

    pub fn data_dir(&self) -> DataDir {
        DataDir { disk: Arc::new(self.disk.clone()), path: "d".into(), layout: boot::layout() }
    }

    fn end_program(&mut self) {
        (self.program, self.transport, self.paused_until) = Default::default();
        self.incarnation += 1;
    }
}

impl AutoWorld {
    pub(super) fn new_address(&mut self) -> String {
        self.addresses_made += 1;
        // The random part varies the order of the addresses, which decides who founds and who is a spare.
        format!("http://10.0.{}.{}:2380", self.draw.below(10), self.addresses_made)
    }

    /// Adds an empty host that is not started yet. It gets a new name and address unless they are given.
    pub(super) fn add_host(&mut self, name: Option<String>, url: Option<String>) -> usize {
        let slot = self.hosts.len();
        let (name, url) = (name.unwrap_or(format!("n{slot}")), url.unwrap_or_else(|| self.new_address()));
        self.tell(format_args!("h{slot} is created as {name} at {url}."));
        self.hosts.push(Host { name, url, size: self.plan.size, ..Host::default() });
        slot
    }

    pub(super) fn present(&self) -> impl Iterator<Item = usize> {
        (0..self.hosts.len()).filter(|slot| self.hosts[*slot].presence == Presence::Present)
    }

    pub(super) fn host_at(&self, url: &str) -> Option<usize> {
        self.present().find(|slot| self.hosts[*slot].url == url)
    }

    /// The host that the one on `slot` reaches at a URL.
    pub(super) fn reached(&self, slot: usize, url: &str) -> Option<usize> {
        if url == LOCALHOST { Some(slot) } else { self.host_at(url) }
    }

    pub(super) fn host_of(&self, member_id: u64) -> Option<usize> {
        self.present().find(|slot| self.hosts[*slot].identity.member == member_id)
    }

    pub(super) fn auto(&self, slot: usize) -> Auto {
        Auto {
            name: self.hosts[slot].name.clone(),
            peer_urls: vec![self.hosts[slot].url.clone()],
            token: "sim".into(),
            size: self.hosts[slot].size,
            replace_after_ms: Some(self.plan.replace_after / MS),
            election_ms: ELECTION / MS,
            release: boot::state_options().release,
            quota_bytes: None,
        }
    }

    pub(super) fn start(&mut self, slot: usize) {
        let host = &self.hosts[slot];
        if host.is_down()
            && host.presence == Presence::Present
            && let Err(error) = self.try_start(slot)
        {
            self.failed(slot, &error);
        }
    }

    fn try_start(&mut self, slot: usize) -> Result<(), StartError> {
        self.hosts[slot].size = self.plan.size;
        let dir = self.hosts[slot].data_dir();
        if auto::has_data(&dir).map_err(Fault::from)? {
            // A member with a log ignores the bootstrap.
            let bootstrap = Bootstrap::Join { member_id: 0, cluster_id: 0 };
            return self.start_member(slot, Beginning { bootstrap, remotes: Vec::new() });
        }
        self.tell(format_args!("h{slot} starts as a newcomer."));
        let newcomer = Newcomer::open(dir, self.auto(slot), self.draw.number())?;
        let host = &mut self.hosts[slot];
        (host.program, host.identity) = (Program::Newcomer(Box::new(newcomer)), Identity::default());
        self.input_at(self.now, slot, Input::Tick);
        Ok(())
    }

    pub(super) fn start_member(&mut self, slot: usize, beginning: Beginning) -> Result<(), StartError> {
        let dir = self.hosts[slot].data_dir();
        let boot = Boot {
            name: self.hosts[slot].name.clone(),
            beginning: beginning.bootstrap,
            ids: (0, 0),
            seeds: Vec::new(),
            caretaker: auto::Config {
                auto: (!self.hosts[slot].lacks_auto).then(|| self.auto(slot)),
                stop_reservation_ms: self.plan.stop_reservation / MS,
                stop_wait_ms: STOP_WAIT / MS,
                lineage: dir.read_lineage(self.hosts[slot].identity.cluster)?,
            },
            fast_ppm: self.draw.between(0, 2 * DRIFT_PPM_MAX) as i64 - DRIFT_PPM_MAX as i64,
            snapshot_entries: self.plan.snapshot_entries,
            catchup_entries: self.plan.snapshot_entries,
            trim_entries: self.plan.snapshot_entries,
            log_bytes_max: 1 << 20,
            corruption_checks: Default::default(),
            features: Default::default(),
        };
        let mut cx =
            Cx { now: self.now, draw: &mut self.draw, plant: &mut Plant::default(), effects: Vec::new() };
        let process = Process::start(&dir.disk, &boot, &mut cx)?;
        auto::finish_start(&dir)?;
        let (effects, settings) = (cx.effects, process.member().settings());
        let (cluster, member) = (settings.cluster_id, settings.member_id);
        self.tell(format_args!("h{slot} starts as member {member:x} of cluster {cluster:x}."));
        let host = &mut self.hosts[slot];
        (host.program, host.identity) = (Program::Member(Box::new(process)), Identity { cluster, member });
        host.transport.introduce(beginning.remotes.iter().map(|remote| (remote.id, &remote.peer_urls)));
        self.update_peers(slot);
        self.effects(slot, effects);
        Ok(())
    }

    /// Kills the program or cuts the power.
    pub(super) fn stop(&mut self, slot: usize) {
        let host = &mut self.hosts[slot];
        let crash = if !host.has_disk_fault && self.draw.percent(30) {
            Crash::Killed
        } else {
            power_loss(&mut self.draw)
        };
        host.end_program();
        host.disk.crash(crash);
        (host.has_disk_fault, host.stopped) = (false, self.now);
        self.tell(format_args!(
            "h{slot} {}.",
            if crash == Crash::Killed { "is killed" } else { "loses power" }
        ));
    }

    pub(super) fn restart(&mut self, slot: usize, down_max: Micros) {
        self.stop(slot);
        self.after(MS, down_max, Event::Start(slot));
    }

    /// Handles a fatal error of a program. It is a violation unless a disk fault was injected.
    pub(super) fn failed(&mut self, slot: usize, error: &dyn std::fmt::Display) {
        if !self.hosts[slot].has_disk_fault {
            return self.check(Err(format!("h{slot} stopped: {error}")));
        }
        self.count(Count::InterruptedWrite);
        self.restart(slot, 2 * SECOND);
    }

    pub(super) fn input(&mut self, slot: usize, input: Input) {
        if matches!(self.hosts[slot].program, Program::Newcomer(_)) {
            return self.newcomer_input(slot, input).unwrap_or_else(|error| self.failed(slot, &error));
        }
        self.plant_surrender(slot, &input);
        match input {
            Input::Due(due) => self.due(slot, due),
            Input::Message(sender, message) => self.receive(sender, slot, *message),
            Input::Addresses(addresses) => self.peer_event(slot, PeerEvent::Addresses(addresses)),
            Input::Request(id, request) => self
                .peer_event(slot, PeerEvent::Request { id, request: crate::rpc::received_request(*request) }),
            Input::Response(token, result) => self.peer_event(slot, PeerEvent::Response { token, result }),
            Input::Tick => unreachable!("a member plans its own turns"),
        }
    }

    fn newcomer_input(&mut self, slot: usize, input: Input) -> Result<(), StartError> {
        match &input {
            Input::Tick => self.input_at(self.now + ELECTION / 10, slot, Input::Tick),
            Input::Addresses(Ok(list)) => {
                self.plant_list(slot, list.len());
                self.hosts[slot].list = list.clone();
            }
            _ => {}
        }
        let Host { program: Program::Newcomer(newcomer), disk, .. } = &mut self.hosts[slot] else {
            return Ok(());
        };
        match input {
            Input::Addresses(addresses) => newcomer.on_addresses(addresses),
            Input::Response(token, response) => newcomer.on_response(token, response),
            Input::Request(id, request) => {
                let response = newcomer.on_request(&crate::rpc::received_request(*request));
                self.respond(slot, id, response);
                return Ok(());
            }
            Input::Tick | Input::Due(_) | Input::Message(..) => {}
        }
        let changes = disk.changes();
        let actions = newcomer.turn(self.now / MS)?;
        if disk.changes() != changes {
            self.tell(format_args!("h{slot} updates its ticket."));
            self.trigger(slot);
        }
        if actions.iter().any(|action| matches!(action, Action::Request(_))) {
            self.hosts[slot].asked =
                self.hosts[slot].list.iter().map(|urls| self.host_at(&urls[0])).collect();
        }
        for action in actions {
            match action {
                Action::LookUp => self.look_up(slot),
                Action::Request(request) => self.send_request(slot, request),
                Action::Waiting(reason) => self.tell(format_args!("h{slot} waits: {reason}.")),
                Action::Begin(beginning) => {
                    self.note_beginning(slot, &beginning.bootstrap);
                    self.hosts[slot].end_program();
                    self.trigger_before_writing(slot, 40);
                    self.start_member(slot, beginning)?;
                }
            }
        }
        Ok(())
    }

    /// Runs `act` on the member's process, if there is one, and carries out its effects.
    pub(super) fn with_process<R>(
        &mut self,
        slot: usize,
        act: impl FnOnce(&mut Process, &mut Cx<'_>) -> R,
    ) -> Option<R> {
        let Program::Member(process) = &mut self.hosts[slot].program else { return None };
        let mut cx =
            Cx { now: self.now, draw: &mut self.draw, plant: &mut Plant::default(), effects: Vec::new() };
        let result = act(process, &mut cx);
        let effects = cx.effects;
        self.effects(slot, effects);
        Some(result)
    }

    pub(super) fn peer_event(&mut self, slot: usize, event: PeerEvent) {
        self.with_process(slot, |process, cx| process.on_peer_event(event, cx));
    }

    fn due(&mut self, slot: usize, due: Due) {
        if matches!(&self.hosts[slot].program, Program::Member(process) if process.is_obsolete(&due)) {
            return;
        }
        self.trace.step(self.now, &[10, slot as u64], || format!("h{slot} {}", due.name()));
        let is_turn = matches!(due, Due::Turn(_));
        if is_turn {
            self.plant_removal(slot);
        }
        match self.with_process(slot, |process, cx| process.due(due, cx)) {
            // An effect of the same turn has already hit the disk fault and stopped the process.
            Some(Err(_)) if self.hosts[slot].is_down() => {}
            Some(Err(error)) => self.failed(slot, &error),
            _ if is_turn => self.observe(slot),
            _ => {}
        }
    }

    fn effects(&mut self, slot: usize, effects: Vec<Effect>) {
        let incarnation = self.hosts[slot].incarnation;
        for effect in effects {
            if self.hosts[slot].incarnation != incarnation {
                return;
            }
            match effect {
                Effect::After(delay, due) => self.input_at(self.now + delay, slot, Input::Due(due)),
                Effect::Send(message) => self.send(slot, message),
                Effect::SendSnapshot(job) => self.send_snapshot(slot, job),
                Effect::Transmit(call, frame) => self.on_frame(call, frame),
                Effect::PeerRequest(request) => self.send_request(slot, request),
                Effect::Respond(id, response) => self.respond(slot, id, response),
                Effect::HashMismatch => self.check(Err(format!("h{slot} reports a hash mismatch"))),
                Effect::Notice(notice) => self.notice(slot, &notice),
                Effect::Auto(event) => self.auto_event(slot, event),
                Effect::Exit(exit) => self.exited(slot, exit),
            }
        }
    }

    fn auto_event(&mut self, slot: usize, event: auto::Event) {
        match event {
            auto::Event::LookUp => self.look_up(slot),
            auto::Event::Introduce(members) => self.hosts[slot]
                .transport
                .introduce(members.iter().map(|member| (member.id, &member.peer_urls))),
            auto::Event::Redirect { id, urls } => self.hosts[slot].transport.redirect(id, &urls),
            auto::Event::Record { cluster_id, lineage } => {
                if let Err(error) = self.hosts[slot].data_dir().write_lineage(cluster_id, lineage) {
                    self.failed(slot, &error);
                }
            }
            auto::Event::Step(step) => {
                self.tell(format_args!(
                    "h{slot} has {}: {} ({:x}).",
                    step.kind.texts().1,
                    step.name,
                    step.member_id
                ));
                self.count(Count::Step(step.kind));
                self.trigger(slot);
            }
            auto::Event::Verdict { token, verdict } => self.on_verdict(token, self.plant_verdict(verdict)),
        }
    }

    fn notice(&mut self, slot: usize, notice: &Notice) {
        self.trace.step(self.now, &[23, slot as u64], || format!("h{slot} {notice:?}"));
        match notice {
            Notice::RaftStatusChanged { now, .. } if now.role == Role::Leader => {
                self.tell(format_args!("h{slot} becomes the leader of term {}.", now.term));
                self.count(Count::Election);
                self.note_leader(slot);
                self.trigger(slot);
            }
            Notice::SnapshotInstalled { index } => {
                self.tell(format_args!("h{slot} installs the leader's snapshot at index {index}."));
                self.count(Count::Snapshot);
                self.update_peers(slot);
            }
            Notice::MembersChanged(_) => self.update_peers(slot),
            _ => {}
        }
    }

    pub(super) fn exited(&mut self, slot: usize, exit: Exit) {
        // An exit waits for the disk, so the host returns only when that works again.
        self.cure(slot);
        self.hosts[slot].end_program();
        // The cluster may remove a member before it learns that the member has restarted without `auto`.
        self.hosts[slot].lacks_auto = false;
        if let Exit::Rejoin(reason) = exit {
            self.tell(format_args!("h{slot} sets its data aside: {reason}."));
            self.check(self.check_rejoin(slot));
            self.check(self.check_surrender(slot, reason));
            self.count(if reason == Rejoin::FoundingFailed {
                Count::AbandonedFounding
            } else {
                Count::SetAside
            });
            self.trigger_before_writing(slot, 16);
            if let Err(error) = auto::set_aside(&self.hosts[slot].data_dir(), reason) {
                return self.failed(slot, &error);
            }
        }
        self.after(MS, 50 * MS, Event::Start(slot));
    }
}
