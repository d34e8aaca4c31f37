//! The durable side of a repair: the *mark*, and the times of earlier repairs.
//!
//! A member with a damaged log is marked before it does anything else, and until it may vote again. The files may stop
//! showing the damage, for example when the database that was ahead of the log is damaged too.

use call::peer;
use disk::{Disk, small_file};
use member::{
    Cause, Fault, Part,
    restart::{Layout, damaged},
};
use serde::{Deserialize, Serialize};
use std::{fmt, io, path::PathBuf, sync::Arc};

/// Repairs count towards their limit for this long.
const HISTORY_MS: u64 = 3_600_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    pub part: Part,
    /// The error that showed the damage, with its file.
    pub evidence: String,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} of this member is damaged: {}", self.part, self.evidence)
    }
}

/// The facts with which a member begins a new log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admission {
    pub member_id: u64,
    pub cluster_id: u64,
    /// The member must acknowledge nothing from an earlier term.
    pub term: u64,
    pub members: Vec<peer::Member>,
}

/// The end of a task, which the driver passes to [`Files::advance`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The server then exits with a request to start again.
    Admitted(Damage, Admission),
    Repaired(Part),
}

/// The work that comes next. Each stage can be repeated after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stage {
    /// There is no log at all. The mark is void if one appears, because its volume may just have been unmounted.
    NoLog,
    Found,
    RemoveOldCopies,
    MoveAside,
    CreateLog,
    Refill,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Mark {
    pub damage: Damage,
    pub stage: Stage,
    /// The latest admission. Before [`Stage::RemoveOldCopies`] it is out of date, and only tells whom to ask.
    pub admission: Option<Admission>,
}

#[derive(Clone, Debug)]
pub struct Files {
    pub disk: Arc<dyn Disk>,
    pub layout: Layout,
}

impl Files {
    /// Describes the damage that a fault shows, or returns `None` if the fault has another cause.
    pub fn damage(&self, fault: &Fault) -> Option<Damage> {
        let Cause::Damage(part) = fault.cause() else { return None };
        Some(Damage { part, evidence: format!("{}: {fault}", self.path(part).display()) })
    }

    pub(super) fn path(&self, part: Part) -> PathBuf {
        if part == Part::Log { self.layout.wal_dir.clone() } else { self.layout.backend() }
    }

    /// Marks damage that was found while the member ran. Returns false if it was marked already. Another start would
    /// then only meet it again.
    pub fn record(&self, mut damage: Damage) -> io::Result<bool> {
        let before = self.read_mark()?;
        if let Some(before) = &before {
            // A member that has not finished a refill is still short of its log, whatever else is damaged.
            if before.damage.part == Part::Log {
                damage.part = Part::Log;
            }
            if before.stage == Stage::Found && before.damage.part == damage.part {
                return Ok(false);
            }
        }
        self.write_mark(&Mark {
            damage,
            stage: Stage::Found,
            admission: before.and_then(|mark| mark.admission),
        })?;
        Ok(true)
    }

    pub fn advance(&self, progress: Progress, unix_ms: u64) -> io::Result<()> {
        if progress != Progress::Repaired(Part::Log) {
            let times: Vec<String> =
                self.recent_repairs(unix_ms)?.iter().chain([&unix_ms]).map(u64::to_string).collect();
            small_file::replace(&*self.disk, &self.history_path(), times.join("\n").as_bytes())?;
        }
        match progress {
            Progress::Admitted(damage, admission) => {
                self.write_mark(&Mark { damage, stage: Stage::RemoveOldCopies, admission: Some(admission) })
            }
            // Damage to the log may have been marked since the database arrived.
            Progress::Repaired(part) => match self.read_mark()? {
                Some(mark)
                    if mark.stage == Stage::Found && mark.damage.part == Part::Log && part != Part::Log =>
                {
                    Ok(())
                }
                _ => self.remove_mark().and_then(|()| damaged::remove_stand_in(&*self.disk, &self.layout)),
            },
        }
    }

    pub(super) fn read_mark(&self) -> io::Result<Option<Mark>> {
        let path = self.layout.damage_mark();
        let unreadable = |error| Mark {
            damage: Damage { part: Part::Log, evidence: format!("{}: {error}", path.display()) },
            stage: Stage::Found,
            admission: None,
        };
        let bytes = small_file::read(&*self.disk, &path)?;
        Ok(bytes.map(|bytes| serde_json::from_slice(&bytes).unwrap_or_else(unreadable)))
    }

    pub(super) fn write_mark(&self, mark: &Mark) -> io::Result<()> {
        small_file::replace(&*self.disk, &self.layout.damage_mark(), &serde_json::to_vec(mark)?)
    }

    pub(super) fn remove_mark(&self) -> io::Result<()> {
        small_file::remove(&*self.disk, &self.layout.damage_mark())
    }

    fn history_path(&self) -> PathBuf {
        self.layout.snap_dir.with_file_name("repairs")
    }

    /// The times of the repairs in the last hour, in milliseconds since 1970.
    pub(super) fn recent_repairs(&self, unix_ms: u64) -> io::Result<Vec<u64>> {
        let bytes = small_file::read(&*self.disk, &self.history_path())?.unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        Ok(text
            .lines()
            .flat_map(str::parse)
            .filter(|at_ms: &u64| at_ms.abs_diff(unix_ms) < HISTORY_MS)
            .collect())
    }
}
