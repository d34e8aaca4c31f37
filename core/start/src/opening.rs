//! Opens the data directory in the way that was decided, and changes its markers to match.
//!
//! `tests/models/barrier.pml` checks the term and vote with which a new log begins, and `tests/models/founding.pml` the end of a ticket.

use crate::{Flags, InitialState, Opening};
use call::peer;
use data_dir::{Admission, Damage, DamageMarker, DataDir, FailedRead, Found, Ids, Marker, Old, Part, Stage};
use member::{
    Fault,
    restart::{self, Bootstrap, Opened, damaged},
};
use proto::raftpb::HardState;
use std::io;
use upkeep::{Findings, repair::Plan, stale_watches};

/// The settings with which the data is opened.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub bolt: bolt::Options,
    pub state: state::Options,
    pub unix_ms: u64,
}

/// A member whose data is open.
#[derive(Debug)]
pub struct Started {
    pub opened: Opened,
    pub findings: Findings,
    /// The other members of the running cluster that this member joins.
    pub remotes: Vec<peer::Member>,
}

pub(crate) enum Attempt {
    Started(Box<Started>),
    Damaged(Damage),
    /// The WAL shows no other voter, so a corrupt database cannot be fetched.
    SoleVoter,
}

pub(crate) struct Opener<'a> {
    pub dir: &'a DataDir,
    pub flags: &'a Flags,
    pub options: &'a Options,
    pub found: &'a Found,
}

