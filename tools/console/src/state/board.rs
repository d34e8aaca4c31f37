//! The demo's actions, and the report of the last one. The console shows them and passes clicks on; only the demo acts.

use std::cell::{Cell, RefCell};

use tokio::sync::Notify;

pub struct Board {
    pub(crate) labels: Vec<&'static str>,
    pub report: RefCell<Report>,
    /// The position of the action that is asked for or runs.
    current: Cell<Option<usize>>,
    asked: Notify,
}

#[derive(Default)]
pub struct Report {
    pub title: &'static str,
    /// Says where to look while the action runs.
    pub watch: &'static str,
    pub steps: Vec<String>,
    /// Labels and their values.
    pub figures: Vec<(&'static str, String)>,
    /// `None` while the action runs.
    pub verdict: Option<Result<String, String>>,
}

impl Board {
    pub fn new(labels: Vec<&'static str>) -> Board {
        Board { labels, report: RefCell::default(), current: Cell::default(), asked: Notify::new() }
    }

    pub fn is_busy(&self) -> bool {
        self.current.get().is_some()
    }

    /// Returns false if there is no such action, or if one runs: two faults at once would cost the quorum.
    pub fn ask(&self, position: usize) -> bool {
        let is_accepted = position < self.labels.len() && !self.is_busy();
        if is_accepted {
            self.current.set(Some(position));
            self.asked.notify_one();
        }
        is_accepted
    }

    /// Waits until an action is asked for, and returns its position.
    pub async fn next(&self) -> usize {
        loop {
            match self.current.get() {
                Some(position) => return position,
                None => self.asked.notified().await,
            }
        }
    }

    pub fn finish(&self, verdict: Result<String, String>) {
        self.report.borrow_mut().verdict = Some(verdict);
        self.current.set(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_action_is_refused_until_the_first_has_ended() {
        let board = Board::new(vec!["kill", "pause"]);
        assert!(!board.ask(2));
        assert!(board.ask(0));
        assert!(!board.ask(1));
        assert_eq!(board.current.get(), Some(0));
        board.finish(Err("failed".into()));
        assert!(board.ask(1));
    }
}
