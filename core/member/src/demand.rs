//! Detects whether clients are using the member, so that background work pauses only when that helps them.

use units::Time;

/// The member counts as busy for this long after a request, so that background work keeps pausing between a client's requests.
const BUSY_MS: u64 = 5000;

/// Tracks client activity during one background job, by watching [`crate::Member::request_count`]. Requests from before
/// the job do not count: they usually come from the operator who has started it.
#[derive(Debug, Default)]
pub struct Demand {
    request_count: Option<u64>,
    busy_until: Time,
}

impl Demand {
    /// Records the member's current request count. Call this at the start of the background job, and at each of its steps.
    pub fn observe(&mut self, request_count: u64, now: Time) {
        if self.request_count.replace(request_count).is_some_and(|before| before != request_count) {
            self.busy_until = now + BUSY_MS;
        }
    }

    /// Records the member's current request count, and returns true if it has changed within the last `BUSY_MS`.
    pub fn is_busy(&mut self, request_count: u64, now: Time) -> bool {
        self.observe(request_count, now);
        now < self.busy_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_during_the_job_makes_the_member_busy_for_a_while() {
        let mut demand = Demand::default();
        let steps = [(7, 0), (7, 10), (8, 20), (8, 19 + BUSY_MS), (8, 20 + BUSY_MS)];
        assert_eq!(
            steps.map(|(count, ms)| demand.is_busy(count, Time(ms))),
            [false, false, true, true, false]
        );
    }
}
