//! The figures of the charts, since the console was opened, in bounded memory.

use std::collections::BTreeMap;

use client::metrics::{Metrics, Sample};
use doctor::{
    Survey,
    survey::{Answer, Member, Reading},
};
use jiff::Timestamp;

/// With more points, the two closest are merged. A chart is a few hundred pixels wide.
const POINTS_MAX: usize = 150;
/// The console's own calls go to these services, and are not counted.
const OWN_SERVICES: [&str; 2] = ["etcdserverpb.Maintenance", "etcdserverpb.Cluster"];

#[derive(Clone, Copy)]
pub enum Figure {
    CallsPerSecond,
    /// This and the next three are seconds, on the member where they are longest.
    LatencyMean,
    LatencyP99,
    SyncMean,
    SyncP99,
    /// This and the next are of the member where they are largest.
    FileBytes,
    UsedBytes,
}

#[derive(Clone, Copy)]
pub struct Point {
    pub time: Timestamp,
    /// By [`Figure`].
    figures: [Option<f64>; 7],
    /// The number of surveys that were merged.
    weight: f64,
}

/// The oldest point comes first.
#[derive(Default)]
pub struct Series(pub Vec<Point>);

/// The series of the whole cluster, and that of each member by its ID.
#[derive(Default)]
pub struct Charted {
    pub whole: Series,
    pub members: BTreeMap<u64, Series>,
}

impl Charted {
    pub fn add(&mut self, time: Timestamp, survey: &Survey) {
        self.whole.add(time, &survey.members);
        self.members.retain(|id, _| survey.members.iter().any(|member| member.id == *id));
        for member in &survey.members {
            self.members.entry(member.id).or_default().add(time, std::slice::from_ref(member));
        }
    }
}

impl Point {
    pub fn get(&self, figure: Figure) -> Option<f64> {
        self.figures[figure as usize]
    }

    /// A peak of a 99th percentile survives. Everything else is averaged.
    fn merge(self, later: Point) -> Point {
        let weight = self.weight + later.weight;
        let figures = std::array::from_fn(|index| match (self.figures[index], later.figures[index]) {
            (Some(a), Some(b))
                if [Figure::LatencyP99 as usize, Figure::SyncP99 as usize].contains(&index) =>
            {
                Some(a.max(b))
            }
            (Some(a), Some(b)) => Some((a * self.weight + b * later.weight) / weight),
            (a, b) => a.or(b),
        });
        Point { time: self.time, figures, weight }
    }
}

impl Series {
    fn add(&mut self, time: Timestamp, members: &[Member]) {
        let answers = || members.iter().filter_map(|member| member.answer.as_ref());
        let most = |figure: &dyn Fn(&Answer) -> Option<f64>| answers().filter_map(figure).reduce(f64::max);
        let size = |bytes: fn(&Reading) -> Option<i64>| most(&|answer| Some(bytes(&answer.last)? as f64));

        let figures = [
            answers().filter_map(calls).reduce(|a, b| a + b),
            most(&|answer| Some(latency(answer)?.mean)),
            most(&|answer| Some(latency(answer)?.p99)),
            most(&|answer| Some(syncs(answer)?.mean)),
            most(&|answer| Some(syncs(answer)?.p99)),
            size(Reading::file_bytes),
            size(Reading::used_bytes),
        ];
        self.push(Point { time, figures, weight: 1.0 });
    }

    fn push(&mut self, point: Point) {
        self.0.push(point);
        if self.0.len() > POINTS_MAX {
            // The newest point stays as it is, since a chart prints its figure.
            let weight = |at: &usize| self.0[*at].weight + self.0[at + 1].weight;
            let at = (0..POINTS_MAX - 1).min_by(|a, b| weight(a).total_cmp(&weight(b))).unwrap_or(0);
            let later = self.0.remove(at + 1);
            self.0[at] = self.0[at].merge(later);
        }
    }
}

fn both(answer: &Answer) -> Option<[&Metrics; 2]> {
    (!answer.interval.is_zero())
        .then_some([answer.first.metrics.as_ref().ok()?, answer.last.metrics.as_ref().ok()?])
}

/// Each request on a stream counts as a call.
fn calls(answer: &Answer) -> Option<f64> {
    let is_foreign = |it: &Sample| !OWN_SERVICES.contains(&it.label("grpc_service"));
    let calls =
        both(answer).map(|_| answer.growth("grpc_server_msg_received_total", is_foreign).unwrap_or(0.0))?;
    Some(calls / answer.interval.as_secs_f64())
}

/// A summary of a histogram, in seconds.
struct Durations {
    mean: f64,
    p99: f64,
}

/// Summarizes the samples between the readings, if there are any.
fn durations(answer: &Answer, name: &str, is_wanted: fn(&Sample) -> bool) -> Option<Durations> {
    let [first, last] = both(answer)?.map(|metrics| metrics.histogram(name, is_wanted));
    let recent = last.since(&first);
    let p99 = recent.quantile_ceiling(0.99)?;
    let mean = answer.growth(&format!("{name}_sum"), is_wanted)? / recent.count();
    Some(Durations { mean, p99 })
}

/// Older releases have only the second histogram, and only with `--metrics=extensive`.
fn latency(answer: &Answer) -> Option<Durations> {
    let is_unary =
        |it: &Sample| it.label("grpc_type") == "unary" && !OWN_SERVICES.contains(&it.label("grpc_service"));
    durations(answer, "etcd_server_request_duration_seconds", |it| {
        !["Authenticate", "Alarm"].contains(&it.label("type"))
    })
    .or_else(|| durations(answer, "grpc_server_handling_seconds", is_unary))
}

fn syncs(answer: &Answer) -> Option<Durations> {
    durations(answer, "etcd_disk_wal_fsync_duration_seconds", |_| true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_series_keeps_its_span_its_peak_and_an_even_spacing() {
        let mut series = Series::default();
        for second in 0..30_000 {
            let figures = [Some(if second == 7 { 1000.0 } else { 1.0 }); 7];
            series.push(Point { time: Timestamp::from_second(second).unwrap(), figures, weight: 1.0 });
        }
        let points = &series.0;
        let times = series.0.iter().map(|point| point.time.as_second()).collect::<Vec<_>>();
        assert_eq!((points.len(), times[0], times[POINTS_MAX - 1]), (POINTS_MAX, 0, 29_999));
        assert!(times.windows(2).all(|pair| pair[1] - pair[0] < 500));
        assert_eq!(points[0].get(Figure::SyncP99), Some(1000.0));
        let calls: f64 =
            points.iter().map(|point| point.weight * point.get(Figure::CallsPerSecond).unwrap()).sum();
        assert_eq!(calls.round(), 30_999.0);
    }
}