impl Opener<'_> {
    /// Fails only for another cause than corruption or a failed read.
    pub fn attempt(&self, opening: &Opening) -> Result<Attempt, Fault> {
        let fault = match self.open(opening) {
            Ok(Some((opened, repair))) => {
                return Ok(Attempt::Started(Box::new(self.finish(opening, opened, repair)?)));
            }
            Ok(None) => return Ok(Attempt::SoleVoter),
            Err(error) => Fault::from(error),
        };

        let further = fault.damage(&self.dir.layout).ok_or(fault)?;
        match opening {
            // Both the database and the WAL have failed. If either failure is only a read error, treat the whole as one, so
            // that a later start tries again. That start needs no repair if the database is readable by then.
            Opening::FetchDatabase { damage, .. } => Ok(Attempt::Damaged(Damage {
                part: Part::Log,
                evidence: format!("{}; {}", damage.evidence, further.evidence),
                is_failed_read: damage.is_failed_read || further.is_failed_read,
            })),
            // This opening has only created temporary files, and another attempt would do the same.
            Opening::AwaitAdmission { .. } => Err(io::Error::other(further.evidence).into()),
            Opening::Create(_) | Opening::Resume | Opening::Force | Opening::Refill { .. } => {
                Ok(Attempt::Damaged(further))
            }
        }
    }

    /// Returns `None` for [`Attempt::SoleVoter`].
    fn open(&self, opening: &Opening) -> Result<Option<(Opened, Option<Plan>)>, restart::Error> {
        let Opener { dir, flags, options, .. } = self;
        dir.disk.create_dir_all(&dir.layout.snap_dir)?;

        // Record the flag before there is a WAL on which it could act at the next start.
        if !matches!(opening, Opening::Force) {
            dir.set(Marker::ForceUsed, flags.forces_new_cluster)?;
        }

        Ok(Some(match opening {
            Opening::Create(beginning) => {
                // These markers can only be left over from another member's data.
                dir.remove(Marker::Forced)?;
                dir.remove(Marker::Damaged)?;
                (self.open_files(Some(beginning.bootstrap.clone()))?, None)
            }
            Opening::Resume => (self.open_files(None)?, None),
            Opening::Force => (self.force()?, None),
            Opening::FetchDatabase { damage, contacts } => {
                let opened = damaged::open_without_database(dir, options.state.clone())?;
                if damaged::is_sole_voter(&opened)? {
                    // NFS and SMB cannot remove a directory with an open file.
                    drop(opened);
                    dir.remove_scratch()?;
                    return Ok(None);
                }
                (opened, Some(Plan::fetch_database(damage.clone(), contacts.clone(), self.waits(damage)?)))
            }
            Opening::AwaitAdmission { damage, contacts, ids } => {
                self.record_log_damage(damage)?;
                let opened = damaged::open_without_data(dir, options.state.clone(), *ids)?;
                (opened, Some(Plan::await_admission(damage.clone(), contacts.clone(), self.waits(damage)?)))
            }
            Opening::Refill { damage, stage, admission } => {
                (self.refill(damage, *stage, admission)?, Some(Plan::refill(damage.clone(), admission)))
            }
        }))
    }

    fn open_files(&self, bootstrap: Option<Bootstrap>) -> Result<Opened, restart::Error> {
        let opened =
            restart::open(self.dir, self.options.bolt.clone(), self.options.state.clone(), bootstrap)?;
        self.dir.remove(Marker::EarlierCluster)?;
        Ok(opened)
    }

    fn force(&self) -> Result<Opened, restart::Error> {
        let Opener { dir, options, .. } = self;
        let opened = restart::open_as_new_cluster(dir, options.bolt.clone(), options.state.clone());

        // etcd logs this line if the database is ahead of the log.
        if let Err(restart::Error::LogEndsEarly { last, needed, .. }) = opened {
            log::error!(
                "adjusted-commit-index" = needed, "last-wal-entry-index" = last;
                "adjusted commit index is ahead of the last WAL entry"
            );
        }
        let opened = opened?;

        // After a crash in between, the flag acts again, but has no members to drop.
        dir.set(Marker::Forced, true)?;
        for marker in [Marker::Stray, Marker::Damaged, Marker::EarlierCluster] {
            dir.remove(marker)?;
        }
        dir.set(Marker::ForceUsed, true)?;
        Ok(opened)
    }

    /// True if the member must wait and read its files at one more start, before it repairs them because of a failed read.
    fn waits(&self, damage: &Damage) -> io::Result<bool> {
        let has_failed_start = self.found.failed_read.as_ref().is_some_and(|note| note.has_failed_start);
        let waits = damage.is_failed_read && !has_failed_start;
        if waits {
            let evidence = damage.evidence.clone();
            self.dir.note_failed_read(&FailedRead {
                evidence,
                has_failed_start: true,
                needs_refill: false,
            })?;
        }
        Ok(waits)
    }

    /// Writes the marker of a corrupt WAL. A mere read error gets none. Nor does a member without any data, because its next
    /// start asks the cluster again anyway.
    fn record_log_damage(&self, damage: &Damage) -> io::Result<()> {
        let Opener { dir, found, .. } = self;
        if damage.is_failed_read {
            return Ok(());
        }

        if found.data.has_log() || found.repair.as_ref().is_some_and(|marker| marker.stage != Stage::NoLog) {
            dir.record(damage.clone())?;
        } else if dir.has_snapshot_files()? {
            dir.write_damage_marker(&DamageMarker {
                damage: damage.clone(),
                stage: Stage::NoLog,
                admission: None,
            })?;
        }
        Ok(())
    }

    /// Moves the corrupt files aside and opens a new WAL, once the other members have shown that this is safe. Resumes at `stage`.
    fn refill(
        &self,
        damage: &Damage,
        mut stage: Stage,
        admission: &Admission,
    ) -> Result<Opened, restart::Error> {
        let dir = self.dir;
        let reach = |stage| {
            let marker = DamageMarker { damage: damage.clone(), stage, admission: Some(admission.clone()) };
            dir.write_damage_marker(&marker).map(|()| stage)
        };

        if stage == Stage::RemoveOldCopies {
            dir.remove_scratch()?;
            dir.remove_damaged()?;
            stage = reach(Stage::MoveAside)?;
        }
        if stage == Stage::MoveAside {
            let database = dir.set_aside(Old::DamagedFiles)?;
            log::warn!(
                log:% = dir.layout.wal_dir.join(wal::DAMAGED_DIR).display(), database:% = database.display();
                "moved the damaged files aside; they stay until the next repair, and can be deleted"
            );
            stage = reach(Stage::CreateLog)?;
        }

        let Ids { member_id, cluster_id } = admission.ids();
        let bootstrap = (stage == Stage::CreateLog).then_some(Bootstrap::Join { member_id, cluster_id });
        let mut opened = self.open_files(bootstrap)?;

        if opened.log.hard_state.raft_term() < admission.term {
            // Record a vote for itself, so that the member votes for nobody else in this term. It may have voted before it
            // lost its WAL.
            opened.log.hard_state =
                HardState::new(admission.term, member_id, opened.log.hard_state.commit_index());
            opened.wal.append_state(&opened.log.hard_state);
            opened.wal.sync()?;
        }

        if stage == Stage::CreateLog {
            reach(Stage::Refill)?;
        }
        Ok(opened)
    }

    /// Ends the markers that were meant for this start, and gathers what the running member must know of the others.
    fn finish(&self, opening: &Opening, opened: Opened, repair: Option<Plan>) -> io::Result<Started> {
        let Opener { dir, flags, options, found } = self;
        let is_read = repair.as_ref().is_none_or(|plan| !plan.damage().is_failed_read);
        let passed = if is_read { dir.take_failed_read()? } else { None };
        if repair.is_none()
            && let Some(FailedRead { evidence, .. }) = &passed
        {
            dir.remove_scratch()?;
            log::warn!(
                error = evidence.as_str(), see = "docs/recovery.md#a-read-fails";
                "a read had failed, but this member's files have now passed their check; going on with them"
            );
        }
        self.log_use_of_force(opened.forced.is_some());

        // The member ID derives from the ticket, and the host must not take the same ID again if it loses the WAL. A killed
        // start may have left the removal unsynced.
        dir.remove(Marker::Newcomer)?;
        dir.disk.sync_dir(dir.layout.data_dir())?;
        dir.remove(Marker::Stray)?;

        let remotes =
            if let Opening::Create(beginning) = opening { beginning.remotes.clone() } else { Vec::new() };
        let findings = Findings {
            // Under `auto`, a founder has a random ID, which no earlier run can have had.
            has_just_bootstrapped: repair.is_none()
                && flags.state != InitialState::Auto
                && opened.has_just_bootstrapped(),
            repair,
            is_outvoted: dir.has(Marker::Differs)?,
            was_stray: found.stray.is_some() && opened.forced.is_none(),
            was_forced: dir.has(Marker::Forced)?,
            read_again_unix_ms: passed.map(|_| options.unix_ms),
            apply_checks: dir.apply_checks(),
            cancels_watches_ms: stale_watches::time_left_ms(dir, &opened, options.unix_ms)?,
            seeds: flags.seeds.iter().chain(remotes.iter().map(|it| &it.peer_urls)).cloned().collect(),
        };
        Ok(Started { opened, findings, remotes })
    }

    fn log_use_of_force(&self, has_acted: bool) {
        let found = self.found;
        match (self.flags.forces_new_cluster, has_acted, &found.partner) {
            (false, _, _) | (true, true, None) => {}
            (true, true, Some(partner)) => log::warn!(
                member = partner.name_or_id();
                "--force-new-cluster acts again, because the only other voter does not answer"
            ),
            (true, false, _) if !found.data.has_log() => log::warn!(
                action = "remove the flag", see = "docs/restore.md#--force-new-cluster";
                "ignoring --force-new-cluster: this member has no data"
            ),
            (true, false, _) => log::warn!(
                action = format!(
                    "remove the flag; to force again, first start once without it, or delete {}",
                    self.dir.layout.marker(Marker::ForceUsed).display()
                ),
                see = "docs/restore.md#--force-new-cluster";
                "ignoring --force-new-cluster: it has been set since its last use, and would drop the members added since"
            ),
        }
    }
}
