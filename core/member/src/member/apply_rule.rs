//! The checks with which this member applies entries below the cluster version 3.7; see [`messages::apply_checks`].
//!
//! A member publishes its attributes at each start, before it serves clients. So the Go releases in the cluster change only
//! at such an entry. From there until a policy has asked the peers again, an entry that depends on the checks waits.

use super::Member;
use messages::apply_checks::Choice;

#[derive(Debug, Default)]
pub struct ApplyRule {
    pub choice: Choice,
    /// The advice of [`messages::apply_checks::conflict`].
    pub conflict: Option<String>,
    /// Counts the events after which the peers may run other releases.
    pub(super) changes: u64,
    /// The value of `changes` before the peers were last asked.
    confirmed_at: Option<u64>,
    /// True while the next entry waits for [`Member::confirm_apply_rule`].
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

    /// Sets the choice of an earlier run. It stays in doubt.
    pub fn resume_apply_rule(&mut self, choice: Choice) {
        self.queue.apply_rule.choice = choice;
    }

    /// Sets the result of asking the peers. `asked_at` is [`ApplyRule::changes`] from before the first request.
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
