//! Reads one source, and finds out how far it reaches and whether it is intact.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use backup::{Rebuilt, Target, Wanted};
use cobra::{complain, exit::Failure, flag::Flags};
use ctl::Directory;
use disk::{Disk, RealDisk};
use follow::{Replica, Scratch};
use jiff::Timestamp;
use member::restart::{
    Layout, outvoted_note,
    recover::{self, Origin, Remains},
};
use messages::log::Survivor;
use notation::os_error;
use terminal::{argument, line};

use crate::dialogue::refused;

/// The last kind wins among equally new sources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Running,
    File,
    Directory,
    Backup,
    /// The data in `--data-dir`.
    Own,
}

impl Kind {
    /// Classifies a value of `--from`.
    pub fn of(text: &str) -> Result<Kind, Failure> {
        let path = Path::new(text);
        match fs::metadata(path) {
            _ if text.contains("://") => Ok(Kind::Backup),
            Ok(found) if !found.is_dir() => Ok(Kind::File),
            Ok(_) if path.join("member").exists() => Ok(Kind::Directory),
            Ok(_) => Ok(Kind::Backup),
            Err(error) => Err(refused(format!("--from {}: {}", argument(text), os_error(&error)))),
        }
    }
}

pub struct Damage {
    /// The cause and the remedy, escaped.
    pub text: String,
    /// The index of the last entry that the source should have, or `u64::MAX` if that is unknown.
    pub end: u64,
}

/// Many fields: a plain report.
pub struct Source {
    pub name: String,
    pub kind: Kind,
    /// `None` if no part of the source can be used.
    pub facts: Option<Survivor>,
    /// The revision with all entries, also those that are not known to be committed.
    pub revision: i64,
    /// Clients may have seen this revision.
    pub revision_max: i64,
    pub as_of: Option<Timestamp>,
    pub damage: Option<Damage>,
    /// True if a majority has contradicted this data.
    pub is_outvoted: bool,
    /// True for the result of a restore that has never run. `facts` are then those of its source, with the new member added.
    pub is_unstarted: bool,
    /// `None` for a running member.
    pub remains: Option<Remains>,
    /// See [`Rebuilt::label`].
    pub label: Option<Vec<u8>>,
    /// The working copy that `remains` reads.
    copy: Option<Scratch>,
}

impl Source {
    fn new(name: &str, kind: Kind) -> Source {
        Source {
            name: name.to_owned(),
            kind,
            facts: None,
            revision: 0,
            revision_max: 0,
            as_of: None,
            damage: None,
            is_outvoted: false,
            is_unstarted: false,
            remains: None,
            label: None,
            copy: None,
        }
    }

    fn fill(&mut self, remains: Remains) {
        self.facts = Some(remains.survivor.clone());
        self.revision = remains.state.revision();
        self.revision_max = self.revision_max.max(self.revision);
        self.remains = Some(remains);
    }

    fn fill_from_copy(&mut self, replica: Replica, cluster_id: u64) -> Result<(), Failure> {
        let copy = replica.into_database().map_err(refused)?;
        let mut remains = recover::read_file(&RealDisk, &copy.path()).map_err(refused)?;
        remains.survivor.cluster_id = cluster_id;
        self.fill(remains);
        self.copy = Some(copy);
        Ok(())
    }

    /// True if nothing was ever stored, as in a member that has come back empty.
    pub fn is_blank(&self) -> bool {
        let is_used = |it: &Remains| it.state.auth().was_changed() || !it.state.leases().is_empty();
        self.revision <= 1 && !self.remains.as_ref().is_some_and(is_used)
    }

    pub fn running(endpoint: &str, survivor: Survivor) -> Source {
        let revision = survivor.revision;
        Source {
            facts: Some(survivor),
            revision,
            revision_max: revision,
            ..Source::new(endpoint, Kind::Running)
        }
    }

    /// Reads a stopped member. If its log is damaged, its database counts alone.
    pub fn directory(directory: &Directory, kind: Kind) -> Result<Source, Failure> {
        let (disk, layout): (Arc<dyn Disk>, _) = (Arc::new(RealDisk), directory.layout());
        let unusable = |error: recover::Error| {
            let advice =
                if matches!(error, recover::Error::InUse) { ". Stop that member first." } else { "" };
            refused(format!("{}: {error}{advice}", argument(&directory.data)))
        };
        let mut source = Source::new(&directory.data, kind);
        match recover::read_member(&disk, &layout) {
            Ok(remains) => source.fill(remains),
            Err(recover::Error::NoLog(_)) if !layout.backend().exists() => return Ok(source),
            Err(error) if error.is_damage() => {
                let remedy = match recover::read_file(&RealDisk, &layout.backend()) {
                    Ok(mut remains) => {
                        let ids = wal::find_metadata(&RealDisk, &layout.wal_dir).unwrap_or_default();
                        remains.survivor.cluster_id = ids.cluster_id();
                        source.fill(remains);
                        "Its database is intact, and counts without the log. If the log is elsewhere, give --wal-dir.".to_owned()
                    }
                    Err(_) if !layout.backend().exists() => "The log alone cannot be restored.".to_owned(),
                    Err(error) if error.is_damage() => salvage(&layout.backend()),
                    Err(error) => return Err(unusable(error)),
                };
                source.damage =
                    Some(Damage { text: format!("{}. {remedy}", line(error.to_string())), end: u64::MAX });
            }
            Err(error) => return Err(unusable(error)),
        }
        source.as_of = last_written(&layout);
        source.is_outvoted = outvoted_note::exists(&RealDisk, &layout).map_err(refused)?;
        source.notice_unstarted();
        Ok(source)
    }

