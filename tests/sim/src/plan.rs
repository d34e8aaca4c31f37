//! The parameters that a seed determines before the run: cluster size, workload and faults.

use crate::{
    lie::Lie,
    liveness::{Liveness, Trouble},
    network::LinkQuality,
    plant::Bug,
    schedule::{MS, Micros, SECOND},
    watcher,
};
use member::corruption::Intervals;
use seeded::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// A process is killed, and its writes survive. Its host refuses connections.
    Kill,
    /// A machine loses power; unsynced writes are lost or torn.
    PowerLoss,
    /// All machines lose power at once.
    PowerLossEverywhere,
    /// Power is lost in the middle of a call that changes the disk.
    PowerLossWhileWriting,
    /// Two groups cannot reach each other.
    Partition,
    /// Two machines cannot reach each other, though others reach both.
    BrokenLink,
    /// One machine cannot send, or cannot receive.
    OneWay,
    IsolateLeader,
    /// Messages to or from one machine come seconds late.
    SlowLinks,
    /// Messages to the leader are delayed more and more, but still arrive often enough that it does not step down. Then
    /// the leader's outgoing links are cut.
    LateAndMute,
    /// A process is suspended.
    Pause,
    FullDisk,
    /// The leader's next log write blocks for up to five seconds, while the rest of its process keeps running.
    HangingDisk,
    /// The rates of message loss, duplication and reordering change.
    LinkQuality,
    /// A process gets SIGTERM.
    Shutdown,
    /// One machine is cut off long enough for its member to end all streams opened with `hasleader`. No other fault
    /// starts meanwhile.
    LongIsolation,
    /// Some members are refused a connection to the leader, although it runs.
    FalseRefusal,
}

impl FaultKind {
    pub const ALL: [FaultKind; 17] = [
        FaultKind::Kill,
        FaultKind::PowerLoss,
        FaultKind::PowerLossEverywhere,
        FaultKind::PowerLossWhileWriting,
        FaultKind::Partition,
        FaultKind::BrokenLink,
        FaultKind::OneWay,
        FaultKind::IsolateLeader,
        FaultKind::SlowLinks,
        FaultKind::LateAndMute,
        FaultKind::Pause,
        FaultKind::FullDisk,
        FaultKind::HangingDisk,
        FaultKind::LinkQuality,
        FaultKind::Shutdown,
        FaultKind::LongIsolation,
        FaultKind::FalseRefusal,
    ];
}

#[derive(Clone, Debug)]
pub struct Plan {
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
    /// The time until all faults end and the final checks begin.
    pub duration: Micros,
    pub faults: Vec<FaultKind>,
    /// The ways in which disks lie. Empty in most plans.
    pub lies: Vec<Lie>,
    /// If true, disks lie even if that leaves no intact majority.
    pub damages_majority: bool,
    pub pause_between_faults: Micros,
    /// If true, a member often loses power right after it has granted a vote.
    pub voters_die: bool,
    pub reconfigures: bool,
    /// If true, the run starts with the script in `world/torn_commit.rs`: a torn write keeps two membership changes in
    /// a member's log, but loses the commit index that follows them.
    pub tears_commit: bool,
    pub compacts: bool,
    pub link_quality: LinkQuality,
    /// Maximum clock drift in either direction, in parts per million.
    pub drift_ppm_max: u64,
    pub snapshot_entries: u64,
    pub catchup_entries: u64,
    pub trim_entries: u64,
    /// Limit on a member's in-memory log, in bytes. A typical entry here has about a hundred bytes.
    pub log_bytes_max: u64,
    /// Set if faults stay after `duration`.
    pub liveness: Option<Liveness>,
}

impl Plan {
    /// Generates a random plan.
    pub fn draw(draw: &mut Rng) -> Plan {
        let initial_members = [3, 3, 3, 3, 5, 1][draw.below(6) as usize];
        // Some plans use few fault kinds, because many at once mask effects that take time to develop.
        let share = [40, 40, 15, 8][draw.below(4) as usize];
        let faults = FaultKind::ALL.into_iter().filter(|_| draw.percent(share)).collect();
        let snapshot_entries = draw.between(10, 120);
        let mut plan = Plan {
            initial_members,
            clients: draw.between(2, 5),
            filled: if draw.percent(1) { 1100 } else { 0 },
            filled_bytes: 0,
            corruption_checks: Intervals {
                periodic_ms: draw.percent(40).then(|| draw.between(500, 4000)),
                compaction_ms: draw.percent(50).then(|| draw.between(300, 3000)),
            },
            watchers: draw.between(1, 3),
            keepers: draw.below(4),
            watch_pause: watcher::PAUSE_MAX,
            duration: if draw.percent(15) { draw.between(15, 40) } else { draw.between(5, 14) } * SECOND,
            faults,
            pause_between_faults: draw.between(200, 2500) * MS,
            voters_die: draw.percent(15),
            reconfigures: draw.percent(35),
            compacts: draw.percent(50),
            link_quality: Plan::link_quality(draw),
            drift_ppm_max: [0, 1000, 20_000][draw.below(3) as usize],
            snapshot_entries,
            catchup_entries: draw.between(1, snapshot_entries),
            trim_entries: draw.between(20, 200),
            log_bytes_max: draw.between(1000, 30_000),
            tears_commit: false,
            lies: Vec::new(),
            damages_majority: false,
            liveness: None,
        };
        if draw.percent(2) {
            plan.use_large_values();
        }
        if draw.percent(2) {
            plan.tear_commit();
        }
        plan
    }

