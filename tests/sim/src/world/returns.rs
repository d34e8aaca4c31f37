//! Members that are away for any length of time, and return while clients write.
//!
//! Each must catch up without a pause in the writes, and end with the others' state. It may get a snapshot only for a
//! reason, and a second one only after a new fault. Some clusters were restored first, so that their keys are in no entry.

use super::{Event, World};
use crate::{
    boot,
    hardship::Hardship,
    report::Count,
    rpc::Request,
    schedule::{MS, Micros, SECOND},
    simulation::Simulation,
    stages::{DiskPace, Pace},
};
use disk::{Disk, OpenMode, sim::Crash};
use member::Member;
use proto::{etcdserverpb as pb, raftpb::ConfChangeType};
use units::{Index, MemberId};

const ROUNDS: u64 = 2;
/// Every tenth transfer breaks, and the pauses after those add up.
const RETURN_WITHIN: Micros = 90 * SECOND;
/// With two of five members away, an election needs eight messages. On the worst links, one attempt in 17 gets them through.
const ELECTION_WITHIN: Micros = 600 * SECOND;
/// The segments that a member has for itself: two by its limit, and those since its last marker and its last purge.
const OWN_SEGMENTS_MAX: u64 = 8;

struct Round {
    hardships: Vec<Hardship>,
    /// The returning member's machine.
    slot: usize,
}

impl Round {
    fn has(&self, hardship: Hardship) -> bool {
        self.hardships.contains(&hardship)
    }
}

impl World {
    pub(super) fn run_returns(&mut self) {
        self.found_with_ledger();
        // No member has that bug, so no entry needs to be searched for it.
        self.ledger().is_bug_mended = true;

        self.load_for(2 * SECOND, false);
        // Restored members compare their hashes by requests, which the worst links would delay for minutes.
        if self.env.draw.percent(30) && self.plan.common.link_quality.lost_permille <= 100 {
            self.restore_all();
            self.env.count(Count::Recovery);
        }

        for _ in 0..ROUNDS {
            self.load_for(SECOND, false);
            if let Err(violation) = self.play_round() {
                return self.env.fail(violation);
            }
        }
    }

    fn play_round(&mut self) -> Result<(), String> {
        let round = self.draw_round()?;
        let first_term = self.highest_term();
        self.env.tell(format_args!("m{} will return with {:?}.", round.slot, round.hardships));
        round.hardships.iter().for_each(|hardship| self.env.count(Count::Hardship(*hardship)));

        self.send_away(&round)?;
        let term = self.highest_term();
        if let Some(host) = self.hosts.get_mut(round.slot) {
            (host.snapshots, host.relapses, host.has_caught_up) = (0, 0, false);
        }
        self.bring_back(&round)?;
        let may_need_snapshot = self.may_need_snapshot(&round);
        self.await_return(&round)?;

        // A short disk is the one reason to drop the log after a snapshot before its receiver has caught up.
        let new_faults = self.highest_term() - term + u64::from(round.has(Hardship::ShortDisk));
        // A Go follower that has caught up gets no WAL, so each run of lost messages is a new reason for a snapshot.
        let is_lossy = self.plan.common.link_quality.lost_permille > 0;
        let new_faults = new_faults + if is_lossy { self.hosts[round.slot].relapses } else { 0 };

        let allowed = u64::from(may_need_snapshot || self.highest_term() > first_term) + new_faults;
        let snapshots = self.hosts[round.slot].snapshots;
        if snapshots > allowed {
            return Err(format!("m{} has got {snapshots} snapshots with {:?}", round.slot, round.hardships));
        }
        self.env.report.add(Count::ReturnWithoutSnapshot, (snapshots == 0).into());

        self.hosts[round.slot].answers_like_go = false;
        self.env.machines.iter().for_each(|machine| machine.disk.set_capacity(None));
        self.run_for(SECOND);
        self.await_agreement(&Default::default());
        self.compare_states();
        Ok(())
    }

    fn draw_round(&mut self) -> Result<Round, String> {
        let leader = self.await_leader()?;
        let mut hardships = Vec::new();
        for hardship in Hardship::ALL {
            if self.env.draw.percent(22) {
                hardships.push(hardship);
            }
        }
        let drawn = hardships.clone();
        hardships.retain(|hardship| match hardship {
            Hardship::Added => {
                !drawn.contains(&Hardship::Deposed) && self.hosts.len() == self.plan.initial_members
            }
            // Go etcd takes any number of entries during an installation, and this member does not.
            Hardship::GoFollower => !drawn.contains(&Hardship::SlowInstall),
            // The others need a majority without the leader and without the absent member.
            Hardship::OverwrittenEntries => self.plan.initial_members == 5,
            _ => true,
        });

        let slot = match hardships.first() {
            Some(Hardship::Deposed) => leader,
            Some(Hardship::Added) => self.hosts.len(),
            _ => (leader + 1) % self.plan.initial_members,
        };
        Ok(Round { hardships, slot })
    }

