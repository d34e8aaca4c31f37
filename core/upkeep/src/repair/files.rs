//! The durable side of a repair: the [`DamageMarker`], the note of a failed read, and the times of earlier repairs.
//!
//! A member with a damaged log writes the marker before it does anything else, and keeps it until it may vote again.
//! The files may stop showing the damage, for example when the database that was ahead of the log is damaged too.
//!
//! A failed read gets no marker, because files that can be read again have lost nothing. Every start reads them anew.

use call::peer;
use disk::{Disk, Lost, small_file};
use member::{
    Cause, Fault, Part,
    log_writer::LogWriter,
    restart::{
        Layout, checks_note,
        damaged::{self, Ids},
        markers, outvoted_note,
    },
};
use serde::{Deserialize, Serialize};
use std::{fmt, io, path::PathBuf, sync::Arc};
use units::{Index, MemberId, Term};

/// Repairs count towards their limit for this long.
const HISTORY_MS: u64 = 3_600_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    pub part: Part,
    /// The error that showed the damage, with its file.
    pub evidence: String,
    /// True if the only evidence is a failed read.
    #[serde(skip)]
    pub is_failed_read: bool,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_failed_read { "cannot be read" } else { "is damaged" };
        write!(f, "the {} of this member {state}: {}", self.part, self.evidence)
    }
}

/// The facts with which a member begins a new log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admission {
    pub member_id: MemberId,
    pub cluster_id: u64,
    /// The member must acknowledge nothing from an earlier term.
    pub term: Term,
    /// The index of the entry of that term that the leader has committed without the member, if it has appended one.
    #[serde(default)]
    pub barrier: Option<Index>,
    pub members: Vec<peer::Member>,
}

impl Admission {
    pub(super) fn ids(&self) -> Ids {
        Ids { member_id: self.member_id, cluster_id: self.cluster_id }
    }

    /// The reason why this does not justify giving up a log with these IDs of its member and cluster, if there is one.
    pub(super) fn flaw(&self, ids: Option<Ids>) -> Option<&'static str> {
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

/// The end of a task, which the driver passes to [`Files::advance`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The server then exits with a request to start again.
    Admitted(Damage, Admission),
    /// The only evidence is a failed read, and the server exits to let another start read the files again.
    /// `needs_refill` is true if the others would send a database only to a member without a log.
    ReadAgain {
        needs_refill: bool,
    },
    Repaired(Part),
}

/// The work that comes next. Each stage can be repeated after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stage {
    /// There is no log at all. The marker is void if one appears, because its volume may just have been unmounted.
    NoLog,
    Found,
    RemoveOldCopies,
    MoveAside,
    CreateLog,
    Refill,
}

/// The content of the file that says that a repair is unfinished.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct DamageMarker {
    pub damage: Damage,
    pub stage: Stage,
    /// The latest admission. Before [`Stage::RemoveOldCopies`] it is out of date, and only tells whom to ask.
    pub admission: Option<Admission>,
}

/// The note of a failed read, which lasts until a start has read the files or a repair has replaced them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct FailedRead {
    pub evidence: String,
    /// True if a start has met the error too.
    pub has_failed_start: bool,
    /// See [`Progress::ReadAgain`].
    pub needs_refill: bool,
}

#[derive(Clone, Debug)]
pub struct Files {
    pub disk: Arc<dyn Disk>,
    pub layout: Layout,
}

impl Files {
    /// Describes the damage that a fault shows, or returns `None` if the fault has another cause.
    pub fn damage(&self, fault: &Fault) -> Option<Damage> {
        let (part, is_failed_read) = match fault.cause() {
            Cause::Damage(part) => (part, false),
            Cause::FailedRead(part) => (part, true),
            Cause::Environment | Cause::Bug => return None,
        };
        Some(Damage { part, evidence: format!("{}: {fault}", self.path(part).display()), is_failed_read })
    }

    pub(super) fn path(&self, part: Part) -> PathBuf {
        if part == Part::Log { self.layout.wal_dir.clone() } else { self.layout.backend() }
    }

    /// Records damage that was found while the member ran. Returns false if it was recorded already. Another start would
    /// then only meet it again.
    pub fn record(&self, mut damage: Damage) -> io::Result<bool> {
        if damage.is_failed_read {
            self.note_failed_read(&FailedRead { evidence: damage.evidence, ..FailedRead::default() })?;
            return Ok(true);
        }

        let before = self.read_marker()?;
        if let Some(before) = &before {
            // A member that has not finished a refill is still short of its log, whatever else is damaged.
            if before.damage.part == Part::Log {
                damage.part = Part::Log;
            }
            if before.stage == Stage::Found && before.damage.part == damage.part {
                return Ok(false);
            }
        }

        self.write_marker(&DamageMarker {
            damage,
            stage: Stage::Found,
            admission: before.and_then(|marker| marker.admission),
        })?;
        Ok(true)
    }

