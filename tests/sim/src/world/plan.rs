//! The parameters that a seed determines before the run: cluster size, workload and faults.

use super::WorldScenario;
use crate::{
    boot::{Features, Tokens},
    lie::Lie,
    liveness::{Liveness, Trouble},
    network::LinkQuality,
    plan::{Common, Limits},
    plant::Bug,
    schedule::{MS, Micros, SECOND},
    simulation::fault::Fault,
    watcher,
};
use seeded::Rng;
use upkeep::Intervals;

#[derive(Clone, Debug)]
pub struct Plan {
    pub common: Common,
    pub initial_members: usize,
    pub clients: u64,
    /// The number of keys that one client puts at the start, so that ranges are long.
    pub filled: u64,
    /// The minimum size of the value of each `filled` key, in bytes.
    pub filled_bytes: usize,
    pub corruption_checks: Intervals,
    pub watchers: u64,
    /// The number of lease clients.
    pub keepers: u64,
    /// Maximum time between two actions of a watcher, such as progress requests.
    pub watch_pause: Micros,
    /// The ways in which disks lie. Empty in most plans.
    pub lies: Vec<Lie>,
    /// If true, disks lie even if that leaves no intact majority.
    pub damages_majority: bool,
    pub reconfigures: bool,
    /// The script with which the run starts.
    pub scenario: Option<WorldScenario>,
    pub compacts: bool,
    pub features: Features,
    /// Set if faults stay after the passing ones.
    pub liveness: Option<Liveness>,
}

impl Plan {
    /// Generates a random plan.
    pub fn draw(draw: &mut Rng) -> Plan {
        let initial_members = [3, 3, 3, 3, 5, 1][draw.below(6) as usize];
        // Some plans use few fault kinds, because many at once mask effects that take time to develop.
        let share = [40, 40, 15, 8][draw.below(4) as usize];
        let faults = Fault::draw(share, |weights| weights.world, draw);
        let snapshot_entries = draw.between(10, 120);
        let clients = draw.between(2, 5);
        let filled = if draw.percent(1) { 1100 } else { 0 };
        let corruption_checks = Intervals {
            periodic_ms: draw.percent(40).then(|| draw.between(500, 4000)),
            compaction_ms: draw.percent(50).then(|| draw.between(300, 3000)),
        };
        let watchers = draw.between(1, 3);
        let keepers = draw.below(4);
        let duration = if draw.percent(15) { draw.between(15, 40) } else { draw.between(5, 14) } * SECOND;
        let pause_between_faults = draw.between(200, 2500) * MS;
        let voters_die = draw.percent(15);
        let reconfigures = draw.percent(35);
        let compacts = draw.percent(50);
        let link_quality = LinkQuality::draw(draw);
        let limits = Limits {
            drift_ppm_max: [0, 1000, 20_000][draw.below(3) as usize],
            snapshot_entries,
            catchup_entries: draw.between(1, snapshot_entries),
            sends_from_wal: snapshot_entries.is_multiple_of(2),
            trim_entries: draw.between(20, 200),
            log_bytes_max: draw.between(1000, 30_000),
        };
        let mut plan = Plan {
            common: Common { duration, faults, pause_between_faults, voters_die, link_quality, limits },
            initial_members,
            clients,
            filled,
            filled_bytes: 0,
            corruption_checks,
            watchers,
            keepers,
            watch_pause: watcher::PAUSE_MAX,
            reconfigures,
            compacts,
            features: Features {
                some_avoid_leading: snapshot_entries.is_multiple_of(7),
                ..Features::default()
            },
            scenario: None,
            lies: Vec::new(),
            damages_majority: false,
            liveness: None,
        };
        if draw.percent(2) {
            plan.use_large_values();
        }
        if draw.percent(2) {
            plan.add_scenario(WorldScenario::TornCommit);
        }
        plan
    }

    /// Makes the disks of this many voters lie.
    pub fn add_lies(&mut self, voters: usize, draw: &mut Rng) {
        let share = [100, 40, 20][draw.below(3) as usize];
        self.lies.clear();
        for lie in Lie::ALL {
            if draw.percent(share) {
                self.lies.push(lie);
            }
        }
        self.lies.push(Lie::ALL[draw.below(Lie::ALL.len() as u64) as usize]);
        self.initial_members = voters;
        self.scenario = None;
        self.common.duration = self.common.duration.max(12 * SECOND);
        self.damages_majority = draw.percent(15);
        // Removing one of three voters would leave no intact majority beside a damaged one.
        self.reconfigures &= voters > 3;
        // etcd's own checks would stop all writes, and leave a wrong member to the operator.
        if self.lies.iter().any(|lie| matches!(lie, Lie::WrongValue | Lie::FlippedBitAfterGo)) {
            self.corruption_checks = Intervals::default();
        }
    }

