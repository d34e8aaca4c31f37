//! The state machine that decides which size counts against the quota, and when the database is defragmented.
//!
//! A member that catches up applies entries faster than it compacts, so its file can pass the quota while the others have room.
//! The [`Role`] therefore says what counts:
//!
//! | role | counts | ends |
//! |---|---|---|
//! | `Follower` | the bytes in use that `Checking` has confirmed | when it leads, and has applied the entries of earlier terms |
//! | `NewLeader` | the bytes in use | when it has compacted; as a `DefragmentingLeader` if its file then needs that urgently |
//! | `DefragmentingLeader` | the bytes in use | with that defragmentation, whatever its outcome |
//! | `SettledLeader` | the file's size | with its leadership, as the two above |
//!
//! The [`Phase`] says what the member waits for:
//!
//! | phase | event | next phase |
//! |---|---|---|
//! | `Idle` | a follower has nearly its quota in use, and more than it has confirmed | `CatchingUp` |
//! | `Idle` | the member is a `NewLeader`, or a defragmentation is due | `Compacting` |
//! | `CatchingUp` | it has applied all that its leader had committed | `Checking` |
//! | `Checking` | the compactions up to there have finished, which confirms the bytes that were in use | `Compacting` |
//! | `Compacting` | the compactions have finished, and a defragmentation is due | `Defragmenting`, or `Refilling` for a large file with room |
//! | `Refilling` | the writes reuse the free pages too slowly | `Defragmenting` |
//! | any | a client asks for a defragmentation | `Defragmenting` |
//! | any | its work is done, or its reason is gone | `Idle` |
//!
//! Invariants:
//! - A leader that applies the writes of its own term counts at least its keys and values, committed to the file or not. No election
//!   can suspend the quota.
//! - A follower counts only bytes that the cluster had in use after the check began, so a backlog raises no alarm.
//! - No phase waits for a compaction that was applied after the phase began, because those may follow one another without a pause.

mod defrag;

pub use defrag::{DefragJob, DefragOutcome};

use crate::Confirmation;
use backend::Buffer;
use defrag::{DefragPolicy, FreeSample};
use state::space::{NEARLY_FULL_PERCENT, Views, available, reaches};
use units::Time;

/// The database's used pages take at most about this percentage of the bytes of the rows in them. Rows that are just larger
/// than a page take 133 %.
const PAGES_PERCENT_MAX: u64 = 135;

/// The sizes of a database, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sizes {
    pub file: u64,
    /// The bytes in the file's free pages.
    pub free: u64,
    /// The bytes of the rows that are applied, but not yet committed to the file.
    pub uncommitted: u64,
}

impl Sizes {
    #[inline]
    pub fn of(buffer: &Buffer) -> Sizes {
        let file = buffer.read_tx().size();
        Sizes { file, free: file - buffer.read_tx().size_in_use(), uncommitted: buffer.uncommitted_bytes() }
    }

    /// The bytes of the file's used pages, including their unfilled ends, plus those of the rows that are not committed yet.
    #[inline]
    fn in_use(self) -> u64 {
        self.file - self.free + self.uncommitted
    }

    /// The size that the file will have once the uncommitted rows are written, assuming that they reuse its free pages.
    #[inline]
    pub fn total(self) -> u64 {
        self.file.max(self.in_use())
    }
}

/// The member's current time, database sizes and compaction progress, from which [`Space::advance`] decides on the quota
/// and on defragmentation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation {
    pub now: Time,
    pub sizes: Sizes,
    /// The total bytes of the rows ever written to the `key` bucket through the write buffer; see [`Buffer::written_bytes`].
    pub written_bytes: u64,
    /// The revision of the last compaction that was applied.
    pub compact_revision: i64,
    /// The revision of the last compaction whose rows are removed.
    pub finished_revision: i64,
    /// The next ReadIndex round, by which a follower can check that it has applied all entries committed so far.
    pub next_round: Confirmation,
    /// True if the member has applied all entries that were committed when its awaited ReadIndex round began; see
    /// [`Space::awaited_round`].
    pub has_caught_up: bool,
    /// True while any member has a NOSPACE alarm.
    pub has_alarm: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Follower { confirmed_bytes: u64 },
    NewLeader,
    DefragmentingLeader,
    SettledLeader,
}

