//! Confirms, for lease renewals, that no other leader had been elected when a request arrived.
//!
//! A later leader restarts every TTL after its election. A renewal is therefore valid if a ReadIndex round that began
//! after the request's arrival succeeds. All requests that arrive before a round begins share it. Unlike a linearizable
//! read, a confirmation does not wait for entries to be applied.
//!
//! A follower that forwards a request includes its own term, read after the request arrived. If that follower and the
//! leader of that term are a majority, no later leader can have been elected by then, and the ReadIndex round is skipped.
//!
//! A follower also uses these ReadIndex rounds, to learn that it has applied all entries that were committed when a renewal
//! arrived. It can then check the client's permission for the lease's keys.
//!
//! `tests/models/reads.pml` checks these rules for a single request, and not the sharing of rounds.

use super::Member;
use crate::consensus::Turn;
use units::{Index, MemberId, Term, Time};

/// The number of the first ReadIndex round that begins after a request has arrived. That round's success confirms the
/// leadership for the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Confirmation(u64);

impl Confirmation {
    /// A confirmation that has already succeeded, for a request that needs no ReadIndex round.
    pub const GIVEN: Confirmation = Confirmation(0);
}

/// A ReadIndex round that has succeeded.
#[derive(Clone, Copy, Debug, Default)]
struct Round {
    number: u64,
    read_index: Index,
}

#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// The number of ReadIndex rounds begun so far. Rounds are numbered from 1.
    begun: u64,
    /// The last round that has succeeded.
    confirmed: Round,
    /// The number of the last round whose read index is known to be applied.
    applied: u64,
    /// The successful ReadIndex round whose read index this member waits to apply next. It may be older than `confirmed`,
    /// because under load a follower may never catch up with the newest round.
    applying: Round,
    /// The token that identifies the latest ReadIndex round in raft's output; `None` unless that round is in flight.
    token: Option<u64>,
    /// The time at which the latest ReadIndex round began.
    begun_at: Time,
    /// True if a request waits for a ReadIndex round that has not begun yet.
    is_wanted: bool,
}

impl Confirmations {
    pub fn is_due(&self) -> bool {
        self.is_wanted && self.token.is_none()
    }

    pub fn owns(&self, token: u64) -> bool {
        self.token == Some(token)
    }

    /// The age of the ReadIndex round in flight, or 0 if none is in flight.
    pub fn waited_ms(&self, now: Time) -> u64 {
        if self.token.is_some() { now.since(self.begun_at) } else { 0 }
    }

    /// Requests a new ReadIndex round, unless the round with the number `round`, or a later one, has succeeded or is in flight.
    fn request(&mut self, round: u64) {
        let has_succeeded = round <= self.confirmed.number;
        let is_in_flight = round <= self.begun && self.token.is_some();
        if !has_succeeded && !is_in_flight {
            self.is_wanted = true;
        }
    }

    fn observe_applied(&mut self, index: Index) {
        while self.applied < self.confirmed.number && self.applying.read_index <= index {
            self.applied = self.applying.number;
            self.applying = self.confirmed;
        }
    }

    /// Looks in raft's output `turn` for the outcome of the ReadIndex round in flight, and records it. Removes the round's
    /// token from `turn`, because it belongs to no client's read.
    pub fn observe(&mut self, turn: &mut Turn) {
        let Some(token) = self.token else { return };
        let take = |tokens: &mut Vec<u64>| tokens.extract_if(.., |other| *other == token).next().is_some();

        let read_index =
            turn.rounds.iter_mut().find_map(|round| take(&mut round.tokens).then_some(round.index));
        if let Some(read_index) = read_index {
            self.confirmed = Round { number: self.begun, read_index };
            self.token = None;
        } else if take(&mut turn.cut_off) {
            self.token = None;
        }
    }
}

impl Member {
    /// Returns the ReadIndex round that must succeed to confirm the leadership for a request that arrives now.
    pub fn next_confirmation(&self) -> Confirmation {
        Confirmation(self.expiry.confirmations.begun + 1)
    }

    /// True if a request that `follower` has forwarded in `term` confirms the leadership without a ReadIndex round.
    /// That is so if this member leads that term, and the two are a majority.
    pub fn is_confirmed_by(&self, follower: MemberId, term: Term) -> bool {
        let node = self.consensus.node();
        node.status().term == term && node.is_majority_with(follower)
    }

    /// True if a lease renewal must wait for a confirmation of the leadership before it calls [`Member::renew`]. Starts
    /// a ReadIndex round if necessary. Ask again after each turn: the wait ends when the round succeeds, or when the
    /// leader steps down because no majority responds.
    pub fn awaits_confirmation(&mut self, Confirmation(round): Confirmation) -> bool {
        let rounds = &mut self.expiry.confirmations;
        if round <= rounds.confirmed.number
            || !self.expiry.deadlines.is_primary()
            || self.consensus.node().leads_alone()
        {
            return false;
        }

        rounds.request(round);
        true
    }

    /// True if this follower may not yet have applied all entries that were committed when a request arrived. Starts a
    /// ReadIndex round if necessary. Ask again after each turn.
    pub fn awaits_catch_up(&mut self, Confirmation(round): Confirmation) -> bool {
        if self.consensus.is_leader() {
            return false;
        }

        let rounds = &mut self.expiry.confirmations;
        rounds.request(round);
        rounds.observe_applied(self.queue.applied_index);
        round > rounds.applied
    }

    /// Abandons the ReadIndex round in flight. A request that still waits starts another.
    pub(super) fn cancel_confirmation(&mut self) {
        let rounds = &mut self.expiry.confirmations;
        rounds.is_wanted = false;
        if let Some(token) = rounds.token.take() {
            self.consensus.forget_reads(|other| other == token);
        }
    }

    pub(super) fn begin_confirmation(&mut self) {
        // Cancel an old ReadIndex round. A follower without a leader would otherwise retry it long after its requests
        // have timed out.
        if self.expiry.confirmations.waited_ms(self.now) > self.settings.request_timeout_ms {
            self.cancel_confirmation();
        }

        let rounds = &mut self.expiry.confirmations;
        if rounds.is_due() {
            let token = self.proposer.ids.draw();
            rounds.begun += 1;
            rounds.token = Some(token);
            rounds.is_wanted = false;
            rounds.begun_at = self.now;
            self.consensus.read(token);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_stays_behind_the_last_round_still_completes_earlier_ones() {
        let mut rounds = Confirmations::default();
        for number in 1..5 {
            rounds.confirmed = Round { number, read_index: Index(10 * number) };
            rounds.observe_applied(Index(10 * number - 1));
            assert_eq!(rounds.applied, number - 1);
        }

        rounds.observe_applied(Index(40));
        assert_eq!(rounds.applied, 4);
    }
}
