//! The objects of a Kubernetes cluster, and the rates at which its API servers write and read them.

use super::resource::Resource;
use std::{fmt, ops::RangeInclusive, str::FromStr, time::Duration};

/// The number of resources. An API server has a connection and a watch for each.
pub const RESOURCES: usize = 60;
/// Indexes of the resources that change.
pub const LEASES: usize = 0;
pub const NODES: usize = 1;
pub const PODS: usize = 2;
pub const EVENTS: usize = 3;

/// The cluster size for which [`Model::flows`] states its rates.
const REFERENCE_NODES: f64 = 25_000.0;
/// The load can fall by this factor, which takes it from 1.5 times a server's capacity to half of it.
pub const FALL: u32 = 3;
/// A new pod is created, bound and updated three times, with one second between these writes.
const POD_WRITES: u64 = 5;
/// The pods for each node in the largest cluster that Kubernetes supports: 150,000 on 5,000.
const PODS_PER_NODE_MAX: usize = 30;
/// The database file's size for each byte of values. Pages are partly filled, and rows also hold keys.
const FILE_OVERHEAD: f64 = 1.2;
/// Disk space for the log: five old segments, the open one and the spare.
const WAL_BYTES: f64 = 7.0 * 64e6;
/// Older segments stay until the next purge, for at most this many seconds.
const PURGE_SECONDS: f64 = 30.0;

#[derive(Clone, Debug)]
pub struct Model {
    nodes: usize,
    pods: usize,
    /// The factor for all rates.
    pub rate: f64,
    scale: f64,
    node_bytes: usize,
    pod_bytes: usize,
    pub compaction_interval: Duration,
    /// The time of the first compaction, if that is not one interval.
    pub first_compaction: Option<Duration>,
    /// From this time on, all rates are divided by [`FALL`].
    pub fall: Duration,
    /// From this time on, the run ends as soon as it is certain to miss the limit for its 99th percentiles, or has a fault.
    pub gives_up_from: Option<Duration>,
}

/// The classes of calls whose latencies are reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    LeaseUpdate,
    NodeStatus,
    PodStatus,
    NewPod,
    PodDeletion,
    Event,
    Get,
}

/// Calls of one kind on one resource, at a fixed rate.
#[derive(Clone, Copy, Debug)]
pub struct Flow {
    pub kind: Kind,
    pub resource: usize,
    /// Calls per second.
    pub rate: f64,
    /// The time of the first call.
    pub delay: Duration,
    /// For [`Kind::NewPod`], the seconds since the creation of the pods that the flow writes.
    pub age_seconds: u64,
}

impl Default for Model {
    fn default() -> Model {
        Model {
            nodes: 5000,
            pods: 5000,
            rate: 1.0,
            scale: 1.0,
            node_bytes: 55_000,
            pod_bytes: 10_000,
            compaction_interval: Duration::from_secs(300),
            first_compaction: None,
            fall: Duration::MAX,
            gives_up_from: None,
        }
    }
}

impl fmt::Display for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Model { nodes, pods, scale, rate, .. } = self;
        write!(f, "kubernetes, {nodes} nodes, {pods} pods, scale {scale}, rate {rate}")
    }
}

impl Model {
    /// The names of the model's command-line options, in the order in which they apply.
    pub const OPTIONS: [&str; 8] =
        ["nodes", "pods", "rate", "scale", "node-bytes", "pod-bytes", "compact-seconds", "fall-seconds"];

    /// The largest cluster that Kubernetes supports.
    pub fn largest() -> Model {
        let model = Model::default();
        Model { pods: model.nodes * PODS_PER_NODE_MAX, node_bytes: 10_000, ..model }
    }

    /// A step of `length` has no compaction, since one would take a far larger share of it than of a cluster's time.
    pub fn for_step(&self, rate: f64, length: Duration) -> Model {
        Model { rate, first_compaction: Some(Duration::MAX), gives_up_from: Some(length), ..*self }
    }

    /// Compactions grow more frequent with the other calls, so the history keeps its size. The first comes early, so that
    /// a run that they spoil ends soon.
    pub fn for_confirmation(&self, rate: f64) -> Model {
        let compaction_interval = self.compaction_interval.div_f64(rate.max(1.0));
        let first_compaction = Some(compaction_interval / 60);
        Model { rate, compaction_interval, first_compaction, gives_up_from: Some(Duration::ZERO), ..*self }
    }

    /// The writes and the gets in each second.
    pub fn per_second(&self) -> [f64; 2] {
        let mut sums = [0.0; 2];
        for flow in self.flows() {
            sums[usize::from(flow.kind == Kind::Get)] += flow.rate;
        }
        sums
    }

    pub fn calls_per_second(&self) -> f64 {
        self.per_second().iter().sum()
    }