const UNCONFIRMED: Role = Role::Follower { confirmed_bytes: 0 };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Idle,
    CatchingUp(Confirmation),
    /// A follower waits for its compactions to finish, and then measures the bytes in use. In every phase, the fields
    /// are copied from the [`Observation`] with which the phase began.
    Checking {
        compact_revision: i64,
        written_bytes: u64,
    },
    Compacting {
        compact_revision: i64,
    },
    Refilling {
        compact_revision: i64,
        from: FreeSample,
    },
    Defragmenting {
        finished_revision: i64,
    },
}

/// One member's decisions about its quota and defragmentation. They are not replicated.
#[derive(Debug)]
pub struct Space {
    quota_bytes: Option<u64>,
    role: Role,
    phase: Phase,
    policy: DefragPolicy,
    pub views: Views,
}

impl Space {
    /// `free_bytes_min` is `None` if automatic defragmentation is off.
    pub fn new(quota_bytes: Option<u64>, free_bytes_min: Option<u64>) -> Space {
        let policy = DefragPolicy::new(quota_bytes, free_bytes_min);
        Space { quota_bytes, role: UNCONFIRMED, phase: Phase::Idle, policy, views: Views::new(quota_bytes) }
    }

    /// The size that counts against the quota.
    #[inline]
    pub fn counted_bytes(&self, sizes: Sizes) -> u64 {
        match self.role {
            Role::Follower { confirmed_bytes } => confirmed_bytes.min(sizes.in_use()),
            Role::NewLeader | Role::DefragmentingLeader => sizes.in_use(),
            Role::SettledLeader => sizes.total(),
        }
    }

    /// True if a request that adds `cost` bytes to the database fits under the quota.
    #[inline]
    pub fn has_room(&self, cost: u64, sizes: Sizes) -> bool {
        available(cost, self.counted_bytes(sizes), self.quota_bytes)
    }

    pub fn awaited_round(&self) -> Option<Confirmation> {
        if let Phase::CatchingUp(round) = self.phase { Some(round) } else { None }
    }

    /// Switches the quota accounting to that of a leader. Call this while the member leads, and has applied the entries
    /// of earlier terms.
    #[inline]
    pub fn lead(&mut self) {
        if matches!(self.role, Role::Follower { .. }) {
            self.restart_as(Role::NewLeader);
        }
    }

    /// Resets the quota accounting to that of a follower. Call this when a leadership has ended, or a snapshot has
    /// replaced the database.
    pub fn follow(&mut self) {
        self.restart_as(UNCONFIRMED);
    }

    fn restart_as(&mut self, role: Role) {
        self.role = role;
        if !matches!(self.phase, Phase::Defragmenting { .. }) {
            self.phase = Phase::Idle;
        }
    }

    /// Call this when a compaction is applied. It may free space, so a follower must measure again what counts against its quota.
    pub fn begin_compaction(&mut self) {
        if let Role::Follower { confirmed_bytes } = &mut self.role {
            *confirmed_bytes = 0;
        }
    }

    /// Requests one defragmentation, however little of the file is free. It still waits for the pause after the previous one.
    pub fn request_defrag(&mut self) {
        self.policy.request();
    }

    /// Begins a defragmentation that a client has requested. It replaces any that is running.
    pub fn begin_client_defrag(&mut self, finished_revision: i64) -> DefragJob {
        self.phase = Phase::Defragmenting { finished_revision };
        DefragJob::FOR_CLIENT
    }

    pub fn end_defrag(&mut self, outcome: DefragOutcome, compact_revision: i64) {
        // A client's request can arrive just as an automatic defragmentation ends. Both then report an outcome, and the
        // second is ignored because the phase has already left `Defragmenting`.
        let Phase::Defragmenting { finished_revision } = self.phase else { return };

        self.policy.end(outcome, compact_revision > finished_revision);
        self.phase = Phase::Idle;
        if self.role == Role::DefragmentingLeader {
            self.role = Role::SettledLeader;
        }
    }

    /// Advances the quota and defragmentation state machine, and returns a defragmentation to run, if one is due. Call this
    /// in each turn of the main loop, except while a snapshot is being installed.
    #[inline]
    pub fn advance(&mut self, seen: &Observation) -> Option<DefragJob> {
        let was_defragmenting = matches!(self.phase, Phase::Defragmenting { .. });
        while let Some(next) = self.next_phase(seen) {
            self.phase = next;
            self.assert_invariants();
            if next == Phase::Idle {
                break;
            }
        }

        let begins = !was_defragmenting && matches!(self.phase, Phase::Defragmenting { .. });
        begins.then(|| self.policy.begin(seen))
    }

