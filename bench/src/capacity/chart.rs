//! Draws latency against the rate as SVG. Both axes are logarithmic.

use super::{LIMIT_MS, results::Results};
use std::ops::Range;

/// The plot's edges in pixels: left to right, and bottom to top.
const ACROSS: Range<f64> = 70.0..730.0;
const UP: Range<f64> = 330.0..60.0;
/// The latencies at the bottom and at the top. A longer one is drawn at the top.
const LATENCIES_MS: Range<f64> = 1.0..10_000.0;
/// The servers' colours, in reverse order of their names: Quorate, then Go etcd.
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
    let words = words.replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x='{x}' y='{y}' text-anchor='{anchor}' fill='{colour}'>{words}</text>\n")
}

/// `calls` is the number of calls a second at rate 1.
pub fn draw(servers: &Results, calls: f64) -> String {
    let rates =
        || servers.values().flat_map(|server| server.steps.iter().map(|step| step.0).chain(server.confirmed));
    let rates = rates().fold(1.0, f64::min) / 1.3..rates().fold(1.0, f64::max) * 1.3;
    let x = |rate| place(rate, &rates, &ACROSS);
    let y = |ms| place(ms, &LATENCIES_MS, &UP);
    let rule = |path: String, style: &str| format!("<path d='{path}' fill='none' {style}/>\n");
    let grid = "stroke='#e2e5ec'";
    let grey = "#566175";
    let mut svg = "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 760 390' font-family='sans-serif' font-size='13'>\n\
                   <rect width='760' height='390' rx='10' fill='#fff'/>\n"
        .to_owned();
    svg += &text(
        ACROSS.start,
        30.0,
        "start",
        "#172030",
        "99th percentile of writes or gets, in short steps without compactions. Dotted: the rate that lasts with them",
    );
    let axis = format!("Factor for all rates (1× is {} calls a second)", grouped(calls.round() as u64));
    svg += &text(400.0, 376.0, "middle", grey, &axis);
    for (ms, words) in
        [(1.0, "1 ms"), (10.0, "10 ms"), (LIMIT_MS, "100 ms"), (1000.0, "1 s"), (10_000.0, "10 s")]
    {
        let style = if ms == LIMIT_MS { "stroke='#b92020' stroke-dasharray='5 4'" } else { grid };
        svg += &rule(format!("M{} {}H{}", ACROSS.start, y(ms), ACROSS.end), style);
        svg += &text(ACROSS.start - 8.0, y(ms) + 4.0, "end", grey, words);
    }
    let marks = (0..5).flat_map(|power| [1, 2, 5].map(|digit| f64::from(digit * 10_u32.pow(power)) / 100.0));
    for mark in marks.filter(|mark| rates.contains(mark)) {
        svg += &rule(format!("M{} {}V{}", x(mark), UP.start, UP.end), grid);
        svg += &text(x(mark), UP.start + 20.0, "middle", grey, &format!("{mark}×"));
    }
    for ((name, server), colour) in servers.iter().rev().zip(COLOURS.into_iter().cycle()) {
        let points: Vec<(f64, f64)> = server.curve().into_iter().map(|(rate, ms)| (x(rate), y(ms))).collect();
        let line: Vec<String> = points.iter().map(|(x, y)| format!("{x} {y}")).collect();
        svg += &rule(format!("M{}", line.join("L")), &format!("stroke='{colour}' stroke-width='2'"));
        svg.extend(
            points.iter().map(|(x, y)| format!("<circle cx='{x}' cy='{y}' r='3.5' fill='{colour}'/>\n")),
        );
        let Some(rate) = server.confirmed else {
            svg.extend(points.first().map(|(x, y)| text(*x, y - 10.0, "middle", colour, name)));
            continue;
        };
        let at = x(rate);
        svg += &rule(
            format!("M{at} {}V{}", UP.start, UP.end),
            &format!("stroke='{colour}' stroke-dasharray='2 3'"),
        );
        let anchor = if at > ACROSS.end - 80.0 { "end" } else { "middle" };
        svg += &text(at, UP.end - 8.0, anchor, colour, &format!("{name}: {rate}×"));
    }
    svg + "</svg>\n"
}

#[cfg(test)]
mod tests {
    use super::{super::results::Capacity, *};

    #[test]
    fn a_point_at_the_limit_lies_on_its_line() {
        let steps = vec![(0.5, 0.1), (3.2, 90.0), (10.0, 1e6), (3.2, LIMIT_MS), (3.2, 500.0)];
        let svg = draw(&[("One".into(), Capacity { steps, confirmed: Some(3.2) })].into(), 1000.0);
        for part in
            ["M70 195H730' fill='none' stroke='#b92020'", "cy='330'", "cy='195'", "cy='60'", ">One: 3.2×<"]
        {
            assert!(svg.contains(part), "{part}: {svg}");
        }
    }
}
