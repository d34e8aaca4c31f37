//! The files that track the repair of a corrupt WAL or database: a marker that a repair is unfinished ([`DamageMarker`]),
//! the record of a failed read, and the times of earlier repairs.
//!
//! A member with a corrupt WAL writes the marker before it does anything else, and keeps it until it may vote again.
//! The marker is needed because the files may stop showing the corruption: for example, a database that was ahead of
//! the WAL, and so revealed lost entries, may become corrupt too.
//!
//! A failed read gets no marker, because files that can be read again have lost nothing. Every start reads them anew.

use crate::{DataDir, Layout, Marker};
use call::peer;
use disk::Lost;
use serde::{Deserialize, Serialize};
use std::{fmt, io, path::PathBuf};
use units::{Index, MemberId, Term};

/// The period within which repairs count toward `--quorate-repairs-per-hour`.
const HISTORY_MS: u64 = 3_600_000;

/// The IDs of a member and of its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ids {
    pub member_id: MemberId,
    pub cluster_id: u64,
}

/// The two copies of the data that a member keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Part {
    /// The write-ahead log. If it is corrupted, the member may have forgotten entries, a term or a vote.
    Log,
    /// The database file. If only this is corrupted, the member has forgotten nothing that raft relies on.
    Database,
}

impl Part {
    pub fn path(self, layout: &Layout) -> PathBuf {
        match self {
            Part::Log => layout.wal_dir.clone(),
            Part::Database => layout.backend(),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Part::Log => "log",
            Part::Database => "database",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    pub part: Part,
    /// The error that revealed the corruption, with the path of the file.
    pub evidence: String,
    /// True if a read has failed, but nothing shows that the data itself is corrupt.
    #[serde(skip)]
    pub is_failed_read: bool,
}

impl Damage {
    /// Describes corruption that `error` has revealed.
    pub fn new(part: Part, layout: &Layout, error: impl fmt::Display) -> Damage {
        Damage { part, evidence: format!("{}: {error}", part.path(layout).display()), is_failed_read: false }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_failed_read { "cannot be read" } else { "is corrupted" };
        write!(f, "the {} of this member {state}: {}", self.part, self.evidence)
    }
}

/// The evidence that a member may discard its corrupt WAL, and the IDs, term and membership with which it begins a new one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admission {
    pub member_id: MemberId,
    pub cluster_id: u64,
    /// The term in which the new WAL begins. The member must acknowledge no entry from the leader of an earlier term.
    pub term: Term,
    /// The index of an empty entry that the leader of `term` has committed without this member, to show that the cluster
    /// works without it. `None` if the leader is Go etcd, which cannot be asked to append such an entry.
    #[serde(default)]
    pub barrier: Option<Index>,
    pub members: Vec<peer::Member>,
}

impl Admission {
    pub fn ids(&self) -> Ids {
        Ids { member_id: self.member_id, cluster_id: self.cluster_id }
    }

    /// Validates this permission to discard the corrupt WAL. Returns what is wrong with it, or `None` if it is valid.
    /// `ids` are the member and cluster IDs found in the corrupt files, if any.
    pub fn flaw(&self, ids: Option<Ids>) -> Option<&'static str> {
        let is_own = |member: &peer::Member| member.id == self.member_id;
        if ids.is_some_and(|ids| ids != self.ids()) {
            Some("they belong to another member or cluster")
        } else if self.term == Term::ZERO || !self.members.iter().any(is_own) {
            Some("no leader has admitted this member")
        } else if self.members.iter().all(|member| member.is_learner || is_own(member)) {
            Some("no other voter has a copy")
        } else {
            None
        }
    }
}

/// The result of a finished repair task. The caller persists it with [`DataDir::advance`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The member may discard its corrupt WAL. The server exits, and the next start creates a new WAL.
    Admitted(Damage, Admission),
    /// Reading the WAL or the database has failed, but nothing shows corruption. The server exits, so that the next start
    /// reads the files again. `needs_refill` is true if a repair would have to discard the WAL too, because the peers are
    /// Go etcd and would not send a snapshot otherwise.
    ReadAgain {
        needs_refill: bool,
    },
    Repaired(Part),
}

