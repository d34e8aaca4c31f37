//! The faults of both simulations.
//!
//! A new fault is a variant of [`Fault`] and an arm in `effects::strike`. It then meets both simulations, unless
//! [`Fault::weights`] says otherwise. A new variant changes the meaning of all seeds.

mod disks;
pub(crate) mod effects;
mod links;
pub(crate) mod processes;

use crate::{listed::listed, schedule::Micros};
use disk::sim::Crash;
use seeded::Rng;

listed! {
    pub enum Fault {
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
        /// Messages to the leader are delayed more and more, but still arrive often enough that it does not step down.
        /// Then the leader's outgoing links are cut.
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
        /// One machine is cut off long enough for its member to end all streams opened with `hasleader`. The next random
        /// fault waits meanwhile.
        LongIsolation,
        /// Some members are refused a connection to the leader, although it runs.
        FalseRefusal,
        /// A machine's wall clock is set forwards or backwards.
        ClockStep,

        // The faults below need the hosts, the operator or the checks of `auto`, which has their effects.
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
        /// Every sync takes up to two and a half seconds.
        SlowDisk,
        /// A process is killed soon after each start.
        CrashLoop,
        /// A member runs Go etcd for a while, and is converted to `auto`.
        Conversion,
        /// All hosts are destroyed, and a backup is restored on one new host.
        Restore,
        /// The hosts restart with another size.
        Resize,
    }
}

/// For each simulation, the factor on the probability that a plan includes a fault.
#[derive(Clone, Copy, Debug)]
pub struct Weights {
    pub world: u64,
    pub auto: u64,
}

impl Fault {
    pub fn weights(self) -> Weights {
        match self {
            // In `world`, liveness runs schedule it themselves.
            Fault::ClockStep => Weights { world: 0, auto: 1 },
            _ if self >= Fault::WrongLists => Weights { world: 0, auto: 2 },
            _ => Weights { world: 1, auto: 1 },
        }
    }

    /// Draws the faults of a plan. A fault of weight 1 has a probability of `percent`.
    pub(crate) fn draw(percent: u64, weight: fn(Weights) -> u64, draw: &mut Rng) -> Vec<Fault> {
        let possible = Fault::ALL.into_iter().filter(|fault| weight(fault.weights()) > 0);
        possible.filter(|fault| draw.percent(percent * weight(fault.weights()))).collect()
    }
}

/// A scheduled part of a fault.
#[derive(Debug)]
pub(crate) enum Timer {
    /// The time for the next random fault has come.
    Next,
    Stop {
        slot: usize,
        incarnation: u64,
        crash: Crash,
        down: Micros,
    },
    MendDisk(usize),
    /// Cuts a machine's outgoing links.
    Mute(usize),
    Heal,
}
