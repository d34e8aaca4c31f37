//! Opens a data directory that may be corrupt, or in the middle of a repair.
//!
//! `tests/models/barrier.pml` checks the term and vote with which a new log begins.

use super::{
    Plan, Task,
    contacts::of_member,
    files::{Admission, Damage, DamageMarker, FailedRead, Files, Stage},
    refill::Refill,
};
use crate::stale_watches;
use call::peer;
use member::{
    Fault, Part,
    restart::{
        self, Bootstrap, Opened, checks_note,
        damaged::{self, Ids},
        outvoted_note,
    },
};
use proto::raftpb::HardState;
use wal::Wal;

#[derive(Clone, Debug)]
pub struct StartOptions {
    pub bolt: bolt::Options,
    pub state: state::Options,
    /// `--force-new-cluster`.
    pub forces_new_cluster: bool,
    /// The number of repairs that may begin within an hour. With 0, a member with corrupt files exits.
    pub repairs_max: usize,
    pub unix_ms: u64,
    /// The peer URLs of the other members according to the flags.
    pub seeds: Vec<Vec<String>>,
}

/// What the startup has found in the data directory, for [`crate::Upkeep`].
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The repair to run, if the WAL or the database is corrupt.
    pub repair: Option<Plan>,
    /// True if this member's data was known to differ from the majority's before this start. [`outvoted_note`] stores that fact.
    pub is_outvoted: bool,
    /// The Unix time of this start, if it has read the member's files successfully after an earlier read had failed.
    pub read_again_unix_ms: Option<u64>,
    /// The stored choice of which Go release's permission checks the member applies. Stored by [`checks_note`].
    pub apply_checks: Option<messages::apply_checks::Choice>,
    /// For this many more milliseconds, the member cancels any watch that starts at a future revision. That is done for a
    /// while after a snapshot restore, because such a watch probably resumes from a revision of before the restore.
    pub cancels_watches_ms: u64,
    /// The peer URLs of the other members according to the flags. Copied from [`StartOptions::seeds`].
    pub seeds: Vec<Vec<String>>,
}

/// The reason why a member does not repair itself, with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Obstacle {
    #[error(
        "No other voter has a copy. Run `quorate restore` with this --data-dir, and with --from for any backup; it \
         uses what is intact"
    )]
    Alone,
    #[error(
        "--quorate-repair is off. Start the member with --quorate-repair=true, or replace it with `quorate member replace`"
    )]
    Disabled,
    #[error(
        "It was repaired {0} times within an hour (--quorate-repairs-per-hour), so its disk is probably failing. \
         Replace the disk, then the member with `quorate member replace`"
    )]
    TooOften(usize),
    #[error(
        "Its files do not say which member it is, and no other member does either (cluster {cluster_id:x} has no \
         member at --initial-advertise-peer-urls). Start the other members and then this one, or replace it with \
         `quorate member replace`"
    )]
    Unidentified { cluster_id: u64 },
    /// This member's ID and cluster ID cannot be read from its corrupt files, and no peer has supplied them yet. The
    /// caller should retry [`open`], which also reads the files again.
    #[error("Its files do not say which member it is, and no intact member answers")]
    NoAnswer,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error("{damage}. {}{obstacle}", if .damage.is_failed_read { "Start it again once its storage works. If the error stays: " } else { "" })]
    Unrepaired { damage: Damage, obstacle: Obstacle },
}

impl From<std::io::Error> for StartError {
    fn from(error: std::io::Error) -> StartError {
        StartError::Fault(error.into())
    }
}

