//! Draws latency against nodes as SVG. Both axes are logarithmic.

use super::{Capacity, LIMIT_MS};
use std::ops::Range;

/// The plot's edges in pixels: left to right, and bottom to top.
const ACROSS: Range<f64> = 70.0..730.0;
const UP: Range<f64> = 330.0..60.0;
/// The latencies at the bottom and at the top. A longer one is drawn at the top.
const LATENCIES_MS: Range<f64> = 1.0..10_000.0;
/// For the first server, and for the second.
const COLOURS: [&str; 2] = ["#2552cc", "#9a5b00"];

fn place(value: f64, values: &Range<f64>, pixels: &Range<f64>) -> f64 {
    let share = (value / values.start).ln() / (values.end / values.start).ln();
    (pixels.start + share.clamp(0.0, 1.0) * (pixels.end - pixels.start)).round()
}

fn grouped(number: u64) -> String {
    if number < 1000 {
        number.to_string()
    } else {
        format!("{},{:03}", grouped(number / 1000), number % 1000)
    }
}

fn text(x: f64, y: f64, anchor: &str, colour: &str, words: &str) -> String {
    format!("<text x='{x}' y='{y}' text-anchor='{anchor}' fill='{colour}'>{words}</text>\n")
}

/// `servers` has one or two, each with its name.
pub fn draw(servers: &[(&str, &Capacity)]) -> String {
    let sizes = || {
        servers
            .iter()
            .flat_map(|(_, server)| server.curve())
            .map(|(nodes, _)| nodes)
            .chain(servers.iter().map(|(_, server)| server.nodes()).filter(|nodes| *nodes > 0.0))
    };
    let sizes = sizes().fold(f64::MAX, f64::min) / 1.3..sizes().fold(1.0, f64::max) * 1.3;
    let (x, y) = (|nodes| place(nodes, &sizes, &ACROSS), |ms| place(ms, &LATENCIES_MS, &UP));
    let rule = |path: String, style: &str| format!("<path d='{path}' fill='none' {style}/>\n");
    let (grid, grey) = ("stroke='#e2e5ec'", "#566175");
    let mut svg = "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 760 390' font-family='sans-serif' font-size='13'>\n\
                   <rect width='760' height='390' rx='10' fill='#fff'/>\n"
        .to_owned();
    svg += &text(
        ACROSS.start,
        30.0,
        "start",
        "#172030",
        "99th percentile of writes or of gets, whichever is longer, in short steps. Dotted: the size that lasts",
    );
    svg += &text(400.0, 376.0, "middle", grey, "Kubernetes nodes");
    for (ms, words) in
        [(1.0, "1 ms"), (10.0, "10 ms"), (LIMIT_MS, "100 ms"), (1000.0, "1 s"), (10_000.0, "10 s")]
    {
        let style = if ms == LIMIT_MS { "stroke='#b92020' stroke-dasharray='5 4'" } else { grid };
        svg += &rule(format!("M{} {}H{}", ACROSS.start, y(ms), ACROSS.end), style);
        svg += &text(ACROSS.start - 8.0, y(ms) + 4.0, "end", grey, words);
    }
    let marks = (2..7).flat_map(|power| [1, 2, 5].map(|digit| digit * 10_u64.pow(power)));
    for mark in marks.filter(|mark| sizes.contains(&(*mark as f64))) {
        svg += &rule(format!("M{} {}V{}", x(mark as f64), UP.start, UP.end), grid);
        svg += &text(x(mark as f64), UP.start + 20.0, "middle", grey, &grouped(mark));
    }
    for ((name, server), colour) in servers.iter().zip(COLOURS) {
        let points: Vec<(f64, f64)> =
            server.curve().into_iter().map(|(nodes, ms)| (x(nodes), y(ms))).collect();
        let line: Vec<String> = points.iter().map(|(x, y)| format!("{x} {y}")).collect();
        svg += &rule(format!("M{}", line.join("L")), &format!("stroke='{colour}' stroke-width='2'"));
        svg.extend(
            points.iter().map(|(x, y)| format!("<circle cx='{x}' cy='{y}' r='3.5' fill='{colour}'/>\n")),
        );
        let at = x(server.nodes().max(1.0));
        svg += &rule(
            format!("M{at} {}V{}", UP.start, UP.end),
            &format!("stroke='{colour}' stroke-dasharray='2 3'"),
        );
        let anchor = if at > ACROSS.end - 80.0 { "end" } else { "middle" };
        svg +=
            &text(at, UP.end - 8.0, anchor, colour, &format!("{name}: {}", grouped(server.nodes() as u64)));
    }
    svg + "</svg>\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_at_the_limit_lies_on_its_line() {
        let latencies = [(60, vec![0.1]), (70, vec![90.0, LIMIT_MS, 500.0]), (80, vec![1e6])].into();
        let svg = draw(&[("One", &Capacity { latencies, results: vec![Some(80)], confirmed: Some(70) })]);
        for part in
            ["M70 195H730' fill='none' stroke='#b92020'", "cy='330'", "cy='195'", "cy='60'", ">One: 3,200<"]
        {
            assert!(svg.contains(part), "{part}: {svg}");
        }
    }
}
