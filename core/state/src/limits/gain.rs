//! The job that finds out whether a compaction would give useful room to any prefix that nears its limit.
//!
//! Only the index knows which versions a compaction removes, and only the file has their sizes. So [`Gain::advance`] on
//! the main loop alternates with [`GainRead::run`] on a reader thread. The job visits only the nearly full prefixes, reads
//! only the rows that would be removed, and ends as soon as it has found enough.

use super::{Limits, cost};
use crate::Error;
use backend::{Buffer, View};
use messages::limits::{NEW_KEYS_PERCENT, RULES, USEFUL_ROOM_PERCENT, reaches};
use mvcc::{KeyRange, KeyValueRef, Mvcc, PutWalk, Revision};

/// One step passes this many keys and versions in the index, which takes well under a millisecond.
const STEP_VERSIONS: usize = 2000;
/// One step stops reading after this many bytes of rows, so that other jobs get the reader thread in between.
const STEP_BYTES: u64 = 2 << 20;

#[derive(Debug)]
struct Candidate {
    prefix_bytes: usize,
    /// `None` once the walk has ended.
    walk: Option<PutWalk>,
    /// The removable rows that the walk has found, and that are not read yet.
    unread: Vec<Revision>,
    /// The removable bytes that remain to be found for the compaction to be useful.
    missing_bytes: u64,
}

#[derive(Debug)]
pub struct Gain {
    /// The last compacted revision when the job began.
    compacted: i64,
    /// The last one is being examined.
    candidates: Vec<Candidate>,
}

#[derive(Debug)]
pub enum GainStep {
    Read(Box<GainRead>),
    Done { is_useful: bool },
}

/// The part of a [`Gain`] that runs on a reader thread.
#[derive(Debug)]
pub struct GainRead {
    gain: Gain,
    view: View,
}

/// The bytes that a compaction must free to be useful: room for updates, or a percent of room for new keys if those are refused.
fn useful_bytes(used_bytes: u64, limit_bytes: u64) -> u64 {
    let percent = limit_bytes / 100;
    let for_updates = used_bytes.saturating_sub(limit_bytes) + percent * USEFUL_ROOM_PERCENT;
    match reaches(used_bytes, NEW_KEYS_PERCENT, limit_bytes) {
        true => for_updates.min(used_bytes - percent * (NEW_KEYS_PERCENT - 1)),
        false => for_updates,
    }
}

impl Gain {
    /// Prepares the job for a compaction at `revision`. Returns `None` if no prefix nears its limit.
    pub(crate) fn new(limits: &Limits, mvcc: &Mvcc, revision: i64) -> Option<Gain> {
        let candidates =
            limits.nearly_full().into_iter().map(|(prefix, used_bytes, limit_bytes)| Candidate {
                prefix_bytes: prefix.len(),
                walk: Some(PutWalk::new(KeyRange::prefix(&prefix), revision)),
                unread: Vec::new(),
                missing_bytes: useful_bytes(used_bytes, limit_bytes),
            });
        let candidates: Vec<_> = candidates.collect();
        (!candidates.is_empty()).then(|| Gain { compacted: mvcc.compact_revision(), candidates })
    }

    /// Finds the next rows to read, or returns the verdict. Another compaction ends the job, since it changes the answer.
    pub(crate) fn advance(mut self, limits: &Limits, mvcc: &Mvcc, buffer: &mut Buffer) -> GainStep {
        let is_stale = mvcc.compact_revision() != self.compacted;
        let Some(candidate) = self.candidates.last_mut().filter(|_| !is_stale) else {
            return GainStep::Done { is_useful: false };
        };
        let Candidate { prefix_bytes, walk, unread, missing_bytes } = candidate;
        if *missing_bytes == 0 {
            return GainStep::Done { is_useful: true };
        }

        if unread.is_empty() {
            let counts =
                |key: &[u8]| !key.starts_with(RULES) && limits.table.separate_bytes(key) <= *prefix_bytes;
            walk.take_if(|walk| {
                walk.step(mvcc, STEP_VERSIONS, |put| {
                    unread.extend((put.is_superseded && counts(put.key)).then_some(put.at))
                })
            });
            if walk.is_none() && unread.is_empty() {
                self.candidates.pop();
            }
        }
        GainStep::Read(Box::new(GainRead { gain: self, view: buffer.view() }))
    }
}

impl GainRead {
    /// Reads the sizes of the next removable rows.
    pub fn run(self) -> Result<Gain, Error> {
        let GainRead { mut gain, view } = self;
        let Some(Candidate { unread, missing_bytes, .. }) = gain.candidates.last_mut() else {
            return Ok(gain);
        };

        let mut bytes = 0;
        while bytes < STEP_BYTES.min(*missing_bytes)
            && let Some(at) = unread.pop()
        {
            if let Some(row) = view.row(at.into())? {
                let KeyValueRef { key, value, .. } = KeyValueRef::decode(&row)?;
                bytes += cost(key, value.len());
            }
        }
        *missing_bytes = missing_bytes.saturating_sub(bytes);
        Ok(gain)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_small_cleanup_is_useful_if_it_admits_new_keys_again() {
        let needed = [850, 899, 900, 920, 990, 1200].map(|used| super::useful_bytes(used, 1000));
        assert_eq!(needed, [50, 50, 10, 30, 50, 250]);
    }
}