    /// Turns the plan into a liveness run: a few seconds of passing faults, and then the faults that stay.
    pub fn add_liveness(&mut self, draw: &mut Rng) {
        self.initial_members = if draw.percent(70) { 3 } else { 5 };
        let liveness = Liveness::draw(self.initial_members, draw);
        self.reconfigures = false;
        self.scenario = None;
        self.filled = 0;
        self.clients = 2;
        self.watchers = 1;
        self.keepers = self.keepers.min(2);
        self.common.duration = draw.between(2, 6) * SECOND;
        // These faults take longer than that.
        let long = [Fault::LateAndMute, Fault::LongIsolation, Fault::Shutdown];
        self.common.faults.retain(|fault| !long.contains(fault));
        if liveness.features.quota_bytes.is_some() || matches!(liveness.trouble, Trouble::SlowDisks(_)) {
            // The log in memory must hold the writes that all clients make during a few syncs.
            self.common.limits.log_bytes_max = self.common.limits.log_bytes_max.max(16 << 10);
        }
        self.features = liveness.features;
        self.liveness = Some(liveness);
    }

    /// Prepares a run whose history forks. In half of them, the leader can always send its whole log.
    pub fn add_forks(&mut self, is_random: bool, draw: &mut Rng) {
        self.initial_members = if is_random && draw.percent(25) { 5 } else { 3 };
        self.corruption_checks = Intervals::default();
        self.common.voters_die = false;
        let passing =
            [Fault::Kill, Fault::PowerLoss, Fault::Partition, Fault::IsolateLeader, Fault::BrokenLink];
        self.common.faults.retain(|fault| passing.contains(fault));
        self.common.pause_between_faults = 8 * SECOND;
        if !is_random {
            self.common.link_quality = LinkQuality::RELIABLE;
        }
        if draw.percent(50) {
            self.keep_log_in_memory();
            self.common.limits.snapshot_entries = 100_000;
        }
    }

    /// Prepares a run of `world::mistakes::emptied`. A member that is far behind gets a snapshot.
    pub fn add_lost_disks(&mut self, draw: &mut Rng) {
        let limits = self.common.limits;
        self.add_forks(false, draw);
        self.initial_members = if draw.percent(30) { 1 } else { 3 };
        self.common.limits = Limits { sends_from_wal: false, catchup_entries: draw.between(5, 30), ..limits };
    }

    /// Prepares a run whose only faults are those of `world::returns`, and those of its links.
    pub fn add_returns(&mut self, draw: &mut Rng) {
        self.initial_members = if draw.percent(35) { 5 } else { 3 };
        self.corruption_checks = Intervals::default();
        self.features.some_avoid_leading = false;
        self.common.voters_die = false;

        let limits = &mut self.common.limits;
        limits.sends_from_wal = draw.percent(70);
        limits.catchup_entries = draw.between(10, 60);
        limits.log_bytes_max = draw.between(15_000, 40_000);

        // With so low a limit on catching up, a few lost messages would be a new reason for a snapshot.
        if !limits.sends_from_wal {
            self.common.link_quality = LinkQuality::RELIABLE;
        }
    }

    /// Prepares a run of `world::quota`. Most followers get their missed entries from the leader's memory.
    pub fn add_tight_quota(&mut self, draw: &mut Rng) {
        self.initial_members = 3;
        self.corruption_checks = Intervals::default();
        self.features = Features { quota_bytes: Some(draw.between(1, 2) << 19), ..Features::default() };
        self.features.space.disarm_after_ms = Some(1000);
        self.common.voters_die = false;
        self.common.link_quality = LinkQuality::RELIABLE;

        self.common.limits.log_bytes_max = 1 << 20;
        if draw.percent(80) {
            self.keep_log_in_memory();
        }
    }

    /// Prepares a run of `world::limits`. A member that is far behind often gets a snapshot.
    pub fn add_limits(&mut self, draw: &mut Rng) {
        use Fault::*;
        self.initial_members = *draw.pick(&[1, 3, 3, 3, 3, 5]);
        self.corruption_checks = Intervals::default();
        self.common.voters_die = false;
        self.common.duration = draw.between(3, 12) * SECOND;
        self.common.limits.log_bytes_max = draw.between(20_000, 200_000);
        self.common.faults =
            vec![Kill, PowerLoss, Partition, BrokenLink, OneWay, IsolateLeader, SlowLinks, Pause];
    }

    /// The number of voters below which the operator removes none.
    pub fn voters_min(&self) -> usize {
        if self.lies.is_empty() { 2 } else { 4 }
    }

    /// Makes the values so large that the response to a range over all keys is sent in three chunks.
    fn use_large_values(&mut self) {
        self.filled = 7;
        self.filled_bytes = 90 << 10;
        self.common.limits.log_bytes_max = 1 << 20;
    }