/// The next stage of the repair of corrupt files. It is stored on disk, and each stage can be repeated after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The WAL is missing altogether. If it reappears, the repair is cancelled, because the WAL's volume may just have
    /// been unmounted.
    NoLog,
    Found,
    RemoveOldCopies,
    MoveAside,
    CreateLog,
    Refill,
}

/// The content of the marker file that records corruption of the WAL or the database. It exists until the repair has finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamageMarker {
    pub damage: Damage,
    pub stage: Stage,
    /// The latest evidence from the peers that this member may discard its WAL. If `stage` is before
    /// [`Stage::RemoveOldCopies`], it is left over from an earlier repair attempt, and is used only to learn the IDs of
    /// this member and its peers.
    pub admission: Option<Admission>,
}

/// The content of the file that records an I/O error in reading the WAL or the database. The file exists until a later
/// start reads the data successfully, or a repair has replaced the data.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FailedRead {
    pub evidence: String,
    /// True if reading the WAL or the database has failed during a startup, and not only while the member was running.
    pub has_failed_start: bool,
    /// True if a repair must discard the WAL too, because the peers are Go etcd and would not send a snapshot otherwise.
    /// Copied from [`Progress::ReadAgain`].
    pub needs_refill: bool,
}

impl DataDir {
    /// Records corruption that was found while the member ran. Returns false if it was recorded already, in which case
    /// a restart would only hit it again.
    pub fn record(&self, mut damage: Damage) -> io::Result<bool> {
        if damage.is_failed_read {
            self.note_failed_read(&FailedRead { evidence: damage.evidence, ..FailedRead::default() })?;
            return Ok(true);
        }

        let before = self.damage_marker()?;
        if let Some(before) = &before {
            // If an earlier repair of the WAL is unfinished, the member still lacks log entries. So keep the WAL recorded
            // as the corrupt part, whichever file has failed this time.
            if before.damage.part == Part::Log {
                damage.part = Part::Log;
            }
            if before.stage == Stage::Found && before.damage.part == damage.part {
                return Ok(false);
            }
        }

        self.write_damage_marker(&DamageMarker {
            damage,
            stage: Stage::Found,
            admission: before.and_then(|marker| marker.admission),
        })?;
        Ok(true)
    }

    /// Records the WAL as corrupt after the segment file being written has vanished. At the next start, other segments or a
    /// copy of that file could pass for a complete WAL, although they lack votes and entries.
    pub fn record_lost_segment(&self, lost: &Lost) -> io::Result<()> {
        // The directory in which corruption is recorded may have vanished too, even if `--wal-dir` keeps the WAL
        // elsewhere. Create it again if so.
        let dir = self.layout.member_dir();
        if !self.disk.exists(dir)? {
            self.disk.create_dir_all(dir)?;
            disk::ancestors::sync(&*self.disk, dir, 2)?;
        }
        self.record(Damage { part: Part::Log, evidence: lost.to_string(), is_failed_read: false }).map(drop)
    }

    pub fn advance(&self, progress: Progress, unix_ms: u64) -> io::Result<()> {
        match progress {
            Progress::ReadAgain { needs_refill: false } => Ok(()),
            Progress::ReadAgain { needs_refill } => {
                self.note_failed_read(&FailedRead { needs_refill, ..self.failed_read().unwrap_or_default() })
            }
            // The repair began because the WAL was missing, but the WAL has reappeared. Discard nothing: the next start
            // uses that WAL.
            Progress::Admitted(..) if self.is_log_back()? => Ok(()),
            Progress::Admitted(damage, admission) => {
                self.count_repair(unix_ms)?;
                self.write_damage_marker(&DamageMarker {
                    damage,
                    stage: Stage::RemoveOldCopies,
                    admission: Some(admission),
                })
            }
            Progress::Repaired(Part::Log) => self.end_repair(),
            Progress::Repaired(Part::Database) => {
                self.count_repair(unix_ms)?;
                // The database is repaired. But if the WAL has meanwhile been found corrupt, keep the marker file that
                // records it.
                let is_log_damaged =
                    |marker: DamageMarker| marker.stage == Stage::Found && marker.damage.part == Part::Log;
                if self.damage_marker()?.is_some_and(is_log_damaged) { Ok(()) } else { self.end_repair() }
            }
        }
    }

