//! The parameters that a seed determines before the run.

use super::Bug;
use crate::{
    network::LinkQuality,
    schedule::{MS, Micros, SECOND},
};
use seeded::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A process is killed or loses power, and restarts.
    Crash,
    CrashEverywhere,
    /// Power fails during one of the next disk operations.
    CrashWhileWriting,
    Pause,
    Partition,
    /// One host cannot send, cannot receive, or neither.
    Isolation,
    /// Two hosts cannot reach each other, though others reach both.
    BrokenLink,
    SlowLinks,
    /// The source gives partial or stale lists, or fails.
    WrongLists,
    /// A host is destroyed with its disk. An empty one follows, with the same or a new address and name.
    LostHost,
    /// Like `LostHost`, but the old host returns later with its data.
    AbsentHost,
    /// A member restarts with its data at a new address.
    NewAddress,
    /// A member restarts without `auto`.
    WithoutAuto,
    /// Several clients ask at once whether members are safe to stop, and stop those that are.
    StopRequests,
    MoveLeader,
    /// A majority is destroyed, and an operator recovers the cluster.
    LostMajority,
    /// No write of the log ends, while the process keeps running.
    HungLog,
    HungDatabase,
    /// A process is killed soon after each start.
    CrashLoop,
    /// A member runs Go etcd for a while, and is converted to `auto`.
    Conversion,
    /// All hosts are destroyed, and a backup is restored on one new host.
    Restore,
    /// The hosts restart with another size.
    Resize,
}

impl Fault {
    pub const ALL: [Fault; 22] = {
        use Fault::*;
        [
            Crash,
            CrashEverywhere,
            CrashWhileWriting,
            Pause,
            Partition,
            Isolation,
            BrokenLink,
            SlowLinks,
            WrongLists,
            LostHost,
            AbsentHost,
            NewAddress,
            WithoutAuto,
            StopRequests,
            MoveLeader,
            LostMajority,
            HungLog,
            HungDatabase,
            CrashLoop,
            Conversion,
            Restore,
            Resize,
        ]
    };
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub size: usize,
    pub spares: usize,
    /// The first hosts start within this time.
    pub start_spread: Micros,
    /// True if the run begins with [`Fault::WrongLists`].
    pub lists_differ: bool,
    pub replace_after: Micros,
    pub stop_reservation: Micros,
    /// The time until all faults end.
    pub duration: Micros,
    /// After this time, faults wait for the first election. Otherwise few runs would get as far as a repair.
    pub founding_faults_until: Micros,
    pub faults: Vec<Fault>,
    pub pause_between_faults: Micros,
    /// The probability, in percent, that a step of a founding or a repair triggers a fault.
    pub trigger_percent: u64,
    pub link_quality: LinkQuality,
    /// The time until the transport gives up a connection on which nothing arrives.
    pub read_timeout: Micros,
    pub snapshot_time_max: Micros,
    /// The number of entries between two snapshots. A follower that lags by as many needs one.
    pub snapshot_entries: u64,
}

impl Plan {
    /// Generates a plan for three hosts, without faults.
    pub fn calm(draw: &mut Rng) -> Plan {
        Plan {
            size: 3,
            spares: 0,
            start_spread: *draw.pick(&[MS, 300 * MS, 2 * SECOND, 2 * SECOND, 12 * SECOND]),
            lists_differ: false,
            replace_after: draw.between(2, 6) * SECOND,
            stop_reservation: 600 * SECOND,
            duration: 0,
            founding_faults_until: Micros::MAX,
            faults: Vec::new(),
            pause_between_faults: draw.between(1, 8) * SECOND,
            trigger_percent: 0,
            link_quality: LinkQuality::RELIABLE,
            read_timeout: *draw.pick(&[300 * MS, SECOND, 5 * SECOND]),
            snapshot_time_max: *draw.pick(&[100 * MS, 400 * MS, 4 * SECOND]),
            snapshot_entries: *draw.pick(&[5, 15, 1000]),
        }
    }

    pub fn draw(draw: &mut Rng) -> Plan {
        let calm = Plan::calm(draw);
        let share = *draw.pick(&[15, 30, 60]);
        let mut faults: Vec<Fault> = Fault::ALL.into_iter().filter(|_| draw.percent(share)).collect();
        faults.push(*draw.pick(&[Fault::LostHost, Fault::AbsentHost]));
        faults.extend(draw.percent(30).then_some(Fault::StopRequests));
        // A founding needs a round in which no request is lost, so heavy loss would leave little else to test.
        let mut link_quality = crate::plan::Plan::link_quality(draw);
        link_quality.lost_permille /= 5;
        Plan {
            size: *draw.pick(&[1, 3, 3, 3, 3, 3, 5, 5]),
            spares: *draw.pick(&[0, 0, 0, 1, 1, 2]),
            lists_differ: draw.percent(35),
            stop_reservation: draw.between(4, 12) * SECOND,
            duration: calm.start_spread + draw.between(3, 35) * SECOND,
            faults,
            founding_faults_until: if draw.percent(50) { calm.start_spread + 8 * SECOND } else { 0 },
            trigger_percent: *draw.pick(&[0, 10, 25, 50]),
            link_quality,
            ..calm
        }
    }

    /// Adjusts the plan so that it is likely to expose `bug`.
    pub fn provoke(&mut self, bug: Bug) {
        (self.size, self.snapshot_entries, self.snapshot_time_max) = (3, 5, 4 * SECOND);
        (self.lists_differ, self.start_spread) = (bug == Bug::PartialList, MS);
        self.faults = match bug {
            Bug::PartialList => vec![Fault::Partition],
            Bug::HastySurrender => Vec::new(),
            Bug::EarlyRemoval => vec![Fault::LostHost],
            Bug::CountedLearner => vec![Fault::LostHost, Fault::StopRequests],
        };
    }
}