    /// Lets the run start with a script. A script needs no other faults, and most need three members.
    pub fn add_scenario(&mut self, scenario: WorldScenario) {
        self.scenario = Some(scenario);
        self.features.some_avoid_leading = false;
        self.initial_members = 3;
        self.filled = 0;
        self.reconfigures = false;
        self.common.duration = 15 * SECOND;
        self.common.faults = Vec::new();
        self.common.link_quality = LinkQuality::RELIABLE;
        self.common.voters_die = false;
        match scenario {
            WorldScenario::TornCommit => self.keep_log_in_memory(),
            WorldScenario::ForgottenVote
            | WorldScenario::RepeatedRead
            | WorldScenario::UnknownPromotion
            | WorldScenario::LateRejection
            | WorldScenario::LostProbe
            | WorldScenario::ForcedAfterLastWrite
            | WorldScenario::DeposedWithBacklog => {
                self.keep_log_in_memory();
                // The final checks follow the script at once.
                self.common.duration = 0;
                self.initial_members = if scenario == WorldScenario::RepeatedRead { 5 } else { 3 };
            }
            WorldScenario::LeaderWithoutDatabase => {
                self.keep_log_in_memory();
                // A leader without a database can bring a follower up to date only from its log.
                self.common.limits.snapshot_entries = 100_000;
                self.keepers = 3;
            }
            WorldScenario::WrongLeaderOfThree => {
                self.corruption_checks = Intervals::default();
                self.compacts = false;
            }
            WorldScenario::WrongLeaderOfFive => {
                self.corruption_checks = Intervals::default();
                self.compacts = false;
                self.initial_members = 5;
            }
            WorldScenario::OutvotedLeader | WorldScenario::OutvotedFollower => {
                self.corruption_checks = Intervals::default();
                self.compacts = false;

                // A restart needs no snapshot, but a longer absence does.
                self.common.limits.catchup_entries = 100;
                self.common.limits.log_bytes_max = 30_000;
                self.common.limits.sends_from_wal = false;
            }
            WorldScenario::RefillBesideOneVoter
            | WorldScenario::LostFiles
            | WorldScenario::LateLeader
            | WorldScenario::Clone => {}
            WorldScenario::RevokedWatcher => {
                self.features.tokens = Some(Tokens::Simple);
                self.watchers = 1;
            }
            WorldScenario::SlowLeaderDatabase => self.features.batch_changes_max = Some(4),
            WorldScenario::BackupDuringInstall => {
                // A plan that was drawn for another script keeps its whole log, and few clients would not fill that in time.
                self.common.limits.catchup_entries = self.common.limits.catchup_entries.min(120);
                self.common.limits.log_bytes_max = 30_000;
                self.common.limits.sends_from_wal = false;
            }
        }
    }

    fn keep_log_in_memory(&mut self) {
        self.common.limits.catchup_entries = 100_000;
        self.common.limits.log_bytes_max = 100 << 20;
    }

    /// Adjusts the plan so that it is likely to expose `bug`. A random plan can expose the bug too, but rarely does.
    pub fn provoke(&mut self, bug: Bug) {
        self.scenario = None;
        match bug {
            Bug::ReusedReadContext => {
                self.initial_members = 3;
                self.clients = 5;
                self.common.faults = vec![Fault::LateAndMute];
                self.common.pause_between_faults = 20 * SECOND;
                self.common.duration = 13 * SECOND;
            }
            Bug::LostVote => {
                self.initial_members = 3;
                self.common.faults = vec![Fault::BrokenLink, Fault::IsolateLeader];
                self.common.voters_die = true;
                self.common.pause_between_faults = 1000 * MS;
            }
            Bug::InvitedRetry | Bug::IgnoredTermTag => {
                self.initial_members = 3;
                self.clients = 5;
                self.common.limits.drift_ppm_max = 20_000;
                self.common.faults = vec![Fault::Pause, Fault::SlowLinks];
            }
            Bug::ForgottenCommit => self.add_scenario(WorldScenario::TornCommit),
            Bug::HashOfWrongRevision => self.corruption_checks.periodic_ms = Some(500),
            Bug::TruncatedResponse => self.use_large_values(),
            Bug::UncutStream => {
                self.initial_members = 3;
                self.watchers = 8;
                self.common.faults = vec![Fault::LongIsolation];
            }
            Bug::IgnoredRemoval => {
                self.initial_members = 5;
                self.reconfigures = true;
            }
            Bug::HandoverByLogAlone => {
                // With much longer syncs, the successor rarely catches up before the hand-over times out.
                if let Some(Liveness { trouble: Trouble::SlowDisks(sync), .. }) = &mut self.liveness {
                    *sync = 1300 * MS;
                }
            }
            Bug::HastyProgress => self.watch_pause = 20 * MS,
            Bug::HoleTakenForEnd | Bug::DamagedMemberVotes | Bug::MarkClearedEarly => {
                self.initial_members = 3;
                self.reconfigures = false;
                self.common.duration = 20 * SECOND;
                self.lies = vec![Lie::ZeroedSector];
            }
            Bug::MarkAfterFailedRead => {
                self.initial_members = 3;
                self.reconfigures = false;
                self.lies = vec![Lie::PassingReadError];
            }
            Bug::UnverifiedSource => self.add_scenario(WorldScenario::WrongLeaderOfFive),
            Bug::RepeatedProposal => {
                self.initial_members = 3;
                self.common.link_quality.repeated_permille = 20;
            }
            _ => {}
        }
    }
}
