//! The lines in which two values differ.

use std::time::{Duration, Instant};

use serde::Serialize;
use similar::{Algorithm, ChangeTag, capture_diff_slices_deadline, group_diff_ops};

use crate::value::Value;

/// The unchanged lines that are shown on each side of a change.
const CONTEXT_LINES: usize = 3;
/// Further lines of a value are compared as one, which bounds the memory.
const LINES_MAX: usize = 200_000;
/// After this time, the search settles for a difference that is correct, but not the shortest.
const SEARCH_TIME: Duration = Duration::from_millis(200);

/// A line of a difference. Its text is escaped for a terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    Unchanged(String),
    Removed(String),
    Added(String),
    /// Stands for unchanged lines between two changes.
    Gap,
}

impl std::fmt::Display for Line {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Line::Unchanged(text) => write!(out, "  {text}"),
            Line::Removed(text) => write!(out, "- {text}"),
            Line::Added(text) => write!(out, "+ {text}"),
            Line::Gap => out.write_str("…"),
        }
    }
}

impl Serialize for Line {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// `None` stands for a key that does not exist.
pub fn difference(old: Option<&Value>, new: Option<&Value>) -> Vec<Line> {
    let [old, new] =
        [old, new].map(|value| value.map(|value| value.lines_up_to(LINES_MAX)).unwrap_or_default());
    let operations =
        capture_diff_slices_deadline(Algorithm::Myers, &old, &new, Some(Instant::now() + SEARCH_TIME));

    let mut lines = Vec::new();
    for group in group_diff_ops(operations, CONTEXT_LINES) {
        if !lines.is_empty() {
            lines.push(Line::Gap);
        }
        let changes = group.iter().flat_map(|operation| operation.iter_changes(&old, &new));
        lines.extend(changes.map(|change| match change.tag() {
            ChangeTag::Equal => Line::Unchanged(change.value()),
            ChangeTag::Delete => Line::Removed(change.value()),
            ChangeTag::Insert => Line::Added(change.value()),
        }));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn between(old: &str, new: &str) -> String {
        let [old, new] = [old, new].map(|text| Value::Text { text: text.replace(' ', "\n") });
        difference(Some(&old), Some(&new)).iter().map(Line::to_string).collect::<Vec<_>>().join("|")
    }

    #[test]
    fn distant_changes_are_shown_apart() {
        assert_eq!(between("a b", "a b"), "");
        assert_eq!(
            between("a 1 2 3 4 5 6 7", "\x1b 1 2 3 4 5 6 7 z"),
            r"- a|+ \x1b|  1|  2|  3|…|  5|  6|  7|+ z"
        );
    }
}
