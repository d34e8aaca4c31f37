//! The two promises of the quota. Each run checks both, one after the other.
//!
//! First, followers are paused, cut off or stopped, while the others write and compact more than their common quota. Such a follower
//! then applies faster than it compacts, so its file can pass the quota. As long as each leader's file stays below 90 % of it, no member
//! may raise the alarm or refuse a put for lack of space. That also holds for a leader whose file has been that large since it followed,
//! unless the bytes that it has in use are that many too.
//!
//! Then the quota must stop a [`runaway`] writer.

mod runaway;

use super::{Event, World};
use crate::{
    report::Count,
    rpc::Request,
    schedule::{MS, Micros, SECOND},
    simulation::Simulation,
    stages::{DiskPace, Pace},
};
use disk::sim::Crash;
use proto::etcdserverpb::{self as pb, AlarmType};
use state::space::{NEARLY_FULL_PERCENT, reaches};

const ROUNDS: u64 = 2;
/// A value has up to this fraction of the quota.
const VALUE_FRACTION: u64 = 30;
/// The writes between two compactions.
const WRITES_PER_COMPACTION: u64 = 8;

enum End {
    /// The first promise no longer applies.
    LeaderIsFull,
    Violation(String),
}

impl World {
    pub(super) fn run_under_quota(&mut self) {
        self.found_with_ledger();
        // No member has that bug, so no entry needs to be searched for it.
        self.ledger().is_bug_mended = true;

        match self.play_absences() {
            Ok(()) => self.compare_states(),
            Err(End::LeaderIsFull) => self.env.count(Count::FullLeader),
            Err(End::Violation(text)) => return self.env.fail(text),
        }

        if let Err(violation) = self.play_runaway(self.quota()) {
            self.env.fail(violation);
        }
    }

    fn quota(&self) -> u64 {
        self.plan.features.quota_bytes.expect("a plan with a quota")
    }

    fn play_absences(&mut self) -> Result<(), End> {
        let keys = self.env.draw.between(1, 20);
        for _ in 0..ROUNDS {
            let slot = (self.leader().unwrap_or(0) + 1) % self.hosts.len();
            let absence = self.env.draw.between(SECOND, 6 * SECOND);
            self.env.tell(format_args!("m{slot} falls behind for {} ms.", absence / MS));
            match self.env.draw.below(6) {
                0 | 1 => self.env.machines[slot].paused_until = self.env.now + absence,
                2 | 3 => self.env.cut_links(slot, true, true),
                4 => self.set_pace(slot, DiskPace { log: Pace::Fast, database: Pace::Hung }),
                _ => self.stop(slot, Crash::Killed, Some(absence)),
            }
            self.overwrite_for(absence, keys, Some(slot))?;

            self.env.heal_links();
            self.set_pace(slot, DiskPace::default());
            // The next absence may begin in the middle of catching up.
            let presence = *self.env.draw.pick(&[100 * MS, 500 * MS, 2 * SECOND]);
            self.overwrite_for(presence, keys, None)?;

            if self.env.draw.percent(25) {
                self.move_leader_to(slot);
                self.overwrite_for(SECOND, keys, None)?;
            }
        }
        self.overwrite_for(4 * SECOND, keys, None)?;

        self.until(30 * SECOND, |world| {
            let applied = |slot| world.env.member(slot).map(|member| member.applied_index());
            match (0..world.hosts.len()).find(|slot| applied(*slot) != applied(0)) {
                Some(slot) => Err(format!("m{slot} and m0 have applied different entries")),
                None => Ok(()),
            }
        })
        .map_err(End::Violation)
    }

    fn overwrite_for(&mut self, duration: Micros, keys: u64, absent: Option<usize>) -> Result<(), End> {
        let quota = self.quota();
        let end = self.env.now + duration;
        while self.env.now < end && !self.env.is_over() {
            let slot = self.env.draw.below(self.hosts.len() as u64) as usize;
            if Some(slot) != absent && self.serves(slot) {
                self.overwrite(slot, keys, quota / VALUE_FRACTION);
                if self.calls_made.is_multiple_of(WRITES_PER_COMPACTION) {
                    self.compact();
                }
            }

            let pause = self.env.draw.between(MS, 50 * MS);
            self.pass(pause);
            self.check_quota(quota)?;
        }
        Ok(())
    }

    fn overwrite(&mut self, slot: usize, keys: u64, value_bytes_max: u64) {
        let key = self.env.draw.below(keys).to_string().into();
        let value = vec![b'x'; self.env.draw.below(value_bytes_max) as usize].into();
        self.write_numbered(slot, |_| Request::Put(pb::PutRequest { key, value, ..Default::default() }));
    }

    pub(super) fn compact(&mut self) {
        if let Some(leader) = self.leader()
            && let Some(member) = self.env.member(leader)
        {
            let revision = member.state().revision();
            self.write_numbered(leader, |_| {
                Request::Compact(pb::CompactionRequest { revision, physical: false })
            });
        }
    }

    pub(super) fn move_leader_to(&mut self, slot: usize) {
        if let Some(leader) = self.leader() {
            let id = self.hosts[slot].member_id;
            self.with_process(leader, |process, _| process.server.member_mut().transfer_leader(id));
        }
    }

    pub(super) fn pass(&mut self, duration: Micros) {
        self.env.at(self.env.now + duration, Event::Nothing);
        self.run_for(duration);
    }

    fn has_alarm(&self) -> bool {
        let mut members = (0..self.hosts.len()).filter_map(|slot| self.env.member(slot));
        members.any(|member| member.state().alarms().any(AlarmType::Nospace))
    }

    /// Call this after each turn, because a leader's compaction may end within milliseconds of its alarm.
    pub(super) fn observe_size(&mut self, slot: usize) {
        let (Some(member), quota @ Some(_)) = (self.env.member(slot), self.plan.features.quota_bytes) else {
            return;
        };
        let used = member.state().read_tx().size_in_use() + member.state().buffer().uncommitted_bytes();
        let size = member.state().read_tx().size().max(used);

        let host = &mut self.hosts[slot];
        if !reaches(size, NEARLY_FULL_PERCENT, quota) {
            host.has_inherited_size = false;
        } else if !member.consensus().is_leader() {
            host.has_inherited_size = true;
        } else if !host.has_inherited_size || reaches(used, NEARLY_FULL_PERCENT, quota) {
            host.has_led_full = true;
        }
    }

    fn check_quota(&mut self, quota: u64) -> Result<(), End> {
        if self.hosts.iter().any(|host| host.has_led_full) {
            return Err(End::LeaderIsFull);
        }

        let members = (0..self.hosts.len()).filter_map(|slot| self.env.member(slot));
        let followers = members.filter(|member| !member.consensus().is_leader());
        let over_quota = followers.filter(|member| member.state().read_tx().size() >= quota).count();
        self.env.report.add(Count::FollowerOverQuota, over_quota as u64);

        if self.has_alarm() {
            return Err(End::Violation("a NOSPACE alarm is raised, although the leader has room".into()));
        }
        match self.ledger().has_lacked_space {
            true => Err(End::Violation("a put is refused, although the leader has room".into())),
            false => Ok(()),
        }
    }
}
