//! Records a run as a hash, and optionally prints it as text. Two runs of the same seed must give the same hash.
//!
//! Steps are hashed as a few numbers. Text is formatted only if it is printed.

use crate::schedule::Micros;
use proto::raftpb;

/// The amount of text that a run prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Print {
    Nothing,
    /// Faults, elections and membership changes, in sentences.
    Story,
    /// The story, and every message, call and job.
    Trace,
}

#[derive(Debug)]
pub struct Trace {
    hash: u64,
    steps: u64,
    print: Print,
}

impl Trace {
    pub fn new(print: Print) -> Trace {
        Trace { hash: 0xcbf2_9ce4_8422_2325, steps: 0, print }
    }

    /// Records a step of the simulation. `now` and `numbers` are hashed; `text` is called only if the trace is printed.
    pub fn step(&mut self, now: Micros, numbers: &[u64], text: impl FnOnce() -> String) {
        self.steps += 1;
        for number in std::iter::once(&now).chain(numbers) {
            self.hash = (self.hash ^ number).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(29);
        }
        if self.print == Print::Trace {
            println!("{:>4}.{:06} {}", now / 1_000_000, now % 1_000_000, text());
        }
    }

    /// Prints a sentence of the [`Print::Story`], unless printing is off.
    pub fn tell(&self, now: Micros, sentence: std::fmt::Arguments<'_>) {
        if self.print != Print::Nothing {
            println!("{:>4}.{:03} s  {sentence}", now / 1_000_000, now / 1000 % 1000);
        }
    }

    pub fn hash(&self) -> u64 {
        self.hash
    }

    pub fn steps(&self) -> u64 {
        self.steps
    }
}

/// Formats a raft message as one line for the trace.
pub fn brief(message: &raftpb::Message) -> String {
    format!(
        "{:?} from {:x} term {} log {}@{} +{} commit {} reject {}",
        message.r#type(),
        message.from(),
        message.term(),
        message.index(),
        message.log_term(),
        message.entries.len(),
        message.commit(),
        message.reject(),
    )
}
