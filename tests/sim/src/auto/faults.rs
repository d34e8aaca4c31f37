//! Decides which faults the checks allow, injects those of `auto` alone, and lets the steps of a founding or a repair
//! trigger faults.

use super::{AutoWorld, ELECTION, Event, Fault, hosts::Presence};
use crate::{
    schedule::{MS, SECOND},
    simulation::{Simulation, fault::effects},
};
use backend::{Bucket, meta};
use member::Member;
use units::{Index, MemberId};

/// The index up to which a member's database file has applied the log.
fn durable_index(member: &Member) -> Index {
    let row = member.state().read_tx().get(Bucket::Meta.name(), meta::CONSISTENT_INDEX).ok().flatten();
    row.and_then(|row| row[..].try_into().ok()).map(u64::from_be_bytes).map_or(Index::ZERO, Index)
}

impl AutoWorld {
    pub(super) fn learner(&self) -> Option<usize> {
        self.host_of(self.members().find(|member| member.is_learner)?.id)
    }

    /// The present hosts of the voters.
    pub(super) fn voters(&self) -> Vec<usize> {
        self.members()
            .filter(|member| !member.is_learner)
            .filter_map(|voter| self.host_of(voter.id))
            .collect()
    }

    /// Sometimes follows a step of the host on `slot` with a fault of that host, the learner or any other.
    pub(super) fn trigger(&mut self, slot: usize) {
        // A founding has many steps and starts over after a fault. At the full rate, few would ever end.
        let divisor = if self.current.is_none() { 2 } else { 1 };
        if self.env.draw.percent(self.plan.trigger_percent / divisor) {
            let victims = [slot, self.learner().unwrap_or(slot), self.any_machine()];
            let fault =
                Event::Fault(*self.env.draw.pick(&self.plan.common.faults), *self.env.draw.pick(&victims));
            let latest = *self.env.draw.pick(&[10, 5 * MS, 600 * MS]);
            self.env.after(0, latest, fault);
        }
    }

    /// Like [`AutoWorld::trigger`], but may also cut the power within the next `calls` disk operations.
    pub(super) fn trigger_before_writing(&mut self, slot: usize, calls: u64) {
        self.trigger(slot);
        if !self.env.closing && self.env.draw.percent(self.plan.trigger_percent) {
            self.env.halt_disk(slot, calls);
        }
    }

    pub(super) fn is_possible(&self, fault: Fault, slot: usize) -> bool {
        match fault {
            _ if self.env.closing || self.hosts[slot].presence != Presence::Present => false,
            _ if self.current.is_none() && self.env.now >= self.plan.founding_faults_until => false,
            Fault::Kill | Fault::PowerLoss | Fault::Pause => self.is_up(slot),
            Fault::LostHost | Fault::AbsentHost => self.is_replaceable(slot),
            Fault::NewAddress => self.env.member(slot).is_some() && self.is_replaceable(slot),
            Fault::WithoutAuto => self.is_published(slot),
            Fault::StopRequests | Fault::MoveLeader => self.members().next().is_some(),
            Fault::HungLog | Fault::HungDatabase | Fault::SlowDisk | Fault::CrashLoop => {
                self.is_published(slot) && !self.ailments.contains_key(&slot)
            }
            Fault::LostMajority => self.may_lose_majority(),
            Fault::Conversion => self.is_published(slot) && self.may_convert(),
            Fault::Restore => self.may_restore(),
            Fault::Resize => self.may_resize(),
            _ => true,
        }
    }

    /// True if the cluster can do without this host, and will give its place to another.
    pub(super) fn is_replaceable(&self, slot: usize) -> bool {
        !self.hosts[slot].lacks_auto && self.is_known_as_auto(slot) && self.survives_loss(slot)
    }

