//! The charts of the overview.

use std::fmt::Write as _;

use doctor::Survey;
use maud::{Html, html};
use notation::si_size;

use crate::{
    state::series::{Charted, Figure, Point},
    views::widgets::{clock, duration, rate},
};

/// The drawing's own units. The browser stretches it to the card.
const WIDTH: f64 = 300.0;
const HEIGHT: f64 = 100.0;
/// The style sheet has this many colours for members.
const MEMBERS_MAX: usize = 7;

/// A member's name and points. A chart draws its first figure for each member.
type Trace<'a> = (String, &'a [Point]);

struct Chart<'a> {
    title: &'a str,
    /// The first has its area filled, and its newest figure in large type.
    lines: &'a [(Figure, &'a str)],
    show: fn(f64) -> String,
    /// The top of the axis, with its name. By default it follows the data.
    limit: Option<(f64, &'a str)>,
    /// Stands in for a chart without a point.
    excuse: &'a str,
}

pub fn section(series: &Charted, survey: &Survey) -> Html {
    let readings = || survey.answering().map(|(_, answer)| &answer.last);
    let quota = readings().filter_map(|reading| reading.quota_bytes()).filter(|bytes| *bytes > 0).min();
    let is_old = survey
        .members
        .iter()
        .filter_map(|member| member.release())
        .any(|it| it < doctor::survey::Release { major: 3, minor: 7 });

    let calls = Chart {
        title: "Requests per second",
        lines: &[(Figure::CallsPerSecond, "all members")],
        show: rate,
        limit: None,
        excuse: "No member has reported its metrics.",
    };
    let latency = Chart {
        title: "Latency",
        lines: &[(Figure::LatencyMean, "mean"), (Figure::LatencyP99, "p99")],
        show: duration,
        excuse: if is_old {
            "No request was timed. The members' version of etcd may need --metrics=extensive."
        } else {
            "No request so far."
        },
        ..calls
    };
    let syncs = Chart {
        title: "WAL fsync time",
        lines: &[(Figure::SyncMean, "mean"), (Figure::SyncP99, "p99")],
        excuse: "No write so far.",
        ..latency
    };
    let database = Chart {
        title: "Database",
        lines: &[(Figure::FileBytes, "file"), (Figure::UsedBytes, "in use")],
        show: |bytes| si_size(bytes as u64),
        limit: quota.map(|bytes| (bytes as f64, "quota ")),
        ..calls
    };

    // The trace of a single member would repeat the cluster's.
    let traces_max = if survey.members.len() > 1 { MEMBERS_MAX } else { 0 };
    let shown = survey.members.iter().take(traces_max);
    let members: Vec<Trace> =
        shown.filter_map(|it| Some((it.label(), &series.members.get(&it.id)?.0[..]))).collect();
    html! { div.charts { @for chart in [calls, latency, syncs, database] { (chart.render(&series.whole.0, &members)) } } }
}

/// Returns the next number of the form 1, 2 or 5 times a power of ten.
fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.log10().floor());
    [1.0, 2.0, 5.0, 10.0]
        .into_iter()
        .map(|digit| digit * power)
        .find(|top| *top >= value && value > 0.0)
        .unwrap_or(1.0)
}

