//! Starts and stops the program on a host, in the order that the `auto` crate demands of a driver.

use super::{AutoWorld, Count, ELECTION, peers::Transport};
use crate::{
    boot::{self, Boot},
    machine::{Machine, power_loss},
    process::Due,
    schedule::{MS, Micros, SECOND},
    simulation::Simulation,
    starting::StartError,
};
use auto::{Action, Addresses, Auto, Beginning, Newcomer, Rejoin, Urls};
use data_dir::DataDir;
use disk::sim::Crash;
use member::{Member, Notice, raft::Role};
use server::{Exit, PeerEvent};
use start::{Answers, InitialState, Question};
use units::{MemberId, Time};

/// The peer URL that `etcdutl snapshot restore` registers by default. Each host reaches itself there.
pub(super) const LOCALHOST: &str = "http://localhost:2380";

/// `--quorate-stop-wait` of all members.
pub(super) const STOP_WAIT: Micros = 60 * ELECTION;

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
    pub member: MemberId,
}

/// The facts that `auto` keeps about a machine. A machine that gets a new disk counts as a new host.
#[derive(Debug, Default)]
pub(super) struct Host {
    pub name: String,
    pub url: String,
    /// The URL of another host, which this one advertises beside its own.
    pub claimed_url: Option<String>,
    pub presence: Presence,
    /// True if the source leaves the host out although it is present.
    pub is_unlisted: bool,
    /// How often the host has asked the source.
    pub lookups: u64,
    /// The program that runs while the disk has no data.
    pub newcomer: Option<Newcomer>,
    pub transport: Transport,
    /// The member whose data is on the disk; zeroes if there is none.
    pub identity: Identity,
    pub lacks_auto: bool,
    /// The `--quorate-cluster-size` of the last start, or of the size file.
    pub size: usize,
    /// When the last program ended.
    pub stopped: Micros,
    /// The answer that the source gives this host until the given time.
    pub wrong_list: Option<(Micros, Addresses)>,
    /// The last list that the newcomer has received.
    pub list: Vec<Urls>,
    /// For each address in the list of the newcomer's last round, the host that had it then.
    pub asked: Vec<Option<usize>>,
}

impl AutoWorld {
    pub(super) fn new_address(&mut self) -> String {
        self.addresses_made += 1;
        // The random part varies the order of the addresses, which decides who founds and who is a spare.
        format!("http://10.0.{}.{}:2380", self.env.draw.below(10), self.addresses_made)
    }

