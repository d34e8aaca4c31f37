//! Follows one log from one snapshot, and looks for the first revision at which the two servers differ.

use std::path::Path;

use follow::{Base, Error, Log, Member, Probe, Replica, Tail};

use crate::{
    history::History,
    verdict::{Difference, Verdict},
};

/// Bytes of entries in memory at a time.
const READ_BYTES: usize = 8 << 20;
/// The search for the first difference ends after this many comparisons without a result.
const FAILURES_MAX: usize = 3;

pub struct Trial {
    tail: Tail,
    replica: Replica,
    history: History,
}

/// The result of comparing one revision.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Equal,
    Different,
    /// The two have not made the same compactions yet.
    Unknown,
}

impl Trial {
    pub fn begin(
        member: &dyn Member,
        log: &Log,
        work_dir: &Path,
        verdict: &mut Verdict,
    ) -> Result<Trial, Error> {
        let (base, tail) = Base::take(member, log, work_dir)?;
        let replica = Replica::open(base.snapshot)?;
        verdict.on_snapshot(replica.revision());
        Ok(Trial { tail, history: History::new(replica.revision(), replica.index()), replica })
    }

    /// Applies the entries that the member has committed, and compares the hashes if `is_due`.
    pub fn step(&mut self, member: &dyn Member, is_due: bool, verdict: &mut Verdict) -> Result<(), Error> {
        let probe = member.probe()?;
        verdict.coverage.on_probe(probe.revision);
        self.catch_up(&probe, verdict)?;
        verdict.coverage.on_read();
        if verdict.difference.is_some() {
            return Ok(());
        }

        let index = self.replica.index();
        let ours = self.replica.revision();
        let theirs = probe.revision;
        // The member may not have applied the newest committed entries yet, so only an idle one can be seen to lag.
        let is_ahead = ours > theirs && probe.applied.is_some_and(|applied| applied.index == index);
        let is_behind = ours < theirs && index >= probe.commit;

        let common = ours.min(theirs);
        let (different, what) = if is_ahead || is_behind {
            (
                common + 1,
                format!("after entry {index}, the member is at revision {theirs} and Quorate at {ours}"),
            )
        } else if !is_due {
            return Ok(());
        } else {
            match self.compare(member, common, verdict)? {
                Comparison::Unknown => return Ok(()),
                Comparison::Equal => {
                    verdict.on_equal(common);
                    return Ok(());
                }
                Comparison::Different => (common, "the hashes of the keys differ".to_owned()),
            }
        };

        verdict.difference = Some(self.locate(member, different, what, verdict));
        Ok(())
    }

    fn catch_up(&mut self, probe: &Probe, verdict: &mut Verdict) -> Result<(), Error> {
        if probe.commit < self.replica.index() {
            return Err(follow::Lost::Diverged(self.replica.index()).into());
        }

        loop {
            let is_at_end = self.tail.advance(Some(probe), READ_BYTES)?;
            while let Some(entry) = self.tail.take(probe.commit) {
                let before = self.replica.revision();
                match self.replica.apply(&entry, probe.apply_checks) {
                    Ok(kind) => {
                        verdict.on_entry(kind, self.replica.revision() > before);
                        self.history.record(entry.raft_index(), kind, self.replica.revision());
                    }
                    Err(Error::Unapplied(source)) => {
                        let revision = self.replica.revision() + 1;
                        let what = format!("Quorate cannot apply it: {source}");
                        verdict.difference = Some(Difference {
                            what,
                            revision,
                            entry: Some(entry.raft_index()),
                            kind: None,
                            since_entry: None,
                        });
                        return Ok(());
                    }
                    Err(error) => return Err(error),
                }
            }

            if is_at_end || self.replica.index() >= probe.commit {
                self.history.forget_before(self.replica.compact_revision());
                return Ok(());
            }
        }
    }

    fn compare(
        &mut self,
        member: &dyn Member,
        revision: i64,
        verdict: &mut Verdict,
    ) -> Result<Comparison, Error> {
        let ours = self.replica.hash(revision)?;
        let mut theirs = member.hash(revision)?;
        // For a compaction's own revision, the member may return the hash from before that compaction. Revision 0
        // makes it compute a new one.
        if revision == self.replica.compact_revision()
            && theirs.is_some_and(|theirs| theirs.compact_revision < revision)
        {
            theirs = member.hash(0)?.filter(|theirs| theirs.revision == revision);
        }
        let Some(theirs) = theirs else { return Ok(Comparison::Unknown) };

        let ours = match ours.filter(|ours| ours.compact_revision == theirs.compact_revision) {
            Some(ours) => Some(ours),
            // The member has compacted meanwhile.
            None => {
                self.catch_up(&member.probe()?, verdict)?;
                self.replica.hash(revision)?.filter(|ours| ours.compact_revision == theirs.compact_revision)
            }
        };

        Ok(match ours {
            Some(ours) if ours == theirs => Comparison::Equal,
            Some(_) if self.replica.is_hash_certain() => Comparison::Different,
            _ => Comparison::Unknown,
        })
    }

    /// Finds the first differing revision by bisection. `different` is known to differ.
    fn locate(
        &mut self,
        member: &dyn Member,
        mut different: i64,
        what: String,
        verdict: &mut Verdict,
    ) -> Difference {
        let mut equal = None;
        let mut failures = 0;
        while failures < FAILURES_MAX {
            // The hash of a compaction's own revision may be a stored one, so the search stays above it.
            let lowest = self.history.first_revision().max(self.replica.compact_revision() + 1);
            let next = match equal.filter(|equal| *equal >= lowest) {
                Some(equal) => equal + (different - equal + 1) / 2,
                None => lowest,
            };
            if next >= different {
                break;
            }

            match self.compare(member, next, verdict) {
                Ok(Comparison::Equal) => equal = Some(next),
                Ok(Comparison::Different) => different = next,
                Ok(Comparison::Unknown) | Err(_) => failures += 1,
            }
        }

        let since_entry = equal.and_then(|equal| self.history.entry_after(equal));
        let maker = self.history.maker(different);
        Difference {
            what,
            revision: different,
            entry: maker.map(|(index, _)| index),
            kind: maker.map(|(_, kind)| kind),
            since_entry,
        }
    }
}
