//! What the steps of a move need from the person or the script that runs it.

use cobra::exit::Failure;
use tokio::task::JoinHandle;

pub type Answer = JoinHandle<Result<bool, Failure>>;

/// All texts are escaped for a terminal.
pub trait Operator {
    fn tell(&self, line: &str);

    fn warn(&self, line: &str);

    /// Returns `words` with the connection flags for `endpoints`, as the operator's shell takes them.
    fn command(&self, words: &str, endpoints: &str) -> String;

    /// Returns the line that counts the keys of a long step.
    fn progress(&self, label: &'static str, total: u64) -> terminal::Progress;

    /// Asks in a task of its own, so that a copy can go on meanwhile.
    fn ask(&self, question: &'static str) -> Answer;
}
