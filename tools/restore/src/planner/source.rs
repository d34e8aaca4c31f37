//! One source of a restore: how far it reaches, and whether it is intact.

use std::{path::Path, sync::Arc};

use cobra::exit::Failure;
use data_dir::{DataDir, Marker};
use disk::RealDisk;
use follow::{Scratch, snapshot::with_reader};
use member::restart::recover::{self, Fate, Origin, RecoveryPoint, Remains};
use messages::log::{EntryId, Peer, Survivor};
use terminal::{Progress, argument, line};
use units::{Index, MemberId};
use wal::Record;

use super::Directory;
use cobra::exit::refused;

/// The place that a source is read from. Among equally new sources, the last kind wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A running member. It ranks lowest, because it can be restored only on its own host.
    Running,
    /// A snapshot or a database file.
    File,
    /// The data directory of another stopped member.
    Directory,
    /// A continuous backup.
    Backup,
    /// Data that was in `--data-dir` before a restore which is now repeated or corrected.
    Replaced,
    /// The data in `--data-dir`.
    Own,
}

impl Kind {
    /// True for a source in `--from`.
    pub(super) fn is_given(self) -> bool {
        matches!(self, Kind::File | Kind::Directory | Kind::Backup)
    }

    /// True for this host's data, whether it is in use or set aside.
    pub(super) fn is_in_data_dir(self) -> bool {
        matches!(self, Kind::Replaced | Kind::Own)
    }
}

/// A member, file or backup that could be restored.
///
/// `data` and `damage` are independent: an empty directory has neither, and a partly readable source has both.
pub struct Source {
    pub name: String,
    pub kind: Kind,
    /// `None` if no part of the source can be used.
    pub data: Option<Data>,
    pub damage: Option<Damage>,
    pub backup: Option<BackupInfo>,
    /// The working copy that `data` reads. Dropping it deletes the file.
    pub copy: Option<Scratch>,
}

pub struct Damage {
    /// The cause and the remedy, escaped.
    pub text: String,
    /// The index of the last entry that the source should have, if that is known.
    pub end: Option<Index>,
}

/// The facts that only a continuous backup has. A file has no reliable age, since it may have been downloaded.
pub struct BackupInfo {
    pub time: String,
    pub age: String,
    /// The highest revision in the store.
    pub revision_max: i64,
    /// True if the store may have data that this state does not continue.
    pub has_other_history: bool,
    /// Tells the next writer which history the restored cluster continues.
    pub label: Vec<u8>,
}

/// The readable part of a source.
pub struct Data {
    /// The IDs, the position of the log, and the membership.
    pub facts: Survivor,
    /// The end of its history, including the entries that are not known to be committed.
    pub point: RecoveryPoint,
    /// The record of the last restore that this data has gone through.
    pub origin: Option<Origin>,
    /// True if its log begins with `etcdutl snapshot restore`, which leaves no record of what was abandoned.
    pub is_from_etcdutl: bool,
    /// The keys and the rest of the state machine; `None` for a running member.
    pub remains: Option<Remains>,
}

impl Data {
    pub fn of_files(remains: Remains) -> Result<Data, recover::Error> {
        let mut progress = Progress::bytes("hashing the keys", 0);
        let point = remains.point(&mut |done, total| progress.set(done, total))?;
        Ok(Data {
            facts: remains.survivor.clone(),
            point,
            origin: remains.origin(),
            is_from_etcdutl: false,
            remains: Some(remains),
        })
    }

    #[allow(clippy::misnamed_getters, reason = "a point names its revisions as a restored cluster sees them")]
    pub fn revision(&self) -> i64 {
        self.point.old_revision
    }

    /// True for a running member, whose keys cannot be compared.
    pub(super) fn is_running(&self) -> bool {
        self.remains.is_none()
    }

    pub(super) fn may_be_auto(&self) -> bool {
        self.remains
            .as_ref()
            .is_none_or(|it| it.state.members().iter().any(|member| member.attributes.is_auto))
    }