/// Opens the data directory like [`restart::open`]. If the data is corrupt, returns a plan for the repair, and a member
/// that runs on empty scratch files.
///
/// `identify` asks the members at the given URLs for the IDs of this member and of its cluster. It is called only if
/// the IDs cannot be read from the corrupt files.
pub fn open(
    files: &Files,
    options: &StartOptions,
    beginning: impl FnMut() -> Result<Bootstrap, restart::Error>,
    identify: impl FnOnce(&[String]) -> Result<Ids, Obstacle>,
) -> Result<(Opened, Findings), StartError> {
    let (opened, repair) = open_or_plan(files, options, beginning, identify)?;

    let is_read = repair.as_ref().is_none_or(|plan| !plan.damage.is_failed_read);
    let passed = if is_read { files.take_failed_read()? } else { None };
    if repair.is_none()
        && let Some(FailedRead { evidence, .. }) = &passed
    {
        damaged::remove_scratch(&*files.disk, &files.layout)?;
        log::warn!(
            error = evidence.as_str(), see = "docs/recovery.md";
            "a read had failed, but this member's files have now passed their check; going on with them"
        );
    }

    let findings = Findings {
        repair,
        is_outvoted: outvoted_note::exists(&*files.disk, &files.layout)?,
        read_again_unix_ms: passed.map(|_| options.unix_ms),
        apply_checks: checks_note::read(&*files.disk, &files.layout),
        cancels_watches_ms: stale_watches::time_left_ms(
            &*files.disk,
            &files.layout,
            &opened,
            options.unix_ms,
        )?,
        seeds: options.seeds.clone(),
    };
    Ok((opened, findings))
}

fn open_or_plan(
    files: &Files,
    options: &StartOptions,
    mut beginning: impl FnMut() -> Result<Bootstrap, restart::Error>,
    identify: impl FnOnce(&[String]) -> Result<Ids, Obstacle>,
) -> Result<(Opened, Option<Plan>), StartError> {
    let disk = &files.disk;
    let layout = &files.layout;
    restart::recover::finish(&**disk, layout)?;
    if files.is_log_back()? {
        files.remove_marker()?;
    }

    let marker = files.read_marker()?;
    let admission = marker.as_ref().and_then(|marker| marker.admission.clone());
    let is_refilling =
        marker.as_ref().is_some_and(|marker| marker.stage > Stage::Found && admission.is_some());
    if !is_refilling
        && !options.forces_new_cluster
        && let Some(DamageMarker { damage, .. }) = marker.clone()
    {
        // A marker file records the data as corrupt. But data that a newer etcd release has written can be mistaken for
        // corrupt. Such data is intact and must not be replaced, so fail instead of repairing it.
        if let Err(newer @ restart::Error::NewerData(_)) = restart::check_release(&**disk, layout) {
            return Err(Fault::from(newer).into());
        }
        return begin(files, options, damage, admission, identify);
    }

    let mut attempt = || {
        let bolt = options.bolt.clone();
        let state = options.state.clone();
        let opened = match files.read_marker()? {
            _ if options.forces_new_cluster => {
                restart::open_as_new_cluster(disk, layout, bolt, state, &mut beginning)
                    .inspect_err(log_not_forced)
                    .and_then(|opened| Ok(files.remove_marker().map(|()| (opened, None))?))
            }
            Some(DamageMarker { damage, stage, admission: Some(admission) }) => {
                open_for_refill(files, options, damage, stage, admission)
                    .map(|(opened, plan)| (opened, Some(plan)))
            }
            _ => restart::open(disk, layout, bolt, state, &mut beginning).map(|opened| (opened, None)),
        };
        opened.map_err(Fault::from)
    };

    // A failed read may be transient and is no proof of corruption, so try to open the files a second time.
    let outcome =
        attempt().or_else(|fault| match files.damage(&fault).filter(|damage| damage.is_failed_read) {
            Some(damage) if files.failed_read().is_none() => {
                files.record(damage).map_err(Fault::from).and_then(|_| attempt())
            }
            Some(_) => attempt(),
            None => Err(fault),
        });

    outcome.or_else(|fault| {
        let damage = files.damage(&fault).ok_or(fault)?;
        // If a repair of the WAL is unfinished, the member still lacks log entries. So repair the WAL, whichever file
        // has failed this time.
        let part =
            marker.map(|marker| marker.damage.part).filter(|part| *part == Part::Log).unwrap_or(damage.part);
        begin(files, options, Damage { part, ..damage }, admission, identify)
    })
}

/// Logs etcd's line for a `--force-new-cluster` that fails because the database is ahead of the log.
fn log_not_forced(error: &restart::Error) {
    if let restart::Error::LogEndsEarly { last, needed, .. } = *error {
        log::error!(
            "adjusted-commit-index" = needed, "last-wal-entry-index" = last;
            "adjusted commit index is ahead of the last WAL entry"
        );
    }
}

fn has_log(files: &Files) -> Result<bool, Fault> {
    Ok(Wal::exists(&*files.disk, &files.layout.wal_dir)?)
}