    fn send_away(&mut self, round: &Round) -> Result<(), String> {
        if round.has(Hardship::Deposed) {
            self.depose(round.slot)?;
        }
        let is_cut = !round.has(Hardship::Added) && self.env.draw.percent(30);
        if is_cut {
            self.env.cut_links(round.slot, true, true);
        } else if !round.has(Hardship::Added) {
            let crash = *self.env.draw.pick(&[Crash::Killed, Crash::DropUnsynced]);
            self.stop(round.slot, crash, None);
        }

        let leader = self.await_leader()?;
        if round.has(Hardship::OverwrittenEntries) {
            self.depose(leader)?;
            self.env.heal_links();
            if is_cut {
                self.env.cut_links(round.slot, true, true);
            }
            self.load_for(SECOND, false);
            self.hand_over_to(leader)?;
        }
        if round.has(Hardship::ShortDisk) {
            self.shorten_disk(leader);
        }

        let absence_max = *self.env.draw.pick(&[200 * MS, 3 * SECOND, 8 * SECOND, 25 * SECOND]);
        let absence = self.env.draw.below(absence_max);
        self.load_for(absence, round.has(Hardship::LongLog));
        if absence > 3 * SECOND {
            self.check_wal_size(leader, round.has(Hardship::ShortDisk))?;
        }
        if round.has(Hardship::DamagedSegment) {
            self.damage_old_segment(leader).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn bring_back(&mut self, round: &Round) -> Result<(), String> {
        if round.has(Hardship::Added) {
            let context = r#"{"id":77,"peerURLs":["http://new:2380"],"isLearner":true}"#;
            self.ledger().add_member();
            self.load_until("the addition", RETURN_WITHIN, |world| {
                if world.hosts.len() > round.slot {
                    return true;
                }
                let Some(leader) = world.leader() else { return false };
                _ = world.propose_change(
                    leader,
                    ConfChangeType::ConfChangeAddLearnerNode,
                    MemberId(77),
                    context.into(),
                );
                world.run_for(20 * MS);
                world.hosts.len() > round.slot
            })?;
        }

        self.hosts[round.slot].answers_like_go = round.has(Hardship::GoFollower);
        self.env.heal_links();
        self.start(round.slot);
        Ok(())
    }

    fn may_need_snapshot(&self, round: &Round) -> bool {
        use Hardship::{Added, DamagedSegment, GoFollower, LongLog, ShortDisk};
        let has_last_write = |member: &Member| {
            let node = member.consensus().node();
            node.entry(node.status().commit).is_some_and(|entry| !entry.data().is_empty())
        };
        !self.plan.common.limits.sends_from_wal
            || [Added, DamagedSegment, GoFollower, LongLog, ShortDisk]
                .into_iter()
                .any(|hardship| round.has(hardship))
            || !self.env.member(round.slot).is_some_and(has_last_write)
    }

    fn await_return(&mut self, round: &Round) -> Result<(), String> {
        let mut slow = 500 * MS;
        if round.has(Hardship::SlowInstall) {
            self.set_pace(round.slot, DiskPace { log: Pace::Fast, database: Pace::Hung });
            slow = *self.env.draw.pick(&[3 * SECOND, 10 * SECOND, 40 * SECOND]);
        }

        let first_part = self.env.draw.below(slow);
        self.load_for(first_part, false);
        if round.has(Hardship::NewLeader) {
            let leader = self.await_leader()?;
            let successor = (0..3).find(|slot| ![leader, round.slot].contains(slot)).expect("three voters");
            self.hand_over_to(successor)?;
        }
        self.load_for(slow - first_part, false);
        self.set_pace(round.slot, DiskPace::default());

        // The writes go on, so the member can only reach what the leader had at the previous look.
        let mut goal = Index::MAX;
        self.load_until("the return", RETURN_WITHIN, |world| {
            let applied = |slot| world.env.member(slot).map(Member::applied_index);
            let has_returned = world.serves(round.slot) && applied(round.slot) >= Some(goal);
            goal = world.leader().and_then(applied).unwrap_or(Index::MAX);
            has_returned
        })
    }

    fn await_leader(&mut self) -> Result<usize, String> {
        self.load_until("an election", ELECTION_WITHIN, |world| world.leader().is_some())?;
        self.leader().ok_or("there is no leader".into())
    }

    /// Cuts a leader off, and lets it append entries that nobody else gets.
    fn depose(&mut self, leader: usize) -> Result<(), String> {
        self.env.cut_links(leader, true, true);
        self.load_until("a new leader", ELECTION_WITHIN, |world| {
            world.leader().is_some_and(|slot| slot != leader)
        })
    }

    fn hand_over_to(&mut self, slot: usize) -> Result<(), String> {
        let leader = self.await_leader()?;
        let id = self.hosts[slot].member_id;
        self.with_process(leader, |process, _| process.server.member_mut().transfer_leader(id));
        Ok(())
    }

    /// Leaves an eighth of the disk free, which is too little for an absent member, and enough for the receiver of a snapshot.
    /// A neighbour's file makes that enough for the database's growth.
    fn shorten_disk(&mut self, slot: usize) {
        let disk = &self.env.machines[slot].disk;
        disk.open("neighbour".as_ref(), OpenMode::Create)
            .and_then(|file| file.allocate(256 << 20))
            .expect("room");

        disk.set_capacity(Some(u64::MAX));
        let used =
            disk.space(&boot::layout().wal_dir).map_or(0, |space| space.total_bytes - space.free_bytes);
        disk.set_capacity(Some(used / 7 * 8));
    }

    fn check_wal_size(&self, slot: usize, is_short: bool) -> Result<(), String> {
        let layout = boot::layout();
        let segments =
            wal::segment_names(&self.env.machines[slot].disk, &layout.wal_dir).map_or(0, |names| names.len());
        let database = match self.env.member(slot) {
            Some(member) if !is_short => member.state().read_tx().size(),
            _ => 0,
        };
        match segments as u64 <= OWN_SEGMENTS_MAX + database / layout.segment_bytes {
            true => Ok(()),
            false => Err(format!("m{slot} keeps {segments} segments for an absent member")),
        }
    }

    /// Damages a segment that the member's own start does not read, if there is one.
    fn damage_old_segment(&mut self, slot: usize) -> wal::Result<()> {
        let disk = self.env.machines[slot].disk.clone();
        let dir = boot::layout().wal_dir;
        let marker = wal::Wal::newest_snapshot(&disk, &dir)?.unwrap_or_default().raft_index();
        let mut segments = wal::segment_sizes(&disk, &dir)?;
        segments.retain(|segment| segment.index < marker);
        segments.truncate(segments.len().saturating_sub(2));
        let Some(segment) = self.env.draw.try_pick(&segments) else { return Ok(()) };

        let path = dir.join(&segment.name);
        let offset = self.env.draw.below(segment.bytes / 512) * 512;
        let file = disk.open(&path, OpenMode::ReadWrite)?;
        Ok(match self.env.draw.below(3) {
            0 => disk.make_unreadable(&path, offset),
            1 => file.write_at(&[0; 512], offset),
            _ => file.write_at(&[3], offset + self.env.draw.below(512)),
        }?)
    }

    fn load_until(
        &mut self,
        what: &str,
        within: Micros,
        mut is_done: impl FnMut(&mut World) -> bool,
    ) -> Result<(), String> {
        let end = self.env.now + within;
        while !is_done(self) {
            if self.env.now > end || self.env.is_over() {
                return Err(format!("{what} takes too long"));
            }
            self.load_for(200 * MS, false);
        }
        Ok(())
    }

    /// Writes about 20 kB a second. A deletion of a missing key adds to the log, and not to the database.
    fn load_for(&mut self, duration: Micros, deletes: bool) {
        let end = self.env.now + duration;
        while self.env.now < end && !self.env.is_over() {
            if let Some(slot) = self.leader().filter(|slot| self.serves(*slot)) {
                let bytes = vec![b'x'; self.env.draw.between(1, 1600) as usize].into();
                self.write_numbered(slot, |key| match deletes {
                    true => Request::DeleteRange(pb::DeleteRangeRequest { key: bytes, ..Default::default() }),
                    false => Request::Put(pb::PutRequest { key, value: bytes, ..Default::default() }),
                });
            }

            let pause = self.env.draw.between(MS, 80 * MS);
            self.env.at(self.env.now + pause, Event::Nothing);
            self.run_for(pause);
        }
    }
}