    /// True if nothing was ever stored, as in a member that has come back empty.
    pub fn is_blank(&self) -> bool {
        let is_used = |it: &Remains| it.state.auth().was_changed() || !it.state.leases().is_empty();
        self.revision() <= 1 && !self.remains.as_ref().is_some_and(is_used)
    }

    /// The restore that has made this data, if no client has changed it since.
    pub fn unchanged_origin(&self) -> Option<&Origin> {
        self.origin.as_ref().filter(|Origin { point, .. }| {
            point.revision == self.revision() && (point.digest.is_none() || point.digest == self.point.digest)
        })
    }

    /// The point at which a client has last changed this data, which a restore does not move.
    pub fn last_write(&self) -> &RecoveryPoint {
        self.unchanged_origin().map_or(&self.point, |origin| &origin.point)
    }

    /// False for a backup, and for a database without its log.
    pub fn is_member(&self) -> bool {
        self.facts.member_id != MemberId::NONE
    }

    /// True for the result of a restore that has got neither a write nor a second voter.
    pub fn is_just_restored(&self) -> bool {
        self.unchanged_origin().is_some() && self.voters().count() == 1
    }

    pub fn voters(&self) -> impl Iterator<Item = &Peer> {
        self.facts.members.iter().filter(|peer| peer.is_voter)
    }

    /// The members, or those of the old cluster while none of them has joined.
    pub fn hosts(&self) -> &[Peer] {
        match &self.origin {
            Some(origin) if self.is_just_restored() => &origin.members,
            _ => &self.facts.members,
        }
    }

    /// The points of all restores that this data has gone through, and then its own.
    pub fn points(&self) -> impl Iterator<Item = &RecoveryPoint> {
        self.origin.iter().flat_map(Origin::points).chain([&self.point])
    }

    pub fn kept_points(&self) -> impl Iterator<Item = &RecoveryPoint> {
        self.points().filter(|point| point.fate == Fate::Kept)
    }
}

impl Source {
    pub fn new(name: &str, kind: Kind) -> Source {
        Source { name: name.to_owned(), kind, data: None, damage: None, backup: None, copy: None }
    }

    pub fn running(endpoint: &str, facts: Survivor) -> Source {
        let data = Data {
            point: RecoveryPoint::of_log(&facts),
            facts,
            origin: None,
            is_from_etcdutl: false,
            remains: None,
        };
        Source { data: Some(data), ..Source::new(endpoint, Kind::Running) }
    }

    /// Reads `--data-dir`. A command that corrects an earlier one also gets the data which that one has set aside.
    pub fn of_host(root: &Directory) -> Result<Vec<Source>, Failure> {
        let mut sources: Vec<Source> = Vec::new();
        let mut next = Some(root.clone());
        // With a wrong `--wal-dir`, a command leaves the old log where it was.
        let mut leftover_wal = None;

        // A directory that was read already ends the walk, so that it cannot loop.
        while let Some(directory) = next.take_if(|it| sources.iter().all(|read| read.name != it.data)) {
            let source =
                Source::directory(&directory, if sources.is_empty() { Kind::Own } else { Kind::Replaced })?;

            if let Some(data) = &source.data {
                let has_other_log = !data.is_member() && directory.log_ids().is_some();
                if has_other_log {
                    leftover_wal = Some(directory.layout().wal_dir.display().to_string());
                }
                if has_other_log || data.is_just_restored() {
                    next = directory.replaced(root, leftover_wal.clone());
                }
            }
            sources.push(source);
        }

        // `--use DIR` must still mean the data that it has meant in the first command.
        if let [own, .., Source { data: Some(_), .. }] = &mut sources[..] {
            own.name = Path::new(&root.data).join("member").display().to_string();
        }
        Ok(sources)
    }