/// Begins a repair: chooses its first task, and opens the scratch files that it needs. Fails if a repair is impossible
/// or forbidden.
fn begin(
    files: &Files,
    options: &StartOptions,
    mut damage: Damage,
    admission: Option<Admission>,
    identify: impl FnOnce(&[String]) -> Result<Ids, Obstacle>,
) -> Result<(Opened, Option<Plan>), StartError> {
    let disk = &files.disk;
    let layout = &files.layout;
    log::error!(
        path:% = files.path(damage.part).display(), part:% = damage.part, error = damage.evidence, see = "docs/recovery.md";
        "this member's data cannot be used"
    );

    let KnownMembers { ids, contacts, is_alone } = known_members(files, options, admission);
    let recent = files.recent_repairs(options.unix_ms)?.len();
    let obstacle = match options.repairs_max {
        _ if is_alone || options.forces_new_cluster => Some(Obstacle::Alone),
        0 => Some(Obstacle::Disabled),
        max => (recent >= max).then_some(Obstacle::TooOften(recent)),
    };
    if let Some(obstacle) = obstacle {
        return refuse(files, damage, obstacle);
    }

    if damage.is_failed_read && files.failed_read().is_some_and(|note| note.needs_refill) {
        damage.part = Part::Log;
    }

    if damage.part == Part::Database {
        let opened = damaged::open_without_database(disk, layout, options.state.clone());
        match opened.and_then(|opened| Ok((damaged::is_sole_voter(&opened)?, opened))).map_err(Fault::from) {
            Ok((true, opened)) => {
                // Close the temporary database before its directory is removed: NFS and SMB cannot remove a directory
                // with an open file.
                drop(opened);
                return refuse(files, damage, Obstacle::Alone);
            }
            Ok((false, opened)) => {
                let plan = plan(files, damage, Task::Database(Default::default()), contacts)?;
                return Ok((opened, Some(plan)));
            }
            Err(fault) => {
                let further = files.damage(&fault).ok_or(fault)?;
                let evidence = format!("{}; {}", damage.evidence, further.evidence);
                // Both the database and the WAL have failed. If either failure is only a read error, treat the whole as
                // one, so that a later start tries again. That start needs no repair if the database is readable by then.
                let is_failed_read = damage.is_failed_read || further.is_failed_read;
                damage = Damage { part: Part::Log, evidence, is_failed_read };
            }
        }
    }

    // From here on the WAL counts as corrupt. Its files stay untouched until the other members have shown that they can
    // commit without this one.
    let urls: Vec<String> = contacts.iter().flat_map(|contact| contact.peer_urls.clone()).collect();
    let ids = match ids {
        _ if urls.is_empty() => Err(Obstacle::Alone),
        Some(ids) => Ok(ids),
        None => identify(&urls),
    };
    match ids {
        Ok(ids) => {
            record_log_damage(files, &damage)?;
            let opened =
                damaged::open_without_data(disk, layout, options.state.clone(), ids).map_err(Fault::from)?;
            Ok((opened, Some(plan(files, damage, Task::Admission(Default::default()), contacts)?)))
        }
        Err(obstacle) => refuse(files, damage, obstacle),
    }
}

fn plan(files: &Files, damage: Damage, task: Task, contacts: Vec<peer::Member>) -> std::io::Result<Plan> {
    let waits = damage.is_failed_read && !files.failed_read().is_some_and(|note| note.has_failed_start);
    if waits {
        files.note_failed_read(&FailedRead {
            evidence: damage.evidence.clone(),
            has_failed_start: true,
            needs_refill: false,
        })?;
    }
    Ok(Plan { damage, task, contacts, waits })
}

/// Writes the marker file that records a corrupt WAL. No marker is written for a mere read error. Nor is one written if
/// the member has no data at all, because its next start asks the cluster again anyway.
fn record_log_damage(files: &Files, damage: &Damage) -> Result<(), Fault> {
    if damage.is_failed_read {
        return Ok(());
    }

    if has_log(files)? || files.read_marker()?.is_some_and(|marker| marker.stage != Stage::NoLog) {
        files.record(damage.clone())?;
    } else if !files.disk.list(&files.layout.snap_dir)?.is_empty() {
        files.write_marker(&DamageMarker { damage: damage.clone(), stage: Stage::NoLog, admission: None })?;
    }
    Ok(())
}