    /// True if a majority remains without this host, in every membership that a remaining voter may still use or is about
    /// to get. Only sound voters in contact with the leader count, because it may remove the others at any moment. Before the
    /// first election, any host may be lost.
    pub(super) fn survives_loss(&self, lost: usize) -> bool {
        let Some(cluster) = self.cluster() else { return true };
        let Some(leader) = self.leader().map(|slot| self.hosts[slot].identity.member) else { return false };
        let remaining = |id: MemberId| {
            let slot = self.host_of(id).filter(|slot| *slot != lost)?;
            let is_in_contact =
                id == leader || self.env.now < cluster.last_contact(leader, id) + ELECTION / 2;
            let is_failing = self.has_hung(id, 0, self.env.now.saturating_sub(3 * ELECTION))
                || self.may_be_looping(leader, id, 0);
            let is_registered = cluster.members()?.get(id)?.peer_urls[0] == self.hosts[slot].url;
            let remains =
                is_in_contact && !is_failing && is_registered && !cluster.proposed_removals.contains(&id);
            if remains { self.env.member(slot) } else { None }
        };
        // While the cluster shrinks, the leader may remove one more voter that runs.
        let needed = |voters: usize| super::quorum(voters) + usize::from(self.is_shrinking());
        let has_quorum =
            |ids: Vec<MemberId>| ids.iter().filter_map(|id| remaining(*id)).count() >= needed(ids.len());
        let voters = self.members().filter(|member| !member.is_learner);
        voters.filter_map(|voter| remaining(voter.id)).map(durable_index).min().is_some_and(|oldest| {
            cluster.memberships_from(oldest).all(|members| {
                has_quorum(members.voters().map(|voter| voter.id).collect())
                    && (members.len() > cluster.largest_size()
                        || has_quorum(members.iter().map(|member| member.id).collect()))
            })
        })
    }

    pub(super) fn strike(&mut self, fault: Fault, slot: usize) {
        let longest = *self.env.draw.pick(&[SECOND, 4 * SECOND, 3 * self.plan.replace_after]);
        match fault {
            Fault::WrongLists => self.distort_lists(),
            Fault::LostHost => _ = self.replace(slot, Presence::Destroyed),
            Fault::AbsentHost => {
                self.replace(slot, Presence::Absent);
                self.env.after(SECOND, 25 * SECOND, Event::Return(slot));
            }
            Fault::NewAddress => {
                self.founders_lost += usize::from(self.current.is_none());
                self.restart(slot, longest);
                self.change_address(slot);
            }
            Fault::WithoutAuto => {
                self.env.tell(format_args!("m{slot} will restart without auto."));
                self.hosts[slot].lacks_auto = true;
                self.restart(slot, SECOND);
            }
            Fault::StopRequests => {
                let ids: Vec<MemberId> = self.members().map(|member| member.id).collect();
                for _ in 0..self.env.draw.between(1, 3) {
                    let id = *self.env.draw.pick(&ids);
                    self.ask_at_random(id);
                }
                self.trigger(self.leader().unwrap_or(slot));
            }
            Fault::MoveLeader => {
                if let Some(leader) = self.leader()
                    && self.voters().contains(&slot)
                {
                    let id = self.hosts[slot].identity.member;
                    self.with_process(leader, |process, _| process.server.member_mut().transfer_leader(id));
                }
            }
            Fault::HungLog | Fault::HungDatabase | Fault::SlowDisk | Fault::CrashLoop => {
                let duration = self.env.draw.between(SECOND, 30 * SECOND);
                self.afflict(slot, fault, duration);
            }
            Fault::LostMajority => self.lose_majority(),
            Fault::Conversion => self.begin_conversion(slot),
            Fault::Restore => self.restore(),
            Fault::Resize => self.resize_at_random(),
            _ => effects::strike(self, fault, slot, Some(longest)),
        }
    }

    /// Takes a host out of service.
    pub(super) fn withdraw(&mut self, slot: usize, presence: Presence) {
        self.founders_lost += usize::from(self.current.is_none());
        self.crash(slot);
        self.env.tell(format_args!(
            "m{slot} is {}.",
            if presence == Presence::Absent { "taken away" } else { "destroyed" }
        ));
        self.hosts[slot].presence = presence;
    }

    /// Withdraws a host and returns its empty successor, which starts soon.
    pub(super) fn replace(&mut self, slot: usize, presence: Presence) -> usize {
        self.withdraw(slot, presence);
        let host = &self.hosts[slot];
        let [name, url] = [&host.name, &host.url].map(|text| self.env.draw.percent(50).then(|| text.clone()));
        let successor = self.add_host(name, url);
        self.env.start_after(MS, 3 * SECOND, successor);
        successor
    }

    fn change_address(&mut self, slot: usize) {
        self.hosts[slot].url = self.new_address();
        self.env.tell(format_args!("m{slot} moves to {}.", self.hosts[slot].url));
    }

    /// Starts an absent host. It gets a new address or name if its successor has the old one.
    pub(super) fn bring_back(&mut self, slot: usize) {
        if self.hosts[slot].presence != Presence::Absent {
            return;
        }
        self.env.tell(format_args!("m{slot} returns."));
        if self.host_at(&self.hosts[slot].url).is_some() {
            self.change_address(slot);
        }
        if self.present().any(|other| self.hosts[other].name == self.hosts[slot].name) {
            self.hosts[slot].name += &format!("-{slot}");
        }
        self.hosts[slot].presence = Presence::Present;
        self.start(slot);
    }
}
