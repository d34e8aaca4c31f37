//! The findings of a trial, as text and as JSON.

use std::collections::BTreeMap;

use follow::Kind;
use serde::Serialize;
use units::Index;

use crate::coverage::Coverage;

const NOT_TESTED: &str = "Not tested: peer traffic, TLS, reads, watches and the expiry of leases. \
                          Leases and users are applied, but the hash covers only keys.";

#[derive(Default, Serialize)]
pub struct Verdict {
    pub seconds: u64,
    /// More than one means that the member's log broke off, and that the entries up to the next were not replayed.
    pub snapshots: u64,
    pub first_revision: i64,
    /// The last revision whose hashes were equal.
    pub equal_revision: i64,
    pub hashes_compared: u64,
    /// The replayed revisions that an equal hash covers, and all of them.
    pub writes_compared: u64,
    pub writes: u64,
    #[serde(flatten)]
    pub coverage: Coverage,
    pub requests: BTreeMap<Kind, u64>,
    pub difference: Option<Difference>,
}

#[derive(Serialize)]
pub struct Difference {
    pub what: String,
    /// The first revision that is known to differ.
    pub revision: i64,
    /// The entry that made this revision in Quorate, and its kind.
    pub entry: Option<Index>,
    pub kind: Option<Kind>,
    /// The first entry after the last equal revision; `None` if no revision was found to be equal.
    pub since_entry: Option<Index>,
}

impl Verdict {
    pub fn on_snapshot(&mut self, revision: i64) {
        if self.snapshots == 0 {
            self.first_revision = revision;
        }
        self.coverage.on_snapshot(revision, self.snapshots == 0);
        self.snapshots += 1;
    }

    pub fn on_entry(&mut self, kind: Kind, is_write: bool) {
        if is_write {
            self.writes += 1;
            self.coverage.on_write();
        }
        *self.requests.entry(kind).or_default() += 1;
    }

    pub fn on_equal(&mut self, revision: i64) {
        self.equal_revision = revision;
        self.hashes_compared += 1;
        self.writes_compared += self.coverage.on_equal(revision);
    }

    fn entries(&self) -> u64 {
        self.requests.values().sum()
    }

    pub fn progress(&self) -> String {
        format!("Equal at revision {}, after {} entries.", self.equal_revision, self.entries())
    }

    pub fn json(&self) -> String {
        serde_json::to_string(self).expect("it has only text and numbers")
    }

    pub fn text(&self) -> String {
        let mut text = format!(
            "Replayed {} entries in {} s, from revision {}:\n",
            self.entries(),
            self.seconds,
            self.first_revision
        );
        let mut kinds: Vec<_> = self.requests.iter().collect();
        kinds.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        for (kind, count) in kinds {
            text += &format!("{count:>12}  {kind}\n");
        }

        text += &format!(
            "Equal hashes: {}. They cover {} of {} writes.\n",
            self.hashes_compared, self.writes_compared, self.writes
        );
        if self.snapshots > 1 {
            text += &format!(
                "The trial could not follow the member's WAL without a gap, so it took {} snapshots and skipped some entries.\n",
                self.snapshots
            );
        }
        if !self.coverage.complete && self.difference.is_none() {
            text += &self.coverage.text();
        }

        let verdict = match &self.difference {
            Some(difference) => difference.text(),
            None if self.writes_compared == 0 => "NONE: no write was replayed and compared.".into(),
            None if !self.coverage.complete => {
                "INCOMPLETE: no difference in the part that was compared.".into()
            }
            None => format!("no difference, up to revision {}.", self.equal_revision),
        };
        format!("{text}{NOT_TESTED}\nVerdict: {verdict}\n")
    }
}

impl Difference {
    fn text(&self) -> String {
        let Difference { what, revision, entry, kind, since_entry } = self;
        let kind = kind.map(|kind| format!(" ({kind})")).unwrap_or_default();
        let place = match (*since_entry, *entry) {
            (Some(since), Some(entry)) if since < entry => {
                format!("The first entry that differs is between {since} and {entry}{kind}.")
            }
            (Some(since), None) => format!("The first entry that differs is {since}, or a later one."),
            (None, Some(entry)) if !kind.is_empty() => {
                format!("The first entry that differs is {entry}{kind}, or an earlier one.")
            }
            (_, Some(entry)) => format!("The first entry that differs is {entry}{kind}."),
            (None, None) => {
                "The first entry that differs is older than the entries that the trial remembers.".into()
            }
        };

        format!(
            "DIFFERENT at revision {revision}: {what}.\n{place} `quorate dump-logs --start-index` shows entries."
        )
    }
}