/// The membership, as far as it is known from the corrupt files, the marker of an earlier repair, and the flags.
struct KnownMembers {
    /// The IDs of this member and of its cluster.
    ids: Option<Ids>,
    contacts: Vec<peer::Member>,
    /// True if the member lists found on disk show that the cluster has no other voter from which to copy data.
    is_alone: bool,
}

fn known_members(files: &Files, options: &StartOptions, admission: Option<Admission>) -> KnownMembers {
    let salvage = damaged::salvage(&*files.disk, &files.layout);
    let ids = salvage.ids.or(admission.as_ref().map(Admission::ids));
    let mut members: Vec<peer::Member> = salvage.members.iter().map(of_member).collect();
    members.extend(admission.into_iter().flat_map(|admission| admission.members));

    let is_alone = match ids {
        Some(Ids { member_id: own, .. }) => {
            !members.is_empty() && members.iter().all(|member| member.is_learner || member.id == own)
        }
        None => members.len() == 1,
    };

    members.extend(
        options.seeds.iter().map(|urls| peer::Member { peer_urls: urls.clone(), ..Default::default() }),
    );
    KnownMembers { ids, contacts: members, is_alone }
}

fn refuse<T>(files: &Files, damage: Damage, obstacle: Obstacle) -> Result<T, StartError> {
    damaged::remove_scratch(&*files.disk, &files.layout)?;
    // A sole voter has no peer to repair its database from, so no repair would ever remove the marker file that records
    // the corruption. Remove the marker here, so that the next start checks the files anew.
    if matches!(obstacle, Obstacle::Alone)
        && files.read_marker()?.is_some_and(|marker| marker.damage.part == Part::Database)
    {
        files.remove_marker()?;
    }
    Err(StartError::Unrepaired { damage, obstacle })
}

/// Moves the corrupt files aside and opens a new WAL, once the other members have shown that this is safe. Resumes at `stage`.
fn open_for_refill(
    files: &Files,
    options: &StartOptions,
    damage: Damage,
    mut stage: Stage,
    admission: Admission,
) -> Result<(Opened, Plan), restart::Error> {
    let disk = &files.disk;
    let layout = &files.layout;
    let reach = |stage| {
        files
            .write_marker(&DamageMarker { damage: damage.clone(), stage, admission: Some(admission.clone()) })
            .map(|()| stage)
    };

    // `admission`, the permission to discard the WAL, was read from a file. So validate it again before any data is moved.
    if stage <= Stage::MoveAside
        && let Some(reason) = admission.flaw(damaged::salvage(&**disk, layout).ids)
    {
        return Err(restart::Error::WrongAdmission {
            mark: layout.damage_marker().display().to_string(),
            reason,
        });
    }

    if stage == Stage::RemoveOldCopies {
        damaged::remove_scratch(&**disk, layout)?;
        damaged::remove_copies(&**disk, layout)?;
        stage = reach(Stage::MoveAside)?;
    }
    if stage == Stage::MoveAside {
        damaged::set_all_aside(&**disk, layout)?;
        log::warn!(
            log:% = layout.wal_dir.join(wal::DAMAGED_DIR).display(), database:% = layout.snap_dir.join(wal::DAMAGED_DIR).display();
            "moved the damaged files aside; they stay until the next repair, and can be deleted"
        );
        stage = reach(Stage::CreateLog)?;
    }

    let Admission { member_id, cluster_id, term, .. } = admission;
    let beginning = || match stage {
        Stage::CreateLog => Ok(Bootstrap::Join { member_id, cluster_id }),
        _ => Err(wal::Error::FileNotFound.into()),
    };
    let mut opened = restart::open(disk, layout, options.bolt.clone(), options.state.clone(), beginning)?;

    if opened.log.hard_state.raft_term() < term {
        // Record a vote for itself, so that the member votes for nobody else in this term. It may have voted before it
        // lost its WAL.
        opened.log.hard_state = HardState::new(term, member_id, opened.log.hard_state.commit_index());
        opened.wal.append_state(&opened.log.hard_state);
        opened.wal.sync()?;
    }

    if stage == Stage::CreateLog {
        reach(Stage::Refill)?;
    }

    let plan = Plan {
        damage: damage.clone(),
        task: Task::Refill(Refill::new(&admission)),
        contacts: admission.members.clone(),
        waits: false,
    };
    Ok((opened, plan))
}
