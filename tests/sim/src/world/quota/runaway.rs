//! A writer that adds keys as fast as it can, and never deletes one.
//!
//! Under any elections, compactions, defragmentations and restarts, the quota must stop it before a leader holds
//! [`HELD_PERCENT_MAX`] of its quota in keys and values, plus the writes in flight. A follower with a smaller quota than its
//! leader's must stop it too.

use super::{VALUE_FRACTION, World};
use crate::{
    report::{Count, Measure},
    rpc::Request,
    schedule::{MS, Micros, SECOND},
    simulation::Simulation,
    stages::{DiskPace, Pace},
};
use disk::sim::Crash;
use proto::etcdserverpb as pb;
use state::space::reaches;
use std::collections::BTreeMap;

const HELD_PERCENT_MAX: u64 = 125;
/// The writer goes on for this long after its first refusal, so that an alarm that ends too early shows.
const INSISTS_FOR: Micros = 3 * SECOND;
/// The writer no longer waits for a response after this time.
const WRITE_TIMEOUT: Micros = SECOND;
/// The longest time that the quota may take to stop the writer. Most of it is spent without a leader.
const STOPPED_WITHIN: Micros = 120 * SECOND;
/// The quota of a follower with a smaller one is its leader's, divided by this.
const SMALL_QUOTA_DIVISOR: u64 = 4;

struct Writer {
    value_bytes: u64,
    /// The number of writes for which it waits at once.
    window: usize,
    /// The writes without a response, by their numbers, and when each was sent.
    in_flight: BTreeMap<u64, Micros>,
    most_in_flight: u64,
}

impl World {
    pub(super) fn play_runaway(&mut self, quota: u64) -> Result<(), String> {
        self.make_room()?;
        let mut writer = Writer {
            value_bytes: quota / self.env.draw.between(40, 120),
            window: self.env.draw.between(1, 6) as usize,
            in_flight: BTreeMap::new(),
            most_in_flight: 0,
        };

        if self.env.draw.percent(15) {
            return self.outgrow_follower(&mut writer, quota);
        }

        self.add_history(quota);
        self.delete_all()?;
        self.compact();
        self.outgrow_leaders(&mut writer, quota)
    }

    /// Ends all faults, and empties the database. An alarm must then end by itself.
    fn make_room(&mut self) -> Result<(), String> {
        self.env.heal_links();
        (0..self.hosts.len()).for_each(|slot| self.set_pace(slot, DiskPace::default()));
        self.delete_all()?;

        self.until(60 * SECOND, |world| {
            world.compact();
            world.pass(200 * MS);
            if world.has_alarm() { Err("the alarm of an empty database stays".into()) } else { Ok(()) }
        })
    }

