//! A sample of the keys that differ between members. It holds no value.

use proto::mvccpb::KeyValue;
use serde::Serialize;
use terminal::{Raw, counted, name};

/// The most keys in a sample, so that it fits on a screen with the steps.
const SAMPLE_KEYS_MAX: usize = 20;

#[derive(Clone, Debug, Default, Serialize)]
pub struct KeyComparison {
    /// One member of each side.
    pub members: Vec<String>,
    /// The revision at which each of `members` was read. Empty if none was.
    pub revisions: Vec<i64>,
    /// True if a write may have reached only some of `members` when they were read.
    pub writes_in_flight: bool,
    pub compared: u64,
    pub differing: u64,
    /// Keys that differ only in their revisions come last: one lost write shifts the revisions of all later ones.
    pub sample: Vec<DifferingKey>,
    /// The reason if not all keys were compared.
    pub stopped: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct DifferingKey {
    pub key: Raw,
    pub difference: Difference,
    /// One for each member; `None` if it lacks the key.
    pub sides: Vec<Option<Metadata>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Difference {
    Missing,
    Value,
    Lease,
    Revisions,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Metadata {
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
}

impl KeyComparison {
    /// Compares the members' rows of one key.
    pub(crate) fn add(&mut self, rows: &[Option<KeyValue>]) {
        let present = || rows.iter().flatten();
        let Some(first) = present().next() else { return };
        self.compared += 1;

        let difference = if rows.contains(&None) {
            Difference::Missing
        } else if present().any(|row| row.value != first.value) {
            Difference::Value
        } else if present().any(|row| row.lease != first.lease) {
            Difference::Lease
        } else if present().any(|row| row != first) {
            Difference::Revisions
        } else {
            return;
        };
        self.differing += 1;

        let metadata = |&KeyValue { create_revision, mod_revision, version, .. }: &KeyValue| Metadata {
            create_revision,
            mod_revision,
            version,
        };
        let sides = rows.iter().map(|row| row.as_ref().map(metadata)).collect();
        self.sample.push(DifferingKey { key: Raw(first.key.to_vec()), difference, sides });
        self.sample.sort_by_key(|key| key.difference == Difference::Revisions);
        self.sample.truncate(SAMPLE_KEYS_MAX);
    }

    /// A summary, a line for each key of the sample, and the limits of the result.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        if let (0, Some(reason)) = (self.compared, &self.stopped) {
            return vec![format!("The keys were not compared: {reason}.")];
        }

        let read = self.members.iter().zip(&self.revisions).map(|(it, at)| format!("{it} at revision {at}"));
        let result = match self.differing {
            0 if self.stopped.is_some() => "none differs.".into(),
            0 => "the current keys are equal, so any difference in the keys is in their history.".into(),
            1 => "1 differs.".into(),
            count if count > self.sample.len() as u64 => {
                format!("{count} differ, of which {} are listed below.", self.sample.len())
            }
            count => format!("{count} differ."),
        };
        let keys = counted(self.compared, "key");
        let read = read.collect::<Vec<_>>().join(" and ");

        let mut lines = vec![format!("Compared {keys} of {read}: {result}")];
        lines.extend(self.sample.iter().map(|key| self.describe(key)));
        lines.extend(self.stopped.iter().map(|reason| format!("The comparison stopped early: {reason}.")));
        if self.writes_in_flight && self.differing > 0 {
            lines.push(
                "Clients wrote during the comparison, so a key that changed during it may be falsely \
                 reported as different."
                    .into(),
            );
        }
        lines
    }

    fn describe(&self, key: &DifferingKey) -> String {
        let sides = self.members.iter().zip(&key.sides).map(|(member, side)| match side {
            Some(it) => format!(
                "{member} created {}, modified {}, version {}",
                it.create_revision, it.mod_revision, it.version
            ),
            None => format!("{member} lacks it"),
        });
        let difference = match key.difference {
            Difference::Missing => "missing",
            Difference::Value => "value differs",
            Difference::Lease => "lease differs",
            Difference::Revisions => "same value",
        };
        format!("  key {} ({difference}): {}", name(&key.key), sides.collect::<Vec<_>>().join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(key: &str, value: &'static str, mod_revision: i64) -> KeyValue {
        let key = key.to_owned().into();
        let value = value.into();
        KeyValue { key, value, create_revision: 2, mod_revision, version: 1, lease: 0 }
    }

    fn empty() -> KeyComparison {
        KeyComparison { members: vec!["m1".into(), "m3".into()], revisions: vec![9, 8], ..Default::default() }
    }

    #[test]
    fn shifted_revisions_do_not_displace_other_differences() {
        let mut keys = empty();
        (0..30).for_each(|n| keys.add(&[5, 4].map(|at| Some(row(&format!("a{n}"), "hidden", at)))));
        keys.add(&[Some(row("b\x1b\n", "hidden", 3)), None]);
        keys.add(&["hidden", "hidden too"].map(|value| Some(row("c", value, 2))));
        keys.add(&[0, 7].map(|lease| Some(KeyValue { lease, ..row("d", "", 2) })));
        let lines = keys.lines();
        assert_eq!(
            lines[..5],
            [
                "Compared 33 keys of m1 at revision 9 and m3 at revision 8: 33 differ, of which 20 are listed below.",
                r#"  key "b\x1b\n" (missing): m1 created 2, modified 3, version 1; m3 lacks it"#,
                "  key c (value differs): m1 created 2, modified 2, version 1; m3 created 2, modified 2, version 1",
                "  key d (lease differs): m1 created 2, modified 2, version 1; m3 created 2, modified 2, version 1",
                "  key a0 (same value): m1 created 2, modified 5, version 1; m3 created 2, modified 4, version 1",
            ]
        );
        assert_eq!(lines.len(), 21);
        assert!(!terminal::json(&keys).contains("hidden"));
    }

    #[test]
    fn only_a_complete_comparison_calls_the_keys_equal() {
        let mut keys = KeyComparison { stopped: Some("late".into()), ..empty() };
        assert_eq!(keys.lines(), ["The keys were not compared: late."]);
        keys.add(&[2, 2].map(|at| Some(row("a", "", at))));
        assert!(keys.lines().join(" ").ends_with(": none differs. The comparison stopped early: late."));
        keys.stopped = None;
        assert!(keys.lines()[0].ends_with("is in their history."));
    }
}
