//! Confirms, for lease renewals, that no other leader had been elected when a request arrived.
//!
//! A later leader restarts every TTL after its election. A renewal therefore holds if a read round that began after the
//! request's arrival succeeds. All requests that arrive before a round begins share it. Unlike a linearizable read, a
//! confirmation does not wait for entries to be applied.
//!
//! A follower that forwards a request names the term in which it was after the request's arrival. If it and the leader of
//! that term are a majority, that is the same proof, and saves the round.
//!
//! `tests/models/reads.pml` checks these rules.

use super::Member;
use crate::consensus::Turn;

/// Identifies the first round that begins after a request has arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Confirmation(u64);

impl Confirmation {
    /// For a request that needs no round.
    pub const GIVEN: Confirmation = Confirmation(0);
}

#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// The number of rounds begun so far.
    begun: u64,
    /// The number of the last round that has succeeded.
    confirmed: u64,
    /// The read token of round `begun`, while that round is in flight.
    token: Option<u64>,
    /// The time at which round `begun` began.
    begun_ms: u64,
    /// True if a request waits for a round that has not begun.
    is_wanted: bool,
}

impl Confirmations {
    pub fn is_due(&self) -> bool {
        self.is_wanted && self.token.is_none()
    }

    pub fn owns(&self, token: u64) -> bool {
        self.token == Some(token)
    }

    /// The age of the round in flight, or 0 without one.
    pub fn waited_ms(&self, now_ms: u64) -> u64 {
        self.token.map_or(0, |_| now_ms.saturating_sub(self.begun_ms))
    }

    /// Gives up the round in flight, and returns its token.
    pub fn cancel(&mut self) -> Option<u64> {
        self.is_wanted = false;
        self.token.take()
    }

    /// Takes the outcome of the round in flight out of `turn`.
    pub fn observe(&mut self, turn: &mut Turn) {
        let Some(token) = self.token else { return };
        let take = |tokens: &mut Vec<u64>| tokens.extract_if(.., |other| *other == token).next().is_some();
        if turn.rounds.iter_mut().any(|round| take(&mut round.tokens)) {
            (self.confirmed, self.token) = (self.begun, None);
        } else if take(&mut turn.cut_off) {
            self.token = None;
        }
    }
}

impl Member {
    /// Returns the confirmation that a request needs if it arrives now.
    pub fn next_confirmation(&self) -> Confirmation {
        Confirmation(self.expiry.confirmations.begun + 1)
    }

    /// True if a request that `follower` has forwarded in `term` needs no round.
    pub fn is_confirmed_by(&self, follower: u64, term: u64) -> bool {
        let node = self.consensus.node();
        node.status().term == term && node.is_majority_with(follower)
    }

    /// True if a renewal has to wait before it calls [`Member::renew`]. Starts a round if necessary. Ask again after
    /// each turn: the wait ends with the round or with the leadership, which ends if no majority responds.
    pub fn awaits_confirmation(&mut self, Confirmation(round): Confirmation) -> bool {
        let rounds = &mut self.expiry.confirmations;
        if round <= rounds.confirmed
            || !self.expiry.deadlines.is_primary()
            || self.consensus.node().leads_alone()
        {
            return false;
        }
        rounds.is_wanted |= round > rounds.begun || rounds.token.is_none();
        true
    }

    pub(super) fn begin_confirmation(&mut self) {
        let rounds = &mut self.expiry.confirmations;
        if rounds.is_due() {
            let token = self.proposer.ids.draw();
            (rounds.begun, rounds.token, rounds.is_wanted) = (rounds.begun + 1, Some(token), false);
            rounds.begun_ms = self.now_ms;
            self.consensus.read(token);
        }
    }
}
