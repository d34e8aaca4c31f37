//! What the steps of a move need from the person or the script that runs it.

use cobra::exit::Failure;
use tokio::task::JoinHandle;

/// All texts are escaped for a terminal.
pub trait Operator {
    fn tell(&self, line: &str);

    fn warn(&self, line: &str);

    /// Returns `words` with the connection flags for `endpoints`, as the operator's shell takes them.
    fn command(&self, words: &str, endpoints: &str) -> String;

    /// Returns the line that counts the keys of a long step.
    fn progress(&self, label: &'static str, total: u64) -> terminal::Progress;

    /// Asks whether to switch. The copy goes on until the task has ended.
    fn ask(&self) -> JoinHandle<Result<bool, Failure>>;
}