    #[inline]
    fn next_phase(&mut self, seen: &Observation) -> Option<Phase> {
        let Observation { compact_revision, finished_revision, written_bytes, .. } = *seen;
        match self.phase {
            Phase::Idle if self.needs_check(seen.sizes) => Some(Phase::CatchingUp(seen.next_round)),
            Phase::Idle if self.role == Role::NewLeader || self.is_defrag_due(seen) => {
                Some(Phase::Compacting { compact_revision })
            }

            Phase::CatchingUp(_) if !self.needs_check(seen.sizes) => Some(Phase::Idle),
            Phase::CatchingUp(_) if seen.has_caught_up => {
                Some(Phase::Checking { compact_revision, written_bytes })
            }

            Phase::Checking { compact_revision, written_bytes } if finished_revision >= compact_revision => {
                self.role = Role::Follower { confirmed_bytes: self.confirm(seen, written_bytes) };
                Some(Phase::Compacting { compact_revision })
            }

            Phase::Compacting { compact_revision } if finished_revision >= compact_revision => {
                Some(self.after_compactions(seen))
            }

            Phase::Refilling { compact_revision: known, .. }
                if known != compact_revision || !self.is_defrag_due(seen) || !self.policy.may_wait(seen) =>
            {
                Some(Phase::Idle)
            }
            Phase::Refilling { from, .. } => match from.is_refilled(seen)? {
                true => Some(Phase::Idle),
                false => Some(Phase::Defragmenting { finished_revision }),
            },

            _ => None,
        }
    }

    /// Returns the bytes that a follower counts against its quota: a lower bound on the bytes that were in use when it had
    /// caught up with the leader. `written_bytes` is the value of [`Observation::written_bytes`] at that moment.
    fn confirm(&self, seen: &Observation, written_bytes: u64) -> u64 {
        // A compaction leaves pages partly empty. If an urgent defragmentation is about to pack them, discount that space.
        let is_packed = !self.policy.is_urgent(seen, false);
        let used_bytes =
            if is_packed { seen.sizes.in_use() } else { seen.sizes.in_use() * 100 / PAGES_PERCENT_MAX };

        // Subtract the rows written since the follower caught up with the leader, because the compactions that will remove
        // them may not have run yet.
        used_bytes.saturating_sub((seen.written_bytes - written_bytes) * PAGES_PERCENT_MAX / 100)
    }

    /// Returns the phase that follows `Compacting`. A new leader starts to count its file's size against the quota
    /// here, unless the file urgently needs a defragmentation first.
    fn after_compactions(&mut self, seen: &Observation) -> Phase {
        if self.role == Role::NewLeader && !self.policy.is_urgent(seen, false) {
            self.role = Role::SettledLeader;
        }

        if !self.is_defrag_due(seen) {
            return Phase::Idle;
        }
        if self.policy.may_wait(seen) {
            return Phase::Refilling { compact_revision: seen.compact_revision, from: FreeSample::of(seen) };
        }

        if self.role == Role::NewLeader {
            self.role = Role::DefragmentingLeader;
        }
        Phase::Defragmenting { finished_revision: seen.finished_revision }
    }

    #[inline]
    fn needs_check(&self, sizes: Sizes) -> bool {
        let Role::Follower { confirmed_bytes } = self.role else { return false };
        sizes.in_use() > confirmed_bytes && reaches(sizes.in_use(), NEARLY_FULL_PERCENT, self.quota_bytes)
    }

    #[inline]
    fn is_defrag_due(&self, seen: &Observation) -> bool {
        self.policy.is_due(seen, self.role == Role::SettledLeader)
    }

    fn assert_invariants(&self) {
        let is_possible = match self.phase {
            Phase::CatchingUp(_) | Phase::Checking { .. } => matches!(self.role, Role::Follower { .. }),
            Phase::Refilling { .. } => matches!(self.role, Role::Follower { .. } | Role::SettledLeader),
            Phase::Idle | Phase::Compacting { .. } => self.role != Role::DefragmentingLeader,
            Phase::Defragmenting { .. } => true,
        };
        assert!(is_possible, "a {:?} is never {:?}", self.role, self.phase);
    }
}

#[cfg(test)]
mod tests;
