//! Injects faults at random times, and right after the steps of a founding or a repair.

use super::{AutoWorld, Count, ELECTION, Event, Fault, hosts::Presence, quorum};
use crate::{
    network::Slow,
    schedule::{MS, SECOND},
};
use backend::{Bucket, meta};
use member::Member;

/// The index up to which a member's database file has applied the log.
fn durable_index(member: &Member) -> u64 {
    let row = member.state().read_tx().get(Bucket::Meta.name(), meta::CONSISTENT_INDEX).ok().flatten();
    row.and_then(|row| row[..].try_into().ok()).map_or(0, u64::from_be_bytes)
}

impl AutoWorld {
    pub(super) fn leader(&self) -> Option<usize> {
        let term = |slot: usize| {
            let consensus = self.hosts[slot].member()?.consensus();
            let is_current = Some(self.hosts[slot].identity.cluster) == self.current;
            (is_current && consensus.is_leader()).then(|| (consensus.status().term, slot))
        };
        self.present().filter_map(term).max().map(|(_, slot)| slot)
    }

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

    fn any_host(&mut self) -> usize {
        let present: Vec<usize> = self.present().collect();
        *self.draw.pick(&present)
    }

    pub(super) fn next_fault(&mut self) {
        self.after(self.plan.pause_between_faults / 4, self.plan.pause_between_faults, Event::NextFault);
        let (fault, slot) = (*self.draw.pick(&self.plan.faults), self.any_host());
        self.inject(fault, slot);
    }

    /// Sometimes follows a step of the host on `slot` with a fault of that host, the learner or any other.
    pub(super) fn trigger(&mut self, slot: usize) {
        // A founding has many steps and starts over after a fault. At the full rate, few would ever end.
        let divisor = if self.current.is_none() { 2 } else { 1 };
        if self.draw.percent(self.plan.trigger_percent / divisor) {
            let victims = [slot, self.learner().unwrap_or(slot), self.any_host()];
            let fault = Event::Fault(*self.draw.pick(&self.plan.faults), *self.draw.pick(&victims));
            let latest = *self.draw.pick(&[10, 5 * MS, 600 * MS]);
            self.after(0, latest, fault);
        }
    }

    /// Like [`AutoWorld::trigger`], but may also cut the power within the next `calls` disk operations.
    pub(super) fn trigger_before_writing(&mut self, slot: usize, calls: u64) {
        self.trigger(slot);
        if !self.closing && self.draw.percent(self.plan.trigger_percent) {
            self.halt_disk(slot, calls);
        }
    }

    fn halt_disk(&mut self, slot: usize, calls: u64) {
        self.hosts[slot].has_disk_fault = true;
        self.hosts[slot].disk.halt_after(self.draw.below(calls));
    }