    /// Adds an empty host that is not started yet. It gets a new name and address unless they are given.
    pub(super) fn add_host(&mut self, name: Option<String>, url: Option<String>) -> usize {
        let slot = self.hosts.len();
        let name = name.unwrap_or(format!("n{slot}"));
        let url = url.unwrap_or_else(|| self.new_address());
        self.env.tell(format_args!("m{slot} is created as {name} at {url}."));
        self.env.machines.push(Machine::new(self.env.bug));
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

    pub(super) fn host_of(&self, member_id: MemberId) -> Option<usize> {
        self.present().find(|slot| self.hosts[*slot].identity.member == member_id)
    }

    pub(super) fn auto(&self, slot: usize) -> Auto {
        let host = &self.hosts[slot];
        let mut peer_urls: Urls = host.claimed_url.iter().chain([&host.url]).cloned().collect();
        peer_urls.sort();

        Auto {
            name: self.hosts[slot].name.clone(),
            peer_urls,
            cluster_token: "sim".into(),
            verifies_peers: self.plan.verifies_peers,
            size: self.hosts[slot].size,
            replace_after_ms: Some(self.plan.replace_after / MS),
            election_ms: ELECTION / MS,
            release: boot::state_options().release,
            quota_bytes: None,
        }
    }

    pub(super) fn data_dir(&self, slot: usize) -> DataDir {
        DataDir { disk: self.env.machines[slot].seen_disk(), layout: boot::layout() }
    }

    /// True if a member runs on the host, and has published its attributes.
    pub(super) fn is_published(&self, slot: usize) -> bool {
        self.env.member(slot).is_some_and(Member::is_published)
    }

    /// Ends the program without a crash, so that the next one can follow in the same process.
    fn end_program(&mut self, slot: usize) {
        (self.hosts[slot].newcomer, self.hosts[slot].transport) = Default::default();
        self.env.machines[slot].end_program();
    }

    pub(super) fn try_start(&mut self, slot: usize) -> Result<(), StartError> {
        self.hosts[slot].size = self.plan.size;
        match self.start_member(slot, None) {
            Err(StartError::Waits(Question::Assembly)) => {}
            outcome => return outcome,
        }
        self.env.tell(format_args!("m{slot} starts as a newcomer."));
        let newcomer = Newcomer::open(self.data_dir(slot), self.auto(slot), self.env.draw.number())?;
        let host = &mut self.hosts[slot];
        host.newcomer = Some(newcomer);
        host.identity = Identity::default();
        self.env.due_at(self.env.now, slot, Due::Turn(self.env.now));
        Ok(())
    }

    pub(super) fn start_member(
        &mut self,
        slot: usize,
        beginning: Option<Beginning>,
    ) -> Result<(), StartError> {
        let boot = Boot {
            autopilot: auto::Config {
                auto: (!self.hosts[slot].lacks_auto).then(|| self.auto(slot)),
                stop_reservation_ms: self.plan.stop_reservation / MS,
                stop_wait_ms: STOP_WAIT / MS,
                ..Default::default()
            },
            answers: Answers { assembly: beginning.clone(), ..Answers::default() },
            ..Boot::new(self.hosts[slot].name.clone(), InitialState::Auto, self.plan.common.limits)
        };
        let effects = self.env.start_process(slot, &boot)?;
        let settings = self.env.member(slot).expect("a process has started").settings();
        let cluster = settings.cluster_id;
        let member = settings.member_id;
        self.env.tell(format_args!("m{slot} starts as member {member:x} of cluster {cluster:x}."));
        let host = &mut self.hosts[slot];
        host.identity = Identity { cluster, member };
        let remotes = beginning.iter().flat_map(|beginning| &beginning.remotes);
        host.transport.introduce(remotes.map(|remote| (remote.id, &remote.peer_urls)));
        self.update_peers(slot);
        self.effects(slot, effects);
        Ok(())
    }

    /// Kills the program or cuts the power, which also ends a fault of the disk.
    pub(super) fn crash(&mut self, slot: usize) {
        let has_power = self.env.machines[slot].disk_fault.is_none() && self.env.draw.percent(30);
        let crash = if has_power { Crash::Killed } else { power_loss(&mut self.env.draw) };
        self.stop(slot, crash, None);
    }

    pub(super) fn restart(&mut self, slot: usize, down_max: Micros) {
        self.crash(slot);
        self.env.start_after(MS, down_max, slot);
    }

    /// Passes an input to a newcomer, which makes a turn once per heartbeat interval and after each response.
    pub(super) fn run_newcomer(&mut self, slot: usize, due: Due) -> Result<(), StartError> {
        if let Due::Peer(PeerEvent::Addresses(Ok(list))) = &due {
            self.plant_list(slot, list.len());
            self.hosts[slot].list = list.clone();
        }
        let Some(newcomer) = &mut self.hosts[slot].newcomer else { return Ok(()) };
        match due {
            Due::Turn(at) => self.env.due_at(self.env.now + ELECTION / 10, slot, Due::Turn(at)),
            Due::Peer(PeerEvent::Addresses(addresses)) => newcomer.on_addresses(addresses),
            Due::Peer(PeerEvent::ClusterSize(size)) => newcomer.set_size(size),
            Due::Peer(PeerEvent::Response { token, result }) => newcomer.on_response(token, result),
            Due::Peer(PeerEvent::Request { id, request }) => {
                self.env.respond(slot, id, newcomer.on_request(&request));
                return Ok(());
            }
            _ => {}
        }
        let disk = &self.env.machines[slot].disk;
        let changes = disk.changes();
        let actions = newcomer.turn(Time(self.env.now / MS))?;
        if disk.changes() != changes {
            self.env.tell(format_args!("m{slot} updates its ticket."));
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
                Action::Waiting { reason, .. } => self.env.tell(format_args!("m{slot} waits: {reason}.")),
                Action::Begin(beginning) => {
                    self.note_beginning(slot, &beginning.bootstrap);
                    self.end_program(slot);
                    self.trigger_before_writing(slot, 40);
                    self.start_member(slot, Some(beginning))?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn auto_event(&mut self, slot: usize, event: auto::Event) {
        match event {
            auto::Event::LookUp => self.look_up(slot),
            auto::Event::Introduce(members) => self.hosts[slot]
                .transport
                .introduce(members.iter().map(|member| (member.id, &member.peer_urls))),
            auto::Event::Redirect { id, urls } => self.hosts[slot].transport.redirect(id, &urls),
            auto::Event::Record { cluster_id, lineage } => {
                if let Err(error) = lineage.write(&self.data_dir(slot), cluster_id) {
                    self.failed(slot, &error);
                }
            }
            auto::Event::Step(step) => {
                self.env.tell(format_args!(
                    "m{slot} has {}: {} ({:x}).",
                    step.kind.texts().1,
                    step.name,
                    step.member_id
                ));
                self.env.count(Count::Step(step.kind));
                self.trigger(slot);
            }
            auto::Event::Verdict { token, verdict } => self.on_verdict(token, self.plant_verdict(verdict)),
        }
    }

    pub(super) fn notice(&mut self, slot: usize, notice: &Notice) {
        self.env.note(slot, notice);
        match notice {
            Notice::RaftStatusChanged { now, .. } if now.role == Role::Leader => {
                self.note_leader(slot);
                self.trigger(slot);
            }
            Notice::SnapshotInstalled { .. } | Notice::MembersChanged(_) => self.update_peers(slot),
            _ => {}
        }
    }

    pub(super) fn exited(&mut self, slot: usize, exit: Exit) {
        // An exit waits for the disk, so the host returns only when that works again.
        self.cure(slot);
        if exit == Exit::ShutDown {
            self.env.count(Count::Shutdown);
            let down = self.env.draw.between(MS, 2 * SECOND);
            return self.stop(slot, Crash::Killed, Some(down));
        }
        self.end_program(slot);
        // The cluster may remove a member before it learns that the member has restarted without `auto`.
        self.hosts[slot].lacks_auto = false;
        if let Exit::Rejoin(reason) = exit {
            self.env.tell(format_args!("m{slot} sets its data aside: {reason}."));
            self.check(self.check_rejoin(slot));
            self.check(self.check_surrender(slot, reason));
            self.env.count(if reason == Rejoin::FoundingFailed {
                Count::AbandonedFounding
            } else {
                Count::SetAside
            });
            self.trigger_before_writing(slot, 16);
            if let Err(error) = auto::set_aside(&self.data_dir(slot), reason) {
                return self.failed(slot, &error);
            }
        }
        self.env.start_after(MS, 50 * MS, slot);
    }
}
