//! Prometheus' text format.

use notation::float_text;
use std::fmt::Write;

/// Appends the `# HELP` and `# TYPE` lines.
pub fn head(out: &mut String, name: &str, help: &str, kind: &str) {
    let help = help.replace('\\', "\\\\").replace('\n', "\\n");
    out.push_str(&format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
}

/// `name="value"` pairs, joined by commas.
pub fn label_text<V: AsRef<str>>(names: &[&str], values: &[V]) -> String {
    let pair = |(name, value): (&&str, &V)| {
        let value = value.as_ref().replace('\\', "\\\\").replace('\n', "\\n").replace('"', "\\\"");
        format!("{name}=\"{value}\"")
    };
    names.iter().zip(values).map(pair).collect::<Vec<_>>().join(",")
}

/// Appends one sample line: `name{labels} value`. `labels` is a [`label_text`].
pub fn sample(out: &mut String, name: &str, labels: &str, value: f64) {
    let value = float_text(value);
    let written = match labels {
        "" => writeln!(out, "{name} {value}"),
        _ => writeln!(out, "{name}{{{labels}}} {value}"),
    };
    written.expect("writing to a String cannot fail");
}

/// Renders a family with one sample, whose value is measured for this scrape.
pub fn measured(name: &str, kind: &str, help: &str, labels: &str, value: f64) -> String {
    let mut out = String::new();
    head(&mut out, name, help, kind);
    sample(&mut out, name, labels, value);
    out
}