    /// Applies one of [`Model::OPTIONS`].
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        match name {
            "nodes" => {
                let nodes = within(value, 1..=1_000_000)?;
                self.pods = self.pods.div_ceil(self.nodes) * nodes;
                self.nodes = nodes;
            }
            "pods" => self.pods = within(value, 1..=30_000_000)?,
            "rate" => self.rate = within(value, 0.05..=100.0)?,
            "pod-bytes" => self.pod_bytes = within(value, 200..=1_000_000)?,
            "scale" => self.scale = within(value, 0.05..=1.0)?,
            "node-bytes" => self.node_bytes = within(value, 200..=1_000_000)?,
            "compact-seconds" => self.compaction_interval = Duration::from_secs(within(value, 1..=86_400)?),
            "fall-seconds" => self.fall = Duration::from_secs(within(value, 1..=86_400)?),
            _ => return Err("not an option of bench kubernetes".into()),
        }
        Ok(())
    }

    pub fn resources(&self) -> Vec<Resource> {
        let resource = |name: &str, objects, bytes: usize| {
            Resource::new(name, objects, (bytes as f64 * self.scale) as usize)
        };
        let mut all = vec![
            resource("leases/kube-node-lease", self.nodes, 870),
            resource("minions", self.nodes, self.node_bytes),
            resource("pods/default", self.pods, self.pod_bytes),
            resource("events/default", 0, 950),
        ];
        all.extend((all.len()..RESOURCES).map(|n| resource(&format!("example.com/kind{n}"), 100, 1000)));
        all
    }

    pub fn flows(&self) -> Vec<Flow> {
        let factor = self.rate * self.scale * self.nodes as f64 / REFERENCE_NODES;
        let flow = |kind, resource, rate: f64, delay_ms| Flow {
            kind,
            resource,
            rate: rate * factor,
            delay: Duration::from_millis(delay_ms),
            age_seconds: 0,
        };
        let mut all = vec![
            flow(Kind::LeaseUpdate, LEASES, 2500.0, 0),
            flow(Kind::NodeStatus, NODES, 110.0, 0),
            flow(Kind::PodStatus, PODS, 42.0, 0),
            flow(Kind::PodDeletion, PODS, 100.0, 1),
            flow(Kind::Event, EVENTS, 25.0, 0),
            // 10,000 gets, divided among the resources roughly as the writes are.
            flow(Kind::Get, LEASES, 7950.0, 0),
            flow(Kind::Get, NODES, 350.0, 0),
            flow(Kind::Get, PODS, 1700.0, 0),
        ];
        // The delays keep the steps of different pods from falling into one burst.
        all.extend(
            (0..POD_WRITES)
                .map(|step| Flow { age_seconds: step, ..flow(Kind::NewPod, PODS, 100.0, step * 2) }),
        );
        all
    }

    /// Estimates the disk space that one member needs for a run of `length`.
    pub fn disk_bytes(&self, length: Duration) -> f64 {
        let resources = self.resources();
        // Just before a compaction, the history spans two intervals.
        let history = length.min(2 * self.compaction_interval);
        let mut values: f64 = resources.iter().map(|r| (r.initial_objects * r.value_bytes()) as f64).sum();
        let mut log = WAL_BYTES;
        for flow in self.flows().iter().filter(|flow| !matches!(flow.kind, Kind::Get | Kind::PodDeletion)) {
            let per_second = flow.rate * resources[flow.resource].value_bytes() as f64;
            values += per_second * if flow.kind == Kind::Event { length } else { history }.as_secs_f64();
            log += per_second * PURGE_SECONDS;
        }
        values * FILE_OVERHEAD + log
    }
}

fn within<T: FromStr + PartialOrd + fmt::Display>(text: &str, range: RangeInclusive<T>) -> Result<T, String> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("want a number from {} to {}", range.start(), range.end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_leaves_the_objects_alone() {
        let model = Model::largest().for_step(0.5, Duration::from_secs(15));
        assert_eq!(model.per_second().map(f64::round), [328.0, 1000.0]);
        assert_eq!([NODES, PODS].map(|index| model.resources()[index].initial_objects), [5000, 150_000]);
    }

    #[test]
    fn scale_shrinks_sizes_and_rates() {
        let mut model = Model::default();
        model.set("nodes", "25000").unwrap();
        let calls = Model::calls_per_second;
        assert_eq!(calls(&model), 13_277.0);
        assert_eq!((model.disk_bytes(Duration::from_secs(1200)) / 1e9).round(), 13.0);
        model.set("scale", "0.5").unwrap();
        assert_eq!((calls(&model), model.resources()[NODES].value_bytes()), (6638.5, 27_500));
        assert!(model.set("scale", "NaN").is_err() && model.set("nodes", "0").is_err());
    }
}