    /// Adds a repair to the history that limits the repairs per hour. Also clears the record of a failed read, since
    /// the repair replaces the unreadable files.
    fn count_repair(&self, unix_ms: u64) -> io::Result<()> {
        self.take_failed_read()?;
        let times: Vec<String> =
            self.recent_repairs(unix_ms)?.iter().chain([&unix_ms]).map(u64::to_string).collect();
        self.write(Marker::Repairs, times.join("\n").as_bytes())
    }

    /// Removes the temporary files on which a member runs during a repair.
    pub fn remove_scratch(&self) -> io::Result<()> {
        crate::switch::remove(&*self.disk, &self.layout.scratch().snap_dir)
    }

    fn end_repair(&self) -> io::Result<()> {
        self.remove(Marker::Damaged)?;
        self.remove_scratch()
    }

    /// True if a repair was begun because the WAL was missing ([`Stage::NoLog`]), but a WAL exists again.
    fn is_log_back(&self) -> io::Result<bool> {
        let was_missing = self.damage_marker()?.is_some_and(|marker| marker.stage == Stage::NoLog);
        Ok(was_missing && self.has_log()?)
    }

    /// Reads the marker file that records an unfinished repair. If the file cannot be parsed, assumes the worst case, a
    /// corrupt WAL.
    pub fn damage_marker(&self) -> io::Result<Option<DamageMarker>> {
        let path = self.layout.marker(Marker::Damaged);
        let unreadable = |error| DamageMarker {
            damage: Damage {
                part: Part::Log,
                evidence: format!("{}: {error}", path.display()),
                is_failed_read: false,
            },
            stage: Stage::Found,
            admission: None,
        };

        let bytes = self.read(Marker::Damaged)?;
        Ok(bytes.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_else(unreadable)))
    }

    pub fn write_damage_marker(&self, marker: &DamageMarker) -> io::Result<()> {
        self.write(Marker::Damaged, &serde_json::to_vec(marker)?)
    }

    /// Reads the file that records an earlier I/O error in reading the WAL or the database, if it exists. If that file is
    /// itself unreadable, returns a record with default fields.
    pub fn failed_read(&self) -> Option<FailedRead> {
        let bytes = self.read(Marker::FailedRead).unwrap_or(Some(Vec::new()));
        bytes.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_default())
    }

    pub fn note_failed_read(&self, note: &FailedRead) -> io::Result<()> {
        self.write(Marker::FailedRead, &serde_json::to_vec(note)?)
    }

    pub fn take_failed_read(&self) -> io::Result<Option<FailedRead>> {
        let note = self.failed_read();
        self.remove(Marker::FailedRead)?;
        Ok(note)
    }

    /// The times of the repairs in the last hour, in milliseconds since 1970.
    pub fn recent_repairs(&self, unix_ms: u64) -> io::Result<Vec<u64>> {
        Ok(self.repairs()?.into_iter().filter(|at| at.abs_diff(unix_ms) < HISTORY_MS).collect())
    }

    /// Returns the Unix milliseconds of the last repair and of those in the hour before it, oldest first.
    pub fn repairs(&self) -> io::Result<Vec<u64>> {
        Ok(self.read_text(Marker::Repairs)?.unwrap_or_default().lines().flat_map(str::parse).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that a `T` keeps every byte of `json`, and adds none.
    #[track_caller]
    fn pin<T: serde::Serialize + serde::de::DeserializeOwned>(json: &str) {
        let json: String = json.split_whitespace().collect();
        let value: T = serde_json::from_str(&json).unwrap();
        assert_eq!(serde_json::to_string(&value).unwrap(), json);
    }

    #[test]
    fn the_json_is_stable() {
        pin::<DamageMarker>(
            r#"{"damage":{"part":"log", "evidence":"e"}, "stage":"refill",
            "admission":{"member_id":1, "cluster_id":2, "term":3, "barrier":4,
            "members":[{"id":1, "peerURLs":["u"]}]}}"#,
        );
        pin::<DamageMarker>(
            r#"{"damage":{"part":"database", "evidence":"e"}, "stage":"found", "admission":null}"#,
        );
        pin::<Vec<Stage>>(
            r#"["no_log", "found", "remove_old_copies", "move_aside", "create_log", "refill"]"#,
        );
        pin::<FailedRead>(r#"{"evidence":"e", "has_failed_start":true, "needs_refill":true}"#);
    }
}
