//! Prometheus' text format.

use std::fmt::{Display, Write};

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
pub fn sample(out: &mut String, name: &str, labels: &str, value: impl Display) {
    let written = match labels {
        "" => writeln!(out, "{name} {value}"),
        _ => writeln!(out, "{name}{{{labels}}} {value}"),
    };
    written.expect("writing to a String cannot fail");
}
