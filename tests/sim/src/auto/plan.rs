//! The parameters that a seed determines before the run.

use crate::{
    network::LinkQuality,
    plan::{Common, Limits},
    plant::Bug,
    schedule::{MS, Micros, SECOND},
    simulation::fault::Fault,
};
use seeded::Rng;

/// Maximum clock drift of a member in either direction, in parts per million.
pub(super) const DRIFT_PPM_MAX: u64 = 10_000;

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub common: Common,
    pub size: usize,
    pub spares: usize,
    /// The first hosts start within this time.
    pub start_spread: Micros,
    /// True if the run begins with [`Fault::WrongLists`].
    pub lists_differ: bool,
    /// True if the hosts trust each other's certificates, so that the leader admits a host without reading its list.
    pub verifies_peers: bool,
    pub replace_after: Micros,
    pub stop_reservation: Micros,
    /// After this time, faults wait for the first election. Otherwise few runs would get as far as a repair.
    pub founding_faults_until: Micros,
    /// The probability, in percent, that a step of a founding or a repair triggers a fault.
    pub trigger_percent: u64,
    /// The time until the transport gives up a connection on which nothing arrives.
    pub read_timeout: Micros,
    pub snapshot_time_max: Micros,
}

/// The limits with this many entries between two snapshots. A follower that lags by as many needs one.
fn limits(entries: u64) -> Limits {
    Limits {
        drift_ppm_max: DRIFT_PPM_MAX,
        snapshot_entries: entries,
        catchup_entries: entries,
        sends_from_wal: entries.is_multiple_of(2),
        trim_entries: entries,
        log_bytes_max: 1 << 20,
    }
}

impl Plan {
    /// Generates a plan for three hosts, without faults.
    pub fn calm(draw: &mut Rng) -> Plan {
        Plan {
            common: Common {
                duration: 0,
                faults: Vec::new(),
                pause_between_faults: draw.between(1, 8) * SECOND,
                voters_die: false,
                link_quality: LinkQuality::RELIABLE,
                limits: limits(*draw.pick(&[5, 15, 1000])),
            },
            size: 3,
            spares: 0,
            start_spread: *draw.pick(&[MS, 300 * MS, 2 * SECOND, 2 * SECOND, 12 * SECOND]),
            lists_differ: false,
            verifies_peers: false,
            replace_after: draw.between(2, 6) * SECOND,
            stop_reservation: 600 * SECOND,
            founding_faults_until: Micros::MAX,
            trigger_percent: 0,
            read_timeout: *draw.pick(&[300 * MS, SECOND, 5 * SECOND]),
            snapshot_time_max: *draw.pick(&[100 * MS, 400 * MS, 4 * SECOND]),
        }
    }

    pub fn draw(draw: &mut Rng) -> Plan {
        let calm = Plan::calm(draw);
        let mut faults = Fault::draw(*draw.pick(&[8, 15, 30]), |weights| weights.auto, draw);
        faults.push(*draw.pick(&[Fault::LostHost, Fault::AbsentHost]));
        faults.extend(draw.percent(30).then_some(Fault::StopRequests));
        // A founding needs a round in which no request is lost, so heavy loss would leave little else to test.
        let mut link_quality = LinkQuality::draw(draw);
        link_quality.lost_permille /= 5;
        let duration = calm.start_spread + draw.between(3, 35) * SECOND;
        Plan {
            common: Common { duration, faults, voters_die: draw.percent(15), link_quality, ..calm.common },
            size: *draw.pick(&[1, 3, 3, 3, 3, 3, 5, 5]),
            spares: *draw.pick(&[0, 0, 0, 1, 1, 2]),
            lists_differ: draw.percent(35),
            stop_reservation: draw.between(4, 12) * SECOND,
            founding_faults_until: if draw.percent(50) { calm.start_spread + 8 * SECOND } else { 0 },
            trigger_percent: *draw.pick(&[0, 10, 25, 50]),
            ..calm
        }
    }

    /// Adjusts the plan so that it is likely to expose `bug`.
    pub fn provoke(&mut self, bug: Bug) {
        self.size = 3;
        self.common.limits = limits(5);
        self.snapshot_time_max = 4 * SECOND;
        self.lists_differ = bug == Bug::PartialList;
        self.start_spread = MS;
        self.common.faults = match bug {
            Bug::PartialList => vec![Fault::Partition],
            Bug::EarlyRemoval => vec![Fault::LostHost],
            Bug::CountedLearner => vec![Fault::LostHost, Fault::StopRequests],
            _ => Vec::new(),
        };
    }
}