    /// Reads a stopped member. If its log cannot be used, its database counts alone.
    pub fn directory(directory: &Directory, kind: Kind) -> Result<Source, Failure> {
        let layout = directory.layout();
        let mut source = Source::new(&directory.data, kind);
        let busy = |error, advice| refused(format!("{}: {error}. {advice}", argument(&directory.data)));

        let read = |disk: &_, layout: &_| with_reader(|reader| reader.member(disk, layout));
        match directory.with_large_stack(read).and_then(Data::of_files) {
            Ok(data) => source.data = Some(data),
            Err(recover::Error::NoLog(_)) if !layout.backend().exists() => {}
            Err(error @ recover::Error::InUse) => return Err(busy(error, "Stop that member first.")),
            Err(error @ recover::Error::Unfinished) => {
                return Err(busy(error, "Run the command with this --data-dir, and without --dry-run."));
            }
            Err(error) => {
                let remedy = match database_alone(directory) {
                    Ok(data) => {
                        source.data = Some(data);
                        "Its database is intact, and is used without the WAL. If the WAL is elsewhere, give its --wal-dir.".to_owned()
                    }
                    Err(error @ recover::Error::InUse) => return Err(busy(error, "Stop that member first.")),
                    Err(_) if !layout.backend().exists() => "No database was found.".to_owned(),
                    Err(_) => salvage_advice(&layout.backend()),
                };
                source.damage =
                    Some(Damage { text: format!("{}. {remedy}", line(error.to_string())), end: None });
            }
        }

        let dir = DataDir { disk: Arc::new(RealDisk), layout: layout.clone() };
        if let Some(database) = dir.database_before_repair().map_err(refused)? {
            let text = format!(
                "its repair is not finished. The database from before the repair may be the newest source, \
                 so add `--from {}`.",
                argument(database.display().to_string())
            );
            source.damage.get_or_insert(Damage { text, end: None });
        }

        // A source on which its member does not start is no survivor, even if all that is left can be read.
        let flaw = source.data.as_ref().and_then(|data| data.remains.as_ref()?.flaw.as_ref());
        let mark = layout
            .marker(Marker::Damaged)
            .exists()
            .then(|| "its member has marked it as corrupted".to_owned());
        if let Some(cause) = flaw.map(ToString::to_string).or(mark) {
            let text = format!("{}. The part that can be read is used.", line(cause));
            source.damage.get_or_insert(Damage { text, end: None });
        }

        if let Some(Data { facts, is_from_etcdutl, .. }) = &mut source.data {
            *is_from_etcdutl = begins_with_etcdutl(&layout.wal_dir);

            facts.data_dir = Some(directory.data.clone());
            facts.wal_dir.clone_from(&directory.wal);
            if dir.has(Marker::Differs).map_err(refused)? {
                facts.suspects.push(facts.member_id);
            }
        }
        Ok(source)
    }
}

/// True if the log has a snapshot in the first term, in which no leader exists. Only the records of that term are read.
fn begins_with_etcdutl(wal_dir: &Path) -> bool {
    let mut has_snapshot = false;
    let _ends_early = wal::visit_records(&RealDisk, wal_dir, |record| {
        match record {
            Record::Snapshot(snapshot) => has_snapshot |= snapshot.raft_term() == EntryId::FIRST.term,
            Record::Entry(entry) if entry.raft_term() > EntryId::FIRST.term => {
                return Err(None::<wal::Error>);
            }
            _ => {}
        }
        Ok(())
    });
    has_snapshot
}

fn database_alone(directory: &Directory) -> Result<Data, recover::Error> {
    let mut remains = recover::read_file(&RealDisk, &directory.layout().backend())?;

    // The log may be that of another cluster.
    if let Some(ids) = directory.log_ids()
        && remains.survivor.peer(ids.member_id()).is_some()
    {
        remains.survivor.member_id = ids.member_id();
        remains.survivor.cluster_id = ids.cluster_id();
    }
    Data::of_files(remains)
}

/// A source that has data.
pub struct Candidate<'a> {
    /// The position among all sources.
    pub at: usize,
    pub source: &'a Source,
    pub data: &'a Data,
}

pub fn candidates(sources: &[Source]) -> impl Iterator<Item = Candidate<'_>> {
    sources
        .iter()
        .enumerate()
        .filter_map(|(at, source)| Some(Candidate { at, source, data: source.data.as_ref()? }))
}

/// The advice for a damaged database file.
pub fn salvage_advice(file: &Path) -> String {
    let file = argument(file.display().to_string());
    format!(
        "If nothing better is left, `quorate salvage {file} --output salvaged.db` builds a snapshot from its intact pages."
    )
}
