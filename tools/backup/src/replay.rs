//! Rebuilds the state at a target: writes a branch's base to a file, applies its entries, and compares its revisions
//! and hashes.

use std::ops::ControlFlow;

use follow::{CHECKSUM_BYTES, Hash, Interrupt, Replica, Scratch};
use jiff::Timestamp;
use sha2::{Digest as _, Sha256};
use terminal::Progress;

use crate::{
    archive::{Archive, damaged, stored_bytes},
    catalog::{LogBranch, Target},
    error::Error,
    format::{
        name::{ChainName, Object},
        payload::{Payload, TimeMark},
    },
};

pub struct Replay<'a> {
    pub archive: &'a Archive,
    /// A branch that [`crate::catalog::choose`] has returned for `target`.
    pub branch: &'a LogBranch,
    pub target: Target,
    /// The hash objects to compare. Each comparison reads the whole database.
    pub hashes: &'a [Object],
    /// If false, the revisions in the marks are not compared, and a base that differs is accepted.
    pub checks_revisions: bool,
    pub interrupt: &'a Interrupt,
}

pub struct Replayed {
    pub replica: Replica,
    pub chain: ChainName,
    /// The state holds no write after this time.
    pub time: Timestamp,
    pub entries: u64,
    pub hashes_compared: usize,
    /// The highest revision whose hash was equal, or 0.
    pub proved_revision: i64,
}

impl Replay<'_> {
    pub fn run(&self, scratch: Scratch) -> Result<Replayed, Error> {
        self.archive.check_trust(self.branch.chain())?;
        if self.checks_revisions && self.branch.differs {
            let chain = self.branch.chain().to_string();
            return Err(Error::BaseDiffers { chain, member_id: self.branch.first().writer });
        }

        let mark = if let Target::Time(time) = self.target { Some(self.mark_before(time)?) } else { None };
        let is_reached = |replica: &Replica| match self.target {
            Target::Revision(revision) => replica.revision() >= revision,
            _ => mark.is_some_and(|mark| replica.index() >= mark.index),
        };

        let mut comparisons = Comparisons::load(self.archive, self.hashes)?;
        let mut replica = self.base(scratch)?;
        let first_index = replica.index();
        let mut time = mark.map(TimeMark::time);
        let mut progress = Progress::bytes("replaying the log", stored_bytes(&self.branch.logs));

        self.archive.read_each(&self.branch.logs, |object, content| {
            self.interrupt.check()?;
            let Payload { header, entries } =
                Payload::decode(content).map_err(|reason| damaged(object, reason))?;
            let mut marks = if self.checks_revisions { &header.marks[..] } else { &[] };
            check_revision(&mut marks, &replica, object)?;

            for entry in &entries {
                comparisons.compare(&mut replica)?;
                if is_reached(&replica) {
                    break;
                }

                if entry.raft_index() != replica.index() + 1 {
                    return Err(damaged(
                        object,
                        format!("entry {} follows entry {}", entry.raft_index(), replica.index()),
                    ));
                }
                replica.apply_unless_v2(entry, header.apply_checks)?;
                check_revision(&mut marks, &replica, object)?;
            }

            if is_reached(&replica) {
                time = time.or(header
                    .marks
                    .iter()
                    .find(|mark| mark.index >= replica.index())
                    .map(|mark| mark.time()));
                return Ok(ControlFlow::Break(()));
            }

            if replica.index() != object.range().last.index {
                return Err(damaged(object, format!("it ends with entry {}", replica.index())));
            }
            progress.add(object.stored_bytes);
            Ok(ControlFlow::Continue(()))
        })?;
        comparisons.compare(&mut replica)?;

        let is_exact = !matches!(self.target, Target::Revision(revision) if revision != replica.revision());
        if self.target != Target::Latest && !(is_reached(&replica) && is_exact) {
            return Err(damaged(&self.branch.tip(), format!("it ends at revision {}", replica.revision())));
        }

        let time = time.unwrap_or(self.branch.last().until);
        let entries = replica.index() - first_index;
        Ok(Replayed {
            replica,
            chain: self.branch.chain(),
            time,
            entries,
            hashes_compared: comparisons.count,
            proved_revision: comparisons.proved_revision,
        })
    }

    /// Finds the last mark at or before `time`. Objects without marks may lie between it and the branch's end.
    fn mark_before(&self, time: Timestamp) -> Result<TimeMark, Error> {
        for object in self.branch.logs.iter().rev().filter(|log| log.range().from <= time) {
            if let Some(mark) =
                self.archive.read_log(object)?.header.marks.iter().rfind(|mark| mark.time() <= time)
            {
                return Ok(*mark);
            }
        }
        Err(damaged(&self.branch.logs[0], "it has no time"))
    }

    fn base(&self, scratch: Scratch) -> Result<Replica, Error> {
        let root = &self.branch.logs[0];
        let recorded = self.archive.read_log(root)?.header.base_sha256;

        let mut progress = Progress::bytes("reading the base", stored_bytes(&self.branch.base));
        let mut hash = Sha256::new();
        self.archive.read_each(&self.branch.base, |part, content| {
            self.interrupt.check()?;
            scratch.append(&content)?;
            // The last part holds the whole checksum, because the sizes of a database and of a part are multiples of it.
            let checksum_bytes =
                if Some(part) == self.branch.base.last() { CHECKSUM_BYTES as usize } else { 0 };
            hash.update(&content[..content.len().saturating_sub(checksum_bytes)]);
            progress.add(part.stored_bytes);
            Ok(ControlFlow::Continue(()))
        })?;

        if recorded != Some(hex::encode(hash.finalize())) {
            return Err(damaged(root, "the parts of the base do not have the checksum that it records"));
        }
        Ok(Replica::open(scratch)?)
    }
}