    fn is_possible(&self, fault: Fault, slot: usize) -> bool {
        let host = &self.hosts[slot];
        match fault {
            _ if self.closing || host.presence != Presence::Present => false,
            _ if self.current.is_none() && self.now >= self.plan.founding_faults_until => false,
            Fault::Crash | Fault::Pause => !host.is_down(),
            Fault::LostHost | Fault::AbsentHost => self.is_replaceable(slot),
            Fault::NewAddress => host.member().is_some() && self.is_replaceable(slot),
            Fault::WithoutAuto => host.member().is_some_and(Member::is_published),
            Fault::StopRequests | Fault::MoveLeader => self.members().next().is_some(),
            Fault::HungLog | Fault::HungDatabase | Fault::CrashLoop => {
                host.member().is_some_and(Member::is_published) && !self.ailments.contains_key(&slot)
            }
            Fault::LostMajority => self.may_lose_majority(),
            Fault::Conversion => host.member().is_some_and(Member::is_published) && self.may_convert(),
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
        let remaining = |id: u64| {
            let host = &self.hosts[self.host_of(id).filter(|slot| *slot != lost)?];
            let is_in_contact = id == leader || self.now < cluster.last_contact(leader, id) + ELECTION / 2;
            let is_failing = self.has_hung(id, 0, self.now.saturating_sub(3 * ELECTION))
                || self.may_be_looping(leader, id, 0);
            let is_registered = cluster.members()?.get(id)?.peer_urls[0] == host.url;
            host.member().filter(|_| {
                is_in_contact && !is_failing && is_registered && !cluster.proposed_removals.contains(&id)
            })
        };
        // While the cluster shrinks, the leader may remove one more voter that runs.
        let needed = |voters: usize| quorum(voters) + usize::from(self.is_shrinking());
        let has_quorum =
            |ids: Vec<u64>| ids.iter().filter_map(|id| remaining(*id)).count() >= needed(ids.len());
        let voters = self.members().filter(|member| !member.is_learner);
        voters.filter_map(|voter| remaining(voter.id)).map(durable_index).min().is_some_and(|oldest| {
            cluster.memberships_from(oldest).all(|members| {
                has_quorum(members.voters().map(|voter| voter.id).collect())
                    && (members.len() > cluster.largest_size()
                        || has_quorum(members.iter().map(|member| member.id).collect()))
            })
        })
    }

    pub(super) fn inject(&mut self, fault: Fault, slot: usize) {
        if !self.is_possible(fault, slot) {
            return;
        }
        self.count(Count::Fault(fault));
        self.trace.step(self.now, &[40, fault as u64, slot as u64], || format!("fault: {fault:?} h{slot}"));
        let longest = *self.draw.pick(&[SECOND, 4 * SECOND, 3 * self.plan.replace_after]);
        match fault {
            Fault::Crash => self.restart(slot, longest),
            Fault::CrashEverywhere => {
                self.present().collect::<Vec<_>>().into_iter().for_each(|slot| self.restart(slot, longest))
            }
            Fault::CrashWhileWriting => self.halt_disk(slot, 20),
            Fault::Pause => {
                let duration = self.draw.between(50 * MS, longest);
                self.tell(format_args!("h{slot} is paused for {} ms.", duration / MS));
                self.hosts[slot].paused_until = self.hosts[slot].paused_until.max(self.now + duration);
            }
            Fault::Partition | Fault::Isolation | Fault::BrokenLink | Fault::SlowLinks => {
                self.disturb_network(fault, slot);
                self.after(300 * MS, longest, Event::Heal);
            }
            Fault::WrongLists => self.distort_lists(),
            Fault::LostHost => _ = self.replace(slot, Presence::Destroyed),
            Fault::AbsentHost => {
                self.replace(slot, Presence::Absent);
                self.after(SECOND, 25 * SECOND, Event::Return(slot));
            }
            Fault::NewAddress => {
                self.founders_lost += usize::from(self.current.is_none());
                self.restart(slot, longest);
                self.change_address(slot);
            }
            Fault::WithoutAuto => {
                self.tell(format_args!("h{slot} will restart without auto."));
                self.hosts[slot].lacks_auto = true;
                self.restart(slot, SECOND);
            }
            Fault::StopRequests => {
                let ids: Vec<u64> = self.members().map(|member| member.id).collect();
                for _ in 0..self.draw.between(1, 3) {
                    let id = *self.draw.pick(&ids);
                    self.ask_at_random(id);
                }
                self.trigger(self.leader().unwrap_or(slot));
            }
            Fault::MoveLeader => {
                if let Some(leader) = self.leader().filter(|_| self.voters().contains(&slot)) {
                    let id = self.hosts[slot].identity.member;
                    self.with_process(leader, |process, _| process.server.member_mut().transfer_leader(id));
                }
            }
            Fault::HungLog | Fault::HungDatabase | Fault::CrashLoop => {
                let duration = self.draw.between(SECOND, 30 * SECOND);
                self.afflict(slot, fault, duration);
            }
            Fault::LostMajority => self.lose_majority(),
            Fault::Conversion => self.begin_conversion(slot),
            Fault::Restore => self.restore(),
            Fault::Resize => self.resize_at_random(),
        }
    }

    fn disturb_network(&mut self, fault: Fault, slot: usize) {
        let all = 0..self.hosts.len();
        let (near, mut far): (Vec<_>, Vec<_>) =
            all.partition(|other| *other == slot || fault == Fault::Partition && self.draw.percent(40));
        if fault == Fault::BrokenLink {
            let other = self.any_host();
            far.retain(|slot| *slot == other);
        }
        let is_one_way = matches!(fault, Fault::Isolation | Fault::SlowLinks) && self.draw.percent(50);
        let mut directions = vec![(&near, &far), (&far, &near)];
        if is_one_way {
            directions.remove(self.draw.below(2) as usize);
        }
        let delay = (fault == Fault::SlowLinks).then(|| self.draw.between(100 * MS, 2 * SECOND));
        for (senders, receivers) in directions {
            let effect = if delay.is_some() { "delayed" } else { "lost" };
            self.tell(format_args!("Messages from the hosts {senders:?} to {receivers:?} are {effect}."));
            for link in senders.iter().flat_map(|from| receivers.iter().map(|to| (*from, *to))) {
                match delay {
                    Some(delay) => self.network.slow_down(link, Slow::By(delay)),
                    None => self.network.cut(link),
                }
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.tell(format_args!("All links work again."));
        self.network.heal();
    }

    /// Takes a host out of service.
    pub(super) fn withdraw(&mut self, slot: usize, presence: Presence) {
        self.founders_lost += usize::from(self.current.is_none());
        self.stop(slot);
        self.tell(format_args!(
            "h{slot} is {}.",
            if presence == Presence::Absent { "taken away" } else { "destroyed" }
        ));
        self.hosts[slot].presence = presence;
    }

    /// Withdraws a host and returns its empty successor, which starts soon.
    pub(super) fn replace(&mut self, slot: usize, presence: Presence) -> usize {
        self.withdraw(slot, presence);
        let host = &self.hosts[slot];
        let [name, url] = [&host.name, &host.url].map(|text| self.draw.percent(50).then(|| text.clone()));
        let successor = self.add_host(name, url);
        self.after(MS, 3 * SECOND, Event::Start(successor));
        successor
    }

    fn change_address(&mut self, slot: usize) {
        self.hosts[slot].url = self.new_address();
        self.tell(format_args!("h{slot} moves to {}.", self.hosts[slot].url));
    }

    /// Starts an absent host. It gets a new address or name if its successor has the old one.
    pub(super) fn bring_back(&mut self, slot: usize) {
        if self.hosts[slot].presence != Presence::Absent {
            return;
        }
        self.tell(format_args!("h{slot} returns."));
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