impl Chart<'_> {
    fn render(&self, points: &[Point], members: &[Trace]) -> Html {
        let peak = points
            .iter()
            .flat_map(|point| self.lines.iter().filter_map(|(figure, _)| point.get(*figure)))
            .reduce(f64::max);
        let newest = |figure| points.last().and_then(|point| point.get(figure)).map_or("–".into(), self.show);

        html! {
            section.card.chart {
                h2 { (self.title) }
                p.legend {
                    @for (index, (figure, label)) in self.lines.iter().enumerate() {
                        @if index == 0 { span.first { b { (newest(*figure)) } " " (label) } }
                        @else { span.second { (label) " " (newest(*figure)) } }
                    }
                }
                @if let (Some(peak), Some(first), Some(last)) = (peak, points.first(), points.last()) {
                    @let (top, name) = self.limit.filter(|(top, _)| *top >= peak).unwrap_or((round_up(peak * 1.05), ""));
                    p.axis { span { (name) ((self.show)(top)) } }
                    (self.plot(points, members, top))
                    p.axis { span { (clock(first.time)) } span { (clock(last.time)) } }
                    p.legend.traces {
                        @for (at, (label, own)) in members.iter().enumerate() {
                            @let figure = own.last().and_then(|point| point.get(self.lines[0].0));
                            span.swatch.{ "trace-" (at) } { (label) " " (figure.map_or("–".into(), self.show)) }
                        }
                    }
                } @else {
                    p.excuse { (self.excuse) }
                }
            }
        }
    }

    fn plot(&self, points: &[Point], members: &[Trace], top: f64) -> Html {
        let since = |point: &Point| point.time.duration_since(points[0].time).as_secs_f64();
        let span = points.last().map_or(0.0, since);
        let x = |point: &Point| if span > 0.0 { WIDTH * since(point) / span } else { WIDTH };
        let words = |point: &Point| {
            let figures = self
                .lines
                .iter()
                .filter_map(|(figure, label)| Some(format!("{label} {}", (self.show)(point.get(*figure)?))));
            format!("{}: {}", clock(point.time), figures.collect::<Vec<_>>().join(", "))
        };

        html! {
            svg.plot viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) preserveAspectRatio="none" role="img"
                aria-label=(format!("{} over time", self.title)) {
                path.grid d=(format!("M0 0H{WIDTH}M0 {}H{WIDTH}M0 {HEIGHT}H{WIDTH}", HEIGHT / 2.0)) {}
                @for (index, (figure, _)) in self.lines.iter().enumerate().rev() {
                    @let (line, area) = paths(points.iter().map(|point| Some((x(point), HEIGHT * (1.0 - point.get(*figure)? / top)))));
                    @if index == 0 { path.area d=(area) {} path.first d=(line) {} } @else { path.second d=(line) {} }
                }
                @for (at, (_, own)) in members.iter().enumerate() {
                    @let place = |point: &Point| Some((x(point), HEIGHT * (1.0 - point.get(self.lines[0].0)? / top).max(0.0)));
                    path.trace.{ "trace-" (at) } d=(paths(own.iter().map(place)).0) {}
                }
                @for pair in points.windows(2) {
                    rect x=(format!("{:.1}", x(&pair[0])))
                        width=(format!("{:.1}", (x(&pair[1]) - x(&pair[0])).max(0.0))) height=(HEIGHT) {
                        title { (words(&pair[1])) }
                    }
                }
            }
        }
    }
}

/// Returns a line through the places, and the area below it. A missing place leaves a gap.
fn paths(places: impl Iterator<Item = Option<(f64, f64)>>) -> (String, String) {
    let places = places.collect::<Vec<_>>();
    let mut line = String::new();
    let mut area = String::new();

    for run in places.split(Option::is_none) {
        let (Some(Some((first_x, first_y))), Some(Some((last_x, _)))) = (run.first(), run.last()) else {
            continue;
        };
        // The first place stands twice, so that a lone one is a dot.
        let steps: String = run.iter().flatten().map(|(x, y)| format!("L{x:.1} {y:.1}")).collect();
        write!(line, "M{first_x:.1} {first_y:.1}{steps}").expect("a string grows");
        write!(area, "M{first_x:.1} {HEIGHT}{steps}L{last_x:.1} {HEIGHT}z").expect("a string grows");
    }
    (line, area)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_ends_at_a_round_number() {
        assert_eq!([0.0, 0.0013, 1.0, 3.0, 5001.0].map(round_up), [1.0, 0.002, 1.0, 5.0, 10_000.0]);
    }

    #[test]
    fn a_time_without_a_figure_is_a_gap() {
        let (line, _) = paths([Some((0.0, 1.0)), None, Some((2.0, 3.0)), Some((4.0, 5.0))].into_iter());
        assert_eq!(line, "M0.0 1.0L0.0 1.0M2.0 3.0L2.0 3.0L4.0 5.0");
    }
}