    /// Makes the disks of this many voters lie.
    pub fn add_lies(&mut self, voters: usize, draw: &mut Rng) {
        let share = [100, 40, 20][draw.below(3) as usize];
        self.lies = Lie::ALL.into_iter().filter(|_| draw.percent(share)).collect();
        self.lies.push(Lie::ALL[draw.below(Lie::ALL.len() as u64) as usize]);
        (self.initial_members, self.tears_commit) = (voters, false);
        (self.duration, self.damages_majority) = (self.duration.max(12 * SECOND), draw.percent(15));
        // Removing one of three voters would leave no intact majority beside a damaged one.
        self.reconfigures &= voters > 3;
    }

    /// Turns the plan into a liveness run: a few seconds of passing faults, and then the faults that stay.
    pub fn add_liveness(&mut self, draw: &mut Rng) {
        self.initial_members = if draw.percent(70) { 3 } else { 5 };
        let liveness = Liveness::draw(self.initial_members, draw);
        (self.reconfigures, self.tears_commit, self.filled) = (false, false, 0);
        (self.clients, self.watchers, self.keepers) = (2, 1, self.keepers.min(2));
        self.duration = draw.between(2, 6) * SECOND;
        // These faults take longer than that.
        let long = [FaultKind::LateAndMute, FaultKind::LongIsolation, FaultKind::Shutdown];
        self.faults.retain(|fault| !long.contains(fault));
        if liveness.features.quota_bytes.is_some() || matches!(liveness.trouble, Trouble::SlowDisks(_)) {
            // The log in memory must hold the writes that all clients make during a few syncs.
            self.log_bytes_max = self.log_bytes_max.max(16 << 10);
        }
        self.liveness = Some(liveness);
    }

    /// The number of voters below which the operator removes none.
    pub fn voters_min(&self) -> usize {
        if self.lies.is_empty() { 2 } else { 4 }
    }

    /// Makes the values so large that the response to a range over all keys is sent in three chunks.
    fn use_large_values(&mut self) {
        (self.filled, self.filled_bytes, self.log_bytes_max) = (7, 90 << 10, 1 << 20);
    }

    /// Enables the script in `world/torn_commit.rs`. The script needs three members, no other faults, and the whole log
    /// in memory.
    fn tear_commit(&mut self) {
        (self.tears_commit, self.initial_members, self.filled, self.duration) = (true, 3, 0, 15 * SECOND);
        (self.faults, self.link_quality) = (Vec::new(), LinkQuality::RELIABLE);
        (self.voters_die, self.reconfigures) = (false, false);
        (self.catchup_entries, self.log_bytes_max) = (100_000, 100 << 20);
    }

    /// Adjusts the plan so that it is likely to expose `bug`. A random plan can expose the bug too, but rarely does.
    pub fn provoke(&mut self, bug: Bug) {
        self.tears_commit = false;
        match bug {
            Bug::ReusedReadContext => {
                (self.initial_members, self.clients) = (3, 5);
                (self.faults, self.pause_between_faults) = (vec![FaultKind::LateAndMute], 20 * SECOND);
                self.duration = 13 * SECOND;
            }
            Bug::LostVote => {
                self.initial_members = 3;
                self.faults = vec![FaultKind::BrokenLink, FaultKind::IsolateLeader];
                (self.voters_die, self.pause_between_faults) = (true, 1000 * MS);
            }
            Bug::InvitedRetry | Bug::IgnoredTermTag => {
                (self.initial_members, self.clients, self.drift_ppm_max) = (3, 5, 20_000);
                self.faults = vec![FaultKind::Pause, FaultKind::SlowLinks];
            }
            Bug::ForgottenCommit => self.tear_commit(),
            Bug::HashOfWrongRevision => self.corruption_checks.periodic_ms = Some(500),
            Bug::TruncatedResponse => self.use_large_values(),
            Bug::UncutStream => {
                (self.initial_members, self.watchers, self.faults) = (3, 8, vec![FaultKind::LongIsolation])
            }
            Bug::IgnoredRemoval => (self.initial_members, self.reconfigures) = (5, true),
            Bug::HandoverByLogAlone => {
                // With much longer syncs, the successor rarely catches up before the hand-over times out.
                if let Some(Liveness { trouble: Trouble::SlowDisks(sync), .. }) = &mut self.liveness {
                    *sync = 1300 * MS;
                }
            }
            Bug::HastyProgress => self.watch_pause = 20 * MS,
            Bug::HoleTakenForEnd | Bug::DamagedMemberVotes | Bug::MarkClearedEarly => {
                (self.initial_members, self.reconfigures, self.duration) = (3, false, 20 * SECOND);
                self.lies = vec![Lie::ZeroedSector];
            }
            Bug::RepeatedProposal => (self.initial_members, self.link_quality.repeated_permille) = (3, 20),
            Bug::SkippedSync | Bug::AppliedTwice | Bug::StaleLeaseExpiry => {}
        }
    }

    /// Draws a random link quality.
    pub fn link_quality(draw: &mut Rng) -> LinkQuality {
        if draw.percent(40) {
            return LinkQuality::RELIABLE;
        }
        LinkQuality {
            delay_max: draw.between(1, 60) * MS,
            lost_permille: [0, 10, 100, 300][draw.below(4) as usize],
            repeated_permille: [0, 10, 100][draw.below(3) as usize],
            reordered_permille: [0, 10, 200][draw.below(3) as usize],
        }
    }
}