    /// Lets a repeated restore compare its earlier result with the other sources.
    fn notice_unstarted(&mut self) {
        let origin = self.remains.as_ref().and_then(Remains::origin);
        if let Some((facts, Origin { point, members })) = self.facts.as_mut().zip(origin)
            && self.damage.is_none()
            && (facts.last.index, facts.revision) == (point.last.index + 1, point.revision)
        {
            facts.cluster_id = point.cluster_id;
            facts.members.extend(members);
            facts.last = point.last;
            facts.commit = point.last.index;
            facts.revision = point.old_revision;
            self.revision = point.old_revision;
            self.is_unstarted = true;
        }
    }

    pub fn file(name: &str, work_dir: &Path) -> Result<Source, Failure> {
        let (path, mut source) = (Path::new(name), Source::new(name, Kind::File));
        let file = fs::File::open(path)
            .map_err(|error| refused(format!("{}: {}", argument(name), os_error(&error))))?;
        if rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockShared)
            == Err(rustix::io::Errno::WOULDBLOCK)
        {
            return Err(refused(format!("{} is in use. Stop that member first.", argument(name))));
        }
        source.as_of = modified(path);
        match Replica::open_file(path, Scratch::new(work_dir).map_err(refused)?) {
            Ok(replica) => source.fill_from_copy(replica, 0)?,
            Err(follow::Error::File { reason, .. }) => {
                source.damage =
                    Some(Damage { text: format!("{}. {}", line(reason), salvage(path)), end: u64::MAX });
            }
            Err(error) => return Err(refused(error)),
        }
        Ok(source)
    }

    /// Rebuilds the wanted state. A damaged backup gives the latest state that works.
    pub fn backup(url: &str, wanted: Wanted<'_>, flags: &Flags) -> Result<Source, Failure> {
        let (store, mut source) = (backup::Source::open(url, flags)?, Source::new(url, Kind::Backup));
        let unusable = |error: backup::Error| refused(format!("{}: {error}", argument(url)));
        let rebuilt = match store.rebuild(wanted) {
            Err(error) if error.is_damage() => {
                let (part, end) = store.rebuild_intact_part(wanted).map_err(unusable)?;
                let works = part.as_ref().map_or(
                    "No part of it works.".to_owned(),
                    |Rebuilt { replayed, .. }| {
                        let (time, revision) =
                            (backup::moment::show(replayed.time), replayed.replica.revision());
                        format!("The latest moment that works is {time}, at revision {revision}.")
                    },
                );
                let text = format!("{}. {works}", error.to_string().trim_end_matches('.'));
                if wanted.target != Target::Latest {
                    return Err(refused(text));
                }
                source.damage = Some(Damage { text, end });
                part
            }
            rebuilt => Some(rebuilt.map_err(unusable)?),
        };
        if let Some(Rebuilt { replayed, label, revision_max, hides_history }) = rebuilt {
            if hides_history {
                complain!(
                    "Warning: the store has older data that this state does not continue; see `quorate backup list`."
                );
            }
            source.as_of = Some(replayed.time);
            source.label = Some(label);
            source.revision_max = revision_max;
            source.fill_from_copy(replayed.replica, replayed.chain.cluster_id)?;
        }
        Ok(source)
    }
}

fn salvage(file: &Path) -> String {
    let file = argument(file.display().to_string());
    format!(
        "If nothing better is left, `quorate salvage {file} --output salvaged.db` makes a source of its intact pages."
    )
}

fn modified(path: impl AsRef<Path>) -> Option<Timestamp> {
    fs::metadata(path).ok()?.modified().ok()?.try_into().ok()
}

fn last_written(layout: &Layout) -> Option<Timestamp> {
    let segment: Option<PathBuf> =
        wal::segment_names(&RealDisk, &layout.wal_dir).ok()?.pop().map(|name| layout.wal_dir.join(name));
    modified(segment.unwrap_or_else(|| layout.backend()))
}
