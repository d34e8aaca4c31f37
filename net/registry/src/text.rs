//! Prometheus' text format.

use notation::float_text;

/// Room for the usual labels of a series.
const LABEL_TEXT_BYTES: usize = 128;

/// Appends the `# HELP` and `# TYPE` lines.
pub fn head(out: &mut String, name: &str, help: &str, kind: &str) {
    let help = help.replace('\\', "\\\\").replace('\n', "\\n");
    out.push_str(&format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
}

/// `name="value"` pairs, joined by commas.
pub fn label_text<V: AsRef<str>>(names: &[&str], values: &[V]) -> String {
    let mut text = String::with_capacity(LABEL_TEXT_BYTES);
    for (name, value) in names.iter().zip(values) {
        text.extend([if text.is_empty() { "" } else { "," }, name, "=\""]);
        for character in value.as_ref().chars() {
            match character {
                '\\' | '"' => text.extend(['\\', character]),
                '\n' => text.push_str("\\n"),
                _ => text.push(character),
            }
        }
        text.push('"');
    }
    text
}

/// Appends one sample line: `name{labels} value`. `labels` is a [`label_text`].
pub fn sample(out: &mut String, name: &str, labels: &str, value: f64) {
    let [open, close] = if labels.is_empty() { ["", " "] } else { ["{", "} "] };
    out.extend([name, open, labels, close, &float_text(value), "\n"]);
}

/// Renders a family with one sample, whose value is measured for this scrape.
pub fn measured(name: &str, kind: &str, help: &str, labels: &str, value: f64) -> String {
    let mut out = String::new();
    head(&mut out, name, help, kind);
    sample(&mut out, name, labels, value);
    out
}