/// Compares the replica with those of an object's marks that it has just reached, and removes them.
fn check_revision(marks: &mut &[TimeMark], replica: &Replica, object: &Object) -> Result<(), Error> {
    let index = replica.index();
    let found = replica.revision();
    while let Some((mark, rest)) = marks.split_first().filter(|(mark, _)| mark.index <= index) {
        let must_be_equal = mark.exact && mark.index == index;
        if found < mark.revision || must_be_equal && found != mark.revision {
            return Err(Error::OtherRevision {
                object: object.to_string(),
                index,
                recorded: mark.revision,
                found,
            });
        }
        *marks = rest;
    }
    Ok(())
}

/// The recorded hashes that the replay has not reached yet.
struct Comparisons {
    /// The next one is last.
    waiting: Vec<(Hash, Object)>,
    count: usize,
    proved_revision: i64,
}

impl Comparisons {
    fn load(archive: &Archive, objects: &[Object]) -> Result<Comparisons, Error> {
        let mut waiting = Vec::new();
        for object in objects {
            let hash: Hash = serde_json::from_slice(&archive.read(object)?)
                .map_err(|error| damaged(object, error.to_string()))?;
            waiting.push((hash, *object));
        }
        waiting.sort_by_key(|(hash, _)| std::cmp::Reverse((hash.compact_revision, hash.revision)));
        Ok(Comparisons { waiting, count: 0, proved_revision: 0 })
    }

    /// A hash depends on the compaction before it, so it is due when the replica has reached both of its revisions.
    fn compare(&mut self, replica: &mut Replica) -> Result<(), Error> {
        let revision = replica.revision();
        let compact_revision = replica.compact_revision();
        let is_due = |(hash, _): &mut (Hash, Object)| {
            hash.revision <= revision && hash.compact_revision <= compact_revision
        };

        while let Some((recorded, object)) = self.waiting.pop_if(is_due) {
            match replica
                .hash(recorded.revision)?
                .filter(|found| found.compact_revision == recorded.compact_revision)
            {
                Some(found) if found != recorded && replica.is_hash_certain() => {
                    let object = object.to_string();
                    let revision = recorded.revision;
                    return Err(Error::Different {
                        object,
                        revision,
                        recorded: recorded.hash,
                        found: found.hash,
                    });
                }
                Some(found) if found == recorded => {
                    self.count += 1;
                    self.proved_revision = self.proved_revision.max(found.revision);
                }
                _ => {}
            }
        }
        Ok(())
    }
}
