//! The account of a salvage.

use std::ops::RangeInclusive;

use terminal::counted;

use crate::{rows::Rows, tables::Condition};

#[derive(Debug, Default)]
pub struct Report {
    pub revision: i64,
    pub compacted: Option<i64>,
    pub keys: u64,
    /// The number of keys from pages without a checksum.
    pub unchecked_keys: u64,
    /// Revisions that lack rows.
    pub lost: Vec<RangeInclusive<i64>>,
    /// Revisions that may lack rows.
    pub unknown: Vec<RangeInclusive<i64>>,
    pub maybe_deleted: Vec<Vec<u8>>,
    pub without_lease: Vec<Vec<u8>>,
    /// Leases, users and roles.
    pub tables: [TableSummary; 3],
    /// Authentication is off in the snapshot, although it may have been on in the file.
    pub may_open_cluster: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct TableSummary {
    pub noun: &'static str,
    pub count: u64,
    pub condition: Condition,
}

impl Report {
    pub fn of(rows: &Rows, revision: i64) -> Report {
        let clip = |ranges: Vec<RangeInclusive<i64>>| {
            ranges
                .iter()
                .map(|range| *range.start()..=revision.min(*range.end()))
                .filter(|range| !range.is_empty())
                .collect()
        };

        let (lost, unknown) = rows.gaps();
        Report {
            revision,
            compacted: rows.compacted,
            lost: clip(lost),
            unknown: clip(unknown),
            ..Report::default()
        }
    }

    pub fn text(&self) -> String {
        let Report { revision, keys, .. } = *self;
        let counts = self.tables.map(|table| counted(table.count, table.noun)).join(", ");
        let mut text = format!("Salvaged at revision {revision}: {}, {counts}.\n", counted(keys, "key"));

        text +=
            &format!("Lost: any write after revision {revision}, and the earlier versions of all keys.\n");
        if let Some(first) = self.lost.first() {
            text += &format!(
                "Lost: writes at {}. Their keys are missing, outdated, or present although they were deleted.\n",
                revisions(&self.lost)
            );
            text +=
                &format!("  --revision {} gives the state before the first lost write.\n", first.start() - 1);
        }
        if self.may_open_cluster {
            text += "Lost: the user root, or whether authentication was enabled. AUTHENTICATION IS OFF in the snapshot.\n";
        }
        text += &key_list("Lost: the leases of these keys, so the keys will not expire", &self.without_lease);

        for TableSummary { noun, count, condition } in self.tables {
            match condition {
                Condition::Incomplete => text += &format!("Lost: an unknown number of {noun}s.\n"),
                Condition::Unproved if count > 0 => {
                    text += &format!("Doubtful: the {noun}s may be from a different moment than the keys.\n")
                }
                _ => {}
            }
        }

        if !self.unknown.is_empty() {
            text += &format!(
                "Doubtful: keys that were written at {} may be missing or outdated.\n",
                revisions(&self.unknown)
            );
        }
        if self.unchecked_keys > 0 {
            text += &format!(
                "Doubtful: the values of {}, because Go etcd's pages have no checksums.\n",
                counted(self.unchecked_keys, "key")
            );
        }
        let before =
            self.compacted.map(|revision| format!(" at or before revision {revision}")).unwrap_or_default();
        text + &key_list(
            &format!("Doubtful: these keys may have been changed or deleted{before}"),
            &self.maybe_deleted,
        )
    }
}

fn revisions(ranges: &[RangeInclusive<i64>]) -> String {
    let show = |range: &RangeInclusive<i64>| match (range.start(), range.end()) {
        (start, end) if start == end => start.to_string(),
        (start, end) => format!("{start} to {end}"),
    };
    format!("revision {}", ranges.iter().map(show).collect::<Vec<_>>().join(", "))
}

fn key_list(heading: &str, keys: &[Vec<u8>]) -> String {
    let mut lines: Vec<String> = keys.iter().map(|key| format!("  {}\n", terminal::name(key))).collect();
    lines.sort_unstable();
    if keys.is_empty() { String::new() } else { format!("{heading}:\n{}", lines.concat()) }
}
