//! Tracks which permission checks this member makes when it applies entries below cluster version 3.7. They must equal
//! those of its Go peers, which depend on the patch release; see [`messages::apply_checks`].
//!
//! A member publishes its attributes in a log entry at each start, before it serves clients. So the Go releases in the
//! cluster change only at such an entry. After it, this member applies no entry whose result depends on the permission
//! checks until it has asked the peers for their versions again.

use super::Member;
use messages::apply_checks::Choice;

#[derive(Debug, Default)]
pub struct ApplyRule {
    pub choice: Choice,
    /// Advice for the operator if the Go members make different permission checks; see [`messages::apply_checks::conflict`].
    pub conflict: Option<String>,
    /// Counts the events after which a peer may run another etcd release: member starts, membership changes and snapshots.
    pub(super) changes: u64,
    /// The value of the counter `changes` just before the peers were last asked for their versions. If the counter has
    /// moved since, a peer may run another etcd release.
    confirmed_at: Option<u64>,
    /// True while the next entry cannot be applied, because its result depends on the permission checks, and the peers must
    /// first be asked for their versions.
    pub(super) holds_entry: bool,
}

impl ApplyRule {
    pub fn changes(&self) -> u64 {
        self.changes
    }

    pub fn is_in_doubt(&self) -> bool {
        self.confirmed_at != Some(self.changes)
    }

    pub fn holds_entry(&self) -> bool {
        self.holds_entry
    }
}

impl Member {
    pub fn apply_rule(&self) -> &ApplyRule {
        &self.queue.apply_rule
    }

    /// Sets the permission checks for applying entries to those that the member used before it restarted. They count as
    /// unconfirmed until the peers have been asked for their versions again.
    pub fn resume_apply_rule(&mut self, choice: Choice) {
        self.queue.apply_rule.choice = choice;
    }

    /// Sets the permission checks that match the peers' etcd versions, and unblocks an entry that waited for this.
    /// `asked_at` is the value of [`ApplyRule::changes`] from before the first peer was asked for its version.
    pub fn confirm_apply_rule(&mut self, choice: Choice, conflict: Option<String>, asked_at: u64) {
        let rule = &mut self.queue.apply_rule;
        *rule = ApplyRule {
            choice,
            conflict,
            confirmed_at: Some(asked_at),
            holds_entry: false,
            changes: rule.changes,
        };
    }
}