    /// Records the loss of the open segment as damage, if other segments or a copy are left. They may look like a whole
    /// log, although they lack votes and entries. A start notices an empty or a restored directory by itself.
    pub fn record_lost_segment(&self, lost: &Lost, log: &LogWriter) -> io::Result<()> {
        if !log.may_remain() {
            return Ok(());
        }

        // With `--wal-dir`, the marker's directory may be lost too.
        let dir = disk::ancestors::parent(&self.layout.snap_dir);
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
            // The next start takes the log that has appeared.
            Progress::Admitted(..) if self.is_log_back()? => Ok(()),
            Progress::Admitted(damage, admission) => {
                self.count_repair(unix_ms)?;
                self.write_marker(&DamageMarker {
                    damage,
                    stage: Stage::RemoveOldCopies,
                    admission: Some(admission),
                })
            }
            Progress::Repaired(Part::Log) => self.end_repair(),
            Progress::Repaired(Part::Database) => {
                self.count_repair(unix_ms)?;
                // Damage to the log may have been recorded since the database arrived.
                let is_log_damaged =
                    |marker: DamageMarker| marker.stage == Stage::Found && marker.damage.part == Part::Log;
                if self.read_marker()?.is_some_and(is_log_damaged) { Ok(()) } else { self.end_repair() }
            }
        }
    }

    /// Records that files are given up, and with them any that could not be read.
    fn count_repair(&self, unix_ms: u64) -> io::Result<()> {
        self.take_failed_read()?;
        let times: Vec<String> =
            self.recent_repairs(unix_ms)?.iter().chain([&unix_ms]).map(u64::to_string).collect();
        small_file::replace(&*self.disk, &self.history_path(), times.join("\n").as_bytes())
    }

    fn end_repair(&self) -> io::Result<()> {
        self.remove_marker()?;
        damaged::remove_scratch(&*self.disk, &self.layout)
    }

    /// See [`Stage::NoLog`].
    pub(super) fn is_log_back(&self) -> io::Result<bool> {
        let was_missing = self.read_marker()?.is_some_and(|marker| marker.stage == Stage::NoLog);
        Ok(was_missing && wal::Wal::exists(&*self.disk, &self.layout.wal_dir).map_err(io::Error::other)?)
    }

    /// A marker that cannot be parsed counts as damage to the log, which is the worst that it could have said.
    pub(super) fn read_marker(&self) -> io::Result<Option<DamageMarker>> {
        let path = self.layout.damage_marker();
        let unreadable = |error| DamageMarker {
            damage: Damage {
                part: Part::Log,
                evidence: format!("{}: {error}", path.display()),
                is_failed_read: false,
            },
            stage: Stage::Found,
            admission: None,
        };

        let bytes = small_file::read(&*self.disk, &path)?;
        Ok(bytes.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_else(unreadable)))
    }

    pub(super) fn write_marker(&self, marker: &DamageMarker) -> io::Result<()> {
        small_file::replace(&*self.disk, &self.layout.damage_marker(), &serde_json::to_vec(marker)?)
    }

    pub(super) fn remove_marker(&self) -> io::Result<()> {
        small_file::remove(&*self.disk, &self.layout.damage_marker())
    }

    fn failed_read_path(&self) -> PathBuf {
        self.layout.snap_dir.with_file_name(markers::FAILED_READ)
    }

    /// A note that cannot be read itself has no details.
    pub(super) fn failed_read(&self) -> Option<FailedRead> {
        let bytes = small_file::read(&*self.disk, &self.failed_read_path()).unwrap_or(Some(Vec::new()));
        bytes.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_default())
    }

    pub(super) fn note_failed_read(&self, note: &FailedRead) -> io::Result<()> {
        small_file::replace(&*self.disk, &self.failed_read_path(), &serde_json::to_vec(note)?)
    }

    pub(super) fn take_failed_read(&self) -> io::Result<Option<FailedRead>> {
        let note = self.failed_read();
        small_file::remove(&*self.disk, &self.failed_read_path())?;
        Ok(note)
    }

    /// Records [`crate::Event::Outvoted`].
    pub fn note_outvoted(&self, is_outvoted: bool) -> io::Result<()> {
        outvoted_note::set(&*self.disk, &self.layout, is_outvoted)
    }

    /// Records [`crate::Event::ChecksChosen`].
    pub fn note_checks(&self, choice: messages::apply_checks::Choice) -> io::Result<()> {
        checks_note::write(&*self.disk, &self.layout, choice)
    }

    fn history_path(&self) -> PathBuf {
        self.layout.snap_dir.with_file_name(markers::REPAIRS)
    }

    /// The times of the repairs in the last hour, in milliseconds since 1970.
    pub(super) fn recent_repairs(&self, unix_ms: u64) -> io::Result<Vec<u64>> {
        Ok(self.repairs()?.into_iter().filter(|at| at.abs_diff(unix_ms) < HISTORY_MS).collect())
    }

    /// Returns the Unix milliseconds of the last repair and of those in the hour before it, oldest first.
    pub fn repairs(&self) -> io::Result<Vec<u64>> {
        let bytes = small_file::read(&*self.disk, &self.history_path())?.unwrap_or_default();
        Ok(String::from_utf8_lossy(&bytes).lines().flat_map(str::parse).collect())
    }
}
