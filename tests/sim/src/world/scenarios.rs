//! Rare cases as scripts, because the seed that meets such a case by chance changes with almost every commit.
//!
//! A script fails unless its case occurs. The seed still decides all timing, and all checks of a random run apply.

mod consensus;
mod last_write;
mod lost_files;
mod outvoted;
mod repairs;
mod revoked;
mod torn_commit;

pub(super) use consensus::LateMessages;

use super::World;
use crate::{
    lie,
    listed::listed,
    network::Slow,
    report::Count,
    scene::Actor,
    schedule::{MS, Micros, SECOND},
    simulation::Simulation,
    stages::{DiskPace, Pace},
};
use disk::sim::Crash;
use member::Member;
use proto::raftpb::MessageType;
use units::Index;

/// The time that a script waits for its next cue.
const CUE_WITHIN: Micros = 60 * SECOND;

listed! {
    pub enum WorldScenario {
        /// A torn write keeps two membership changes in a member's log, but loses the commit index that follows them.
        TornCommit,
        /// The leader's database is too slow for the writes, but no single commit is late enough to count as hung. The
        /// leader must hand over.
        SlowLeaderDatabase,
        /// A member with a hung database is asked for a backup while it installs a snapshot. The backup must have all
        /// revisions that the member has served.
        BackupDuringInstall,
        /// A member wins an election without a database, and still leads when it gets one. It must then expire leases.
        LeaderWithoutDatabase,
        /// The leader has a wrong value when a follower's database is damaged. The follower may copy it, but the third
        /// member must keep its keys.
        WrongLeaderOfThree,
        /// As above, with five voters. The follower must copy a right member.
        WrongLeaderOfFive,
        /// An outvoted member has the only complete log, and its follower needs a snapshot. It must send none, and step down.
        OutvotedLeader,
        /// An outvoted member returns, and needs a snapshot. It must keep its data, and answer only the operator.
        OutvotedFollower,
        /// A member refills its log when the leader restarts and the third member is gone. The two must elect a leader.
        RefillBesideOneVoter,
        /// A running member's files are deleted, or replaced with an older copy. It must exit, and then not vote from what is left
        /// of its log. It must not mark a restored directory in their place as damaged.
        LostFiles,
        /// A second machine starts from a copy of a running member's disk. It must exit without a raft message.
        Clone,
        /// The leader's messages arrive later and later, without a silence. It must hand over.
        LateLeader,
        /// A candidate forgets its campaign in a power cut, and its voter loses its log and is repaired. The vote arrives
        /// during a second campaign for the same term, and must not count.
        ForgottenVote,
        /// A Go follower repeats a read under the same name. Late responses for the first must not let a deposed leader of five
        /// voters answer a newer read.
        RepeatedRead,
        /// The leader dies when a successor has applied its promotion, and the other voter has a longer log but does not know that
        /// the promotion is committed. The two must elect a leader.
        UnknownPromotion,
        /// A rejection arrives after the acknowledgement of the same entry. The leader must not go back (raft-rs#557).
        LateRejection,
        /// A follower misses a large entry, and the probe with it. It must still get that entry.
        LostProbe,
        /// A leader applies entries that its hung log lacks. It is deposed (raft-rs#561), stops applying early (#543), is told to
        /// campaign with that backlog (#530), and loses power.
        DeposedWithBacklog,
        /// A member loses power soon after the last write. `--force-new-cluster` must keep that write.
        ForcedAfterLastWrite,
        /// A watcher loses its access through `auth enable`, a permission, a role and its user. It must get no later event until it
        /// has access again, and then miss none.
        RevokedWatcher,
    }
}

impl World {
    pub(super) fn play(&mut self, scenario: WorldScenario) {
        self.operator.acts_at_random = false;
        match self.play_script(scenario) {
            Ok(()) => self.env.count(Count::Scenario),
            Err(missing) => self.env.fail(format!("{scenario:?}: {missing}")),
        }
        self.operator.acts_at_random = true;
    }

    fn play_script(&mut self, scenario: WorldScenario) -> Result<(), String> {
        self.cue("the first writes", |world| world.hosts.iter().all(|host| host.noted > 5))?;
        let leader = self.leader().ok_or("the first leader has not stayed")?;
        let followers = [1, 2].map(|step| (leader + step) % 3);
        match scenario {
            WorldScenario::WrongLeaderOfThree | WorldScenario::WrongLeaderOfFive => {
                self.repair_under_wrong_leader(leader, followers[0])
            }
            WorldScenario::OutvotedLeader => self.outvoted_leader(leader, followers),
            WorldScenario::OutvotedFollower => self.outvoted_follower(leader, followers[0]),
            WorldScenario::RefillBesideOneVoter => self.refill_beside_one_voter(leader, followers),
            WorldScenario::LostFiles => self.lose_files(),
            WorldScenario::Clone => self.clone_member(leader),
            WorldScenario::LateLeader => self.late_leader(leader),
            WorldScenario::ForgottenVote => self.forgotten_vote(leader),
            WorldScenario::RepeatedRead => self.repeated_read(leader),
            WorldScenario::UnknownPromotion => self.unknown_promotion(leader, followers),
            WorldScenario::LateRejection => self.late_rejection(leader, followers[0]),
            WorldScenario::LostProbe => self.lost_probe(leader, followers[0]),
            WorldScenario::DeposedWithBacklog => self.deposed_with_backlog(leader),
            WorldScenario::ForcedAfterLastWrite => self.force_after_last_write(),
            WorldScenario::RevokedWatcher => self.revoke_watcher(),
            WorldScenario::TornCommit => self.tear_commit(),
            WorldScenario::SlowLeaderDatabase => self.slow_leader_database(leader),
            WorldScenario::BackupDuringInstall => self.backup_during_install(leader, followers[0]),
            WorldScenario::LeaderWithoutDatabase => self.leader_without_database(leader, followers),
        }
    }

