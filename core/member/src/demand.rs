//! Tells background work whether it has anyone to pause for.

use units::Time;

/// The member counts as busy for this long after a request, so that the pauses go on between a client's requests.
const BUSY_MS: u64 = 5000;

/// Watches [`crate::Member::request_count`] during one job. The requests before the job do not count: they usually come from the
/// operator who has started it.
#[derive(Debug, Default)]
pub struct Demand {
    request_count: Option<u64>,
    busy_until: Time,
}

impl Demand {
    /// Call it at the start of the job, and at each step.
    pub fn observe(&mut self, request_count: u64, now: Time) {
        if self.request_count.replace(request_count).is_some_and(|before| before != request_count) {
            self.busy_until = now + BUSY_MS;
        }
    }

    /// Observes, and returns true if a request has come lately.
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
