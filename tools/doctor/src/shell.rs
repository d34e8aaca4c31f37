//! Turns commands into the steps of a fix.

pub use session::Shell;

use crate::report::Step;

pub trait Steps {
    fn step(&self, words: &str, endpoints: &[&str], options: &[(&str, &str)]) -> Step;

    fn run(&self, words: &str, endpoints: &[&str]) -> Step {
        self.step(words, endpoints, &[])
    }

    /// For a command that reads or writes the whole database.
    fn run_long(&self, words: &str, endpoints: &[&str]) -> Step {
        self.step(words, endpoints, &[("command-timeout", "10m")])
    }
}

impl Steps for Shell {
    /// Without endpoints, a command would act on whichever cluster is at the default address.
    fn step(&self, words: &str, endpoints: &[&str], options: &[(&str, &str)]) -> Step {
        let step = Step::Run { command: self.line(words, endpoints, options) };
        if endpoints.is_empty() { step.only("With a voter of this cluster in --endpoints:") } else { step }
    }
}
