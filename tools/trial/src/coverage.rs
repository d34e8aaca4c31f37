//! Counts the time and the revisions that a trial has left out. Times count from the trial's start.

use std::time::Duration;

use serde::Serialize;

#[derive(Default, Serialize)]
pub struct Coverage {
    /// True if the trial has followed one log to its end, and compared all writes up to there.
    pub complete: bool,
    seconds_not_followed: u64,
    /// This is a lower bound if the member was lost.
    revisions_not_followed: u64,
    /// Replayed writes from before the trial's end that no equal hash covers.
    writes_not_compared: u64,
    member_lost: bool,
    #[serde(skip)]
    position: Position,
}

#[derive(Default)]
struct Position {
    now: Duration,
    /// The last time at which the trial had caught up with the member.
    followed: Duration,
    /// The newest revisions that the member has reported, that the trial has replayed, and that a snapshot or an equal
    /// hash covers.
    reported: i64,
    replayed: i64,
    settled: i64,
    is_ending: bool,
    /// The first revision that the member has reported after the trial's end. Later writes need no comparison.
    last: Option<i64>,
    has_break: bool,
}

impl Coverage {
    pub fn on_step(&mut self, now: Duration, is_ending: bool) {
        // The last attempts do not prolong the time that the trial had to follow.
        if !self.position.is_ending {
            self.position.now = now;
            self.position.is_ending = is_ending;
        }
    }

    pub fn on_snapshot(&mut self, revision: i64, is_first: bool) {
        if !is_first {
            self.count_loss(revision, self.position.replayed);
        }

        let at = &mut self.position;
        at.reported = revision;
        at.replayed = revision;
        at.settled = revision;
        at.followed = at.now;
        at.has_break = !is_first;
    }

    pub fn on_probe(&mut self, revision: i64) {
        let at = &mut self.position;
        at.reported = revision;
        at.last = at.last.or(at.is_ending.then_some(revision));
    }

    pub fn on_write(&mut self) {
        self.position.replayed += 1;
    }

    /// Notes that the log was read as far as the last probe allows.
    pub fn on_read(&mut self) {
        let at = &mut self.position;
        if at.replayed >= at.last.unwrap_or(at.reported) {
            at.followed = at.now;
        }
    }

    /// Returns the number of writes that this hash is the first to cover.
    pub fn on_equal(&mut self, revision: i64) -> u64 {
        let before = self.position.settled;
        self.position.settled = before.max(revision);
        distance(before, revision)
    }

    pub fn has_reached_end(&self) -> bool {
        let at = &self.position;
        at.followed == at.now && at.last.is_some_and(|last| at.settled >= last)
    }

    pub fn finish(&mut self) {
        let at = &self.position;
        self.complete = self.has_reached_end() && !at.has_break;
        self.member_lost = at.is_ending && at.last.is_none();
        let last = at.last.unwrap_or(at.reported.max(at.replayed));
        self.count_loss(last, at.replayed.min(last));
    }

    fn count_loss(&mut self, reported: i64, replayed: i64) {
        let at = &self.position;
        self.seconds_not_followed += at.now.saturating_sub(at.followed).as_secs();
        self.revisions_not_followed += distance(at.replayed, reported);
        self.writes_not_compared += distance(at.settled, replayed);
    }

    pub fn text(&self) -> String {
        let revisions = match (self.member_lost, self.revisions_not_followed) {
            (true, 0) => "an unknown number of revisions, because contact with the member was lost".into(),
            (true, count) => format!("at least {count} revisions, because contact with the member was lost"),
            (false, count) => format!("{count} revisions"),
        };
        format!(
            "Not followed: {} s and {revisions}. Replayed but never compared: {} writes.\n",
            self.seconds_not_followed, self.writes_not_compared
        )
    }
}

fn distance(from: i64, to: i64) -> u64 {
    u64::try_from(to - from).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use units::Index;

    const END: u64 = 60;

    /// Returns a trial that has replayed the revisions 11 to 15 in its first second, and compared up to 12.
    fn begun() -> Coverage {
        let mut trial = Coverage::default();
        trial.on_snapshot(10, true);
        step(&mut trial, 1, 15, 5);
        trial.on_equal(12);
        trial
    }

    fn step(trial: &mut Coverage, second: u64, reported: i64, writes: u64) {
        trial.on_step(Duration::from_secs(second), second >= END);
        trial.on_probe(reported);
        (0..writes).for_each(|_| trial.on_write());
        trial.on_read();
    }

    fn loss(trial: &mut Coverage) -> Option<[u64; 3]> {
        trial.finish();
        (!trial.complete).then_some([
            trial.seconds_not_followed,
            trial.revisions_not_followed,
            trial.writes_not_compared,
        ])
    }

    #[test]
    fn an_interruption_and_writes_after_the_end_are_no_loss() {
        let mut trial = begun();
        step(&mut trial, END, 20, 4);
        trial.on_equal(19);
        assert!(!trial.has_reached_end());
        step(&mut trial, END + 1, 30, 9);
        trial.on_equal(25);
        assert_eq!(loss(&mut trial), None);
    }

    #[test]
    fn a_lost_member_is_a_loss() {
        let mut trial = begun();
        trial.on_step(Duration::from_secs(END), true);
        assert_eq!(loss(&mut trial), Some([59, 0, 3]));
        assert!(trial.text().contains("unknown number"));
    }

    #[test]
    fn a_log_that_stands_still_and_a_missing_hash_are_losses() {
        for (writes, expected) in [(0, [59, 5, 3]), (5, [0, 0, 8])] {
            let mut trial = begun();
            step(&mut trial, END, 20, writes);
            assert_eq!(loss(&mut trial), Some(expected));
        }
    }

    #[test]
    fn a_second_snapshot_is_a_loss() {
        let mut trial = begun();
        trial.on_step(Duration::from_secs(21), false);
        trial.on_snapshot(100, false);
        step(&mut trial, END, 101, 1);
        trial.on_equal(101);
        assert_eq!(loss(&mut trial), Some([20, 85, 3]));
    }

    #[test]
    fn json_keys_are_stable() {
        let verdict = crate::verdict::Verdict {
            seconds: 1,
            snapshots: 2,
            first_revision: 3,
            equal_revision: 4,
            hashes_compared: 5,
            writes_compared: 6,
            writes: 7,
            coverage: Coverage {
                complete: true,
                seconds_not_followed: 1,
                revisions_not_followed: 2,
                writes_not_compared: 3,
                member_lost: true,
                position: Position::default(),
            },
            requests: [("put", 8)].into(),
            difference: Some(crate::verdict::Difference {
                what: "w".into(),
                revision: 9,
                entry: Some(Index(11)),
                kind: Some("put"),
                since_entry: Some(Index(10)),
            }),
        };

        let json = serde_json::json!({
            "seconds": 1, "snapshots": 2, "first_revision": 3, "equal_revision": 4, "hashes_compared": 5,
            "writes_compared": 6, "writes": 7, "complete": true, "seconds_not_followed": 1,
            "revisions_not_followed": 2, "writes_not_compared": 3, "member_lost": true,
            "requests": {"put": 8}, "difference": {"what": "w", "revision": 9, "entry": 11, "kind": "put",
            "since_entry": 10}
        });
        assert_eq!(serde_json::to_value(verdict).unwrap(), json);
    }
}
