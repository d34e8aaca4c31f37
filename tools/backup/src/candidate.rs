//! One of the states between which an operator must choose.

use jiff::Timestamp;
use terminal::counted;

use crate::{format::name::Object, moment::show};

/// Digits of a digest that select a branch.
const SELECTOR_DIGITS: usize = 8;

#[derive(Clone, Copy, Debug)]
pub struct Candidate {
    /// The last log object of its branch.
    pub tip: Object,
    /// Only a replay tells the number of keys.
    pub keys: Option<u64>,
}

impl Candidate {
    pub fn new(tip: Object) -> Candidate {
        Candidate { tip, keys: None }
    }

    /// The value of `--chain`.
    pub fn selector(&self) -> String {
        format!("{}/{}", self.tip.chain, &self.tip.digest.to_string()[..SELECTOR_DIGITS])
    }

    pub fn offer(candidates: &[Candidate]) -> String {
        let count = if candidates.len() == 2 { "two".to_owned() } else { candidates.len().to_string() };
        let mut text = format!(
            "{count} different timelines could be restored, and none is known to contain all writes of the \
             others; choose one:"
        );

        for candidate in candidates {
            let last = candidate.tip.range();
            let keys = candidate.keys.map(|keys| format!(", {}", counted(keys, "key")));
            text += &format!(
                "\n  --chain {}    cluster {:x}, revision {}{}, as of {} ({})",
                candidate.selector(),
                candidate.tip.chain.cluster_id,
                last.revision,
                keys.unwrap_or_default(),
                show(last.until),
                age(last.until),
            );
        }
        text
    }
}

/// Says how long ago `time` was.
pub fn age(time: Timestamp) -> String {
    let seconds = Timestamp::now().duration_since(time).as_secs();
    let length = terminal::span(seconds.unsigned_abs() as f64);
    if seconds < 0 { format!("{length} ahead of this machine's clock") } else { format!("{length} old") }
}