    fn delete_all(&mut self) -> Result<(), String> {
        self.until(30 * SECOND, |world| {
            let leader = world.leader().ok_or("there is no leader")?;
            let is_empty = |slot| world.env.member(slot).is_some_and(|m| m.state().mvcc().keys_live() == 0);
            if (0..world.hosts.len()).all(is_empty) {
                return Ok(());
            }

            let all = pb::DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: false };
            world.write_numbered(leader, |_| Request::DeleteRange(all));
            Err("keys are left".into())
        })
    }

    /// Overwrites one key until the leader's file has a random share of the quota.
    fn add_history(&mut self, quota: u64) {
        let percent = *self.env.draw.pick(&[0, 50, 90, 90, 93]);
        for _ in 0..4 * VALUE_FRACTION {
            let Some(leader) = self.leader() else { return };
            let size = self.env.member(leader).map_or(0, |member| member.state().read_tx().size());
            if reaches(size, percent, Some(quota)) {
                return;
            }
            self.overwrite(leader, 1, quota / VALUE_FRACTION);
            self.pass(50 * MS);
        }
    }

    fn outgrow_leaders(&mut self, writer: &mut Writer, quota: u64) -> Result<(), String> {
        let compaction_percent = *self.env.draw.pick(&[0, 0, 5, 50]);
        let calm_max = *self.env.draw.pick(&[100 * MS, 500 * MS, 2 * SECOND]);
        let mut disturb_at = self.env.now + self.env.draw.below(100 * MS);
        let mut end = self.env.now + STOPPED_WITHIN;
        self.ledger().has_lacked_space = false;

        while self.env.now < end && !self.env.is_over() {
            if self.env.now >= disturb_at {
                self.disturb();
                disturb_at = self.env.later(10 * MS, calm_max);
            }
            self.keep_writing(writer, compaction_percent);
            self.check_leaders(writer, quota)?;

            if self.ledger().has_lacked_space {
                end = end.min(self.env.now + INSISTS_FOR);
                self.pass(30 * MS);
            }
        }

        if !self.ledger().has_lacked_space {
            return Err("the writer is neither refused nor served".into());
        }
        self.env.count(Count::StoppedWriter);
        Ok(())
    }

    /// Restarts a follower with a smaller quota, and writes while compactions follow one another.
    fn outgrow_follower(&mut self, writer: &mut Writer, quota: u64) -> Result<(), String> {
        let slot = (self.leader().unwrap_or(0) + 1) % self.hosts.len();
        let small_quota = quota / SMALL_QUOTA_DIVISOR;
        self.env.tell(format_args!("m{slot} gets a quota of {small_quota} bytes."));
        self.hosts[slot].boot.features.quota_bytes = Some(small_quota);
        self.stop_if_up(slot, Crash::Killed, MS);
        self.pass(2 * SECOND);

        // A follower takes a few commits to confirm its size, and the leader must still have room then.
        writer.window = 1;
        writer.value_bytes = quota / 200;
        let end = self.env.now + STOPPED_WITHIN;
        while !self.has_alarm() && !self.env.is_over() {
            let held = self.held_bytes(slot, writer);
            if held > 3 * small_quota || self.env.now > end {
                return Err(format!(
                    "m{slot} holds {held} bytes under a quota of {small_quota}, without an alarm"
                ));
            }
            self.keep_writing(writer, 50);
            self.pass(20 * MS);
        }

        self.env.count(Count::StoppedByFollower);
        Ok(())
    }

    fn disturb(&mut self) {
        let any = self.any_machine();
        let leader = self.leader().unwrap_or(any);
        match self.env.draw.below(10) {
            0..=3 => self.move_leader_to(any),
            4 => {
                let slot = *self.env.draw.pick(&[leader, any]);
                let down = self.env.draw.between(MS, SECOND);
                self.stop_if_up(slot, Crash::Killed, down);
            }
            5 => self.env.machines[leader].paused_until = self.env.later(MS, 2 * SECOND),
            6 => self.compact(),
            7 => self.write_numbered(leader, |_| Request::Defragment(pb::DefragmentRequest {})),
            _ => {
                let slow = Pace::Slow(self.env.draw.between(20 * MS, 500 * MS));
                let pace =
                    DiskPace { log: Pace::Fast, database: *self.env.draw.pick(&[slow, slow, Pace::Fast]) };
                let slots = if self.env.draw.percent(50) { 0..self.hosts.len() } else { leader..leader + 1 };
                slots.for_each(|slot| self.set_pace(slot, pace));
            }
        }
    }

    /// Fills the writer's window, and lets a moment pass.
    fn keep_writing(&mut self, writer: &mut Writer, compaction_percent: u64) {
        let now = self.env.now;
        writer.in_flight.retain(|number, _| !self.ledger().has_answered(*number));
        let awaited = writer.in_flight.values().filter(|sent_at| now < **sent_at + WRITE_TIMEOUT).count();

        for _ in awaited..writer.window {
            let slot = self.any_machine();
            if self.serves(slot) && self.env.machines[slot].paused_until <= now {
                let value = vec![b'x'; writer.value_bytes as usize].into();
                self.write_numbered(slot, |key| {
                    Request::Put(pb::PutRequest { key, value, ..Default::default() })
                });
                writer.in_flight.insert(self.calls_made, now);

                if self.env.draw.percent(compaction_percent) {
                    self.compact();
                }
            }
        }
        writer.most_in_flight = writer.most_in_flight.max(writer.in_flight.len() as u64);

        let pause = self.env.draw.between(MS, 10 * MS);
        self.pass(pause);
    }

    fn check_leaders(&mut self, writer: &Writer, quota: u64) -> Result<(), String> {
        for slot in 0..self.hosts.len() {
            if !self.env.member(slot).is_some_and(|member| member.consensus().is_leader()) {
                continue;
            }

            let held = self.held_bytes(slot, writer);
            let percent = held.saturating_sub(writer.most_in_flight * writer.value_bytes) * 100 / quota;
            self.env.report.measure(Measure::HeldPercent, percent);
            if percent >= HELD_PERCENT_MAX {
                return Err(format!("the leader m{slot} holds {held} bytes under a quota of {quota}"));
            }
        }
        Ok(())
    }

    /// The bytes of the keys and values that a member has applied. No key is longer than the newest one.
    fn held_bytes(&self, slot: usize, writer: &Writer) -> u64 {
        let keys = self.env.member(slot).map_or(0, |member| member.state().mvcc().keys_live());
        keys as u64 * (self.calls_made.to_string().len() as u64 + writer.value_bytes)
    }
}