    /// Runs until `has_come` is true. Fails if that takes too long, or if a violation has ended the run.
    fn cue(&mut self, name: &str, has_come: impl Fn(&World) -> bool) -> Result<(), String> {
        let check = |world: &World| match has_come(world) {
            true => Ok(()),
            false => Err(format!("the script still waits for {name}")),
        };
        self.until(CUE_WITHIN, |world| check(world))?;
        check(self)
    }

    /// True if the member on `slot` runs, and meets the condition.
    fn member_is(&self, slot: usize, condition: impl Fn(&Member) -> bool) -> bool {
        self.env.member(slot).is_some_and(condition)
    }

    fn last_index(&self, slot: usize) -> Index {
        self.env.member(slot).map_or(Index::ZERO, |member| member.consensus().node().last_index())
    }

    fn slow_leader_database(&mut self, leader: usize) -> Result<(), String> {
        // A commit has two syncs. It counts as slow after one second, and as hung after three.
        self.set_pace(leader, DiskPace { log: Pace::Fast, database: Pace::Slow(1200 * MS) });
        self.cue("the hand-over", |world| world.leader().is_some_and(|slot| slot != leader))
    }

    fn late_leader(&mut self, leader: usize) -> Result<(), String> {
        for delay in (200..=2000).step_by(200) {
            self.env.delay_links(leader, true, Slow::By(delay * MS));
            self.run_for(200 * MS);
        }
        self.cue("the hand-over", |world| world.leader().is_some_and(|slot| slot != leader))?;
        let handovers = self.env.process(leader).map_or(0, |process| process.server.upkeep().handovers());
        self.env.heal_links();
        if handovers > 0 { Ok(()) } else { Err("the leader has met a silence".into()) }
    }

    fn backup_during_install(&mut self, leader: usize, slot: usize) -> Result<(), String> {
        // The member goes on applying entries, but seals no batch while two are in flight. A hung log would not do: the leader
        // sends a snapshot only after an answer that waits for the log.
        self.set_pace(slot, DiskPace { log: Pace::Fast, database: Pace::Hung });
        self.run_for(3 * SECOND);
        let revision = self.hosts[slot].noted;
        self.cue("a revision in an unsealed batch", |world| world.hosts[slot].noted > revision)?;
        self.env.cut_links(slot, true, true);
        let behind = self.last_index(slot);
        self.cue("the leader to trim its log", |world| {
            world.member_is(leader, |member| {
                member.applied_index() > behind && member.consensus().node().entry(behind + 1).is_none()
            })
        })?;
        self.env.heal_links();
        let installs = |world: &World| world.member_is(slot, |member| member.installing_index().is_some());
        self.cue("the snapshot", installs)?;
        self.with_scene(Actor::Operator, |world, scene| world.operator.back_up(slot, scene));
        self.run_for(500 * MS);
        if !installs(self) || self.operator.verified_backups > 0 {
            return Err("the backup has not met the installation".into());
        }
        self.set_pace(slot, DiskPace::default());
        self.cue("the backup", |world| world.operator.verified_backups > 0)
    }

    fn leader_without_database(&mut self, old: usize, [damaged, behind]: [usize; 2]) -> Result<(), String> {
        // Without the old leader, only the damaged member can win, because it alone has the whole log.
        self.env.cut_links(behind, true, true);
        self.run_for(500 * MS);
        let end = self.last_index(behind);
        self.cue("a lease, and an entry that one member misses", |world| {
            world.member_is(damaged, |member| {
                member.consensus().node().persisted_index() > end && !member.state().leases().is_empty()
            })
        })?;
        self.stop(old, Crash::Killed, None);
        self.stop(damaged, Crash::Killed, None);
        lie::overwrite_meta_pages(&self.env.machines[damaged].disk).map_err(|error| error.to_string())?;
        self.hosts[damaged].was_damaged = true;
        self.lost_messages = vec![MessageType::MsgSnap, MessageType::MsgTimeoutNow];
        self.env.heal_links();
        self.start(damaged);
        self.cue("a leader without a database, whose first entry is applied", |world| {
            let Some(leader) = world.env.member(damaged) else { return false };
            let last = leader.consensus().node().last_index();
            leader.consensus().is_leader()
                && leader.lacks_database()
                && world.member_is(behind, |member| member.applied_index() == last)
        })?;
        let term = self.highest_term();
        // A transfer that is in flight has an earlier state.
        self.run_for(SECOND);
        self.lost_messages = vec![MessageType::MsgTimeoutNow];
        self.cue("the database", |world| world.member_is(damaged, |member| !member.lacks_database()))?;
        // The keepers take no new lease meanwhile, and let some of theirs expire.
        self.env.closing = true;
        self.cue("the end of all leases", |world| {
            world.member_is(damaged, |member| member.state().leases().is_empty())
        })?;
        self.lost_messages.clear();
        if self.highest_term() == term { Ok(()) } else { Err("the leader has changed".into()) }
    }
}
