//! Runs one seed in one of the simulations.

use crate::{
    auto::Scenario,
    plant::Bug,
    report::Report,
    trace::{Print, Trace},
    watchdog,
    world::WorldScenario,
};
use std::{fmt, panic};

#[derive(Clone, Copy, Debug)]
pub enum Mode {
    Plain,
    /// A script replaces the random faults.
    Scripted(WorldScenario),
    /// The cluster starts with this many voters, and their disks lie.
    Lying(usize),
    /// Some faults stay, and the clients of the healthy members must make progress.
    Liveness,
    /// An operator restores or empties members, and then answers the alerts.
    Mistakes,
    /// The members' volumes are restored from different moments.
    Moments,
    /// Hosts lose their disks, and restart with their usual flags.
    Emptied,
    /// Hosts boot in any order after power cuts, with lost disks, unmounted volumes and forgotten flags.
    Boots,
    /// Members return after absences of all lengths, while clients write.
    Returns,
    /// Followers fall behind, and catch up under a tight quota. Then a writer must be stopped by it.
    Quota,
    /// Writers run away under limits on their prefixes.
    Limits,
    /// The hosts found and repair their cluster themselves. A scenario replaces the random faults.
    Auto(Option<Scenario>),
}

impl Mode {
    /// Runs one seed to its end. A panic is a violation too. A seed that hangs ends the process, unless it prints: its reader may pause.
    pub fn run(self, seed: u64, bug: Option<Bug>, print: Print) -> Report {
        let trace = Trace::new(print);
        let run = || match self {
            Mode::Plain => crate::world::run(seed, |_, _| {}, bug, trace),
            Mode::Scripted(scenario) => {
                crate::world::run(seed, |plan, _| plan.add_scenario(scenario), bug, trace)
            }
            Mode::Lying(voters) => {
                crate::world::run(seed, |plan, draw| plan.add_lies(voters, draw), bug, trace)
            }
            Mode::Liveness => crate::world::run(seed, |plan, draw| plan.add_liveness(draw), bug, trace),
            Mode::Mistakes => crate::world::run_forked(seed, true, bug, trace),
            Mode::Moments => crate::world::run_forked(seed, false, bug, trace),
            Mode::Emptied => crate::world::run_emptied(seed, bug, trace),
            Mode::Boots => crate::world::run_boots(seed, bug, trace),
            Mode::Returns => crate::world::run_returns(seed, bug, trace),
            Mode::Quota => crate::world::run_under_quota(seed, bug, trace),
            Mode::Limits => crate::world::run_under_limits(seed, bug, trace),
            Mode::Auto(scenario) => crate::auto::run(seed, scenario, bug, trace),
        };
        let panicked = |_| Report { violation: Some("a panic, printed above".into()), ..Report::default() };
        let run = || panic::catch_unwind(run).unwrap_or_else(panicked);

        let failure = format!(
            "seed {seed} failed: it exceeds the bound on its time; replay: {}",
            self.replay(seed, bug)
        );
        if print == Print::Nothing { watchdog::watch(&failure, run) } else { run() }
    }

    /// The command that replays a seed.
    pub fn replay(self, seed: u64, bug: Option<Bug>) -> String {
        let bug = bug.map(|bug| format!(" --bug {bug:?}")).unwrap_or_default();
        format!("cargo run -p sim --{self}{bug} --seed {seed} --trace")
    }
}

/// Writes the mode's flags, each after a space.
impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mode::Plain => Ok(()),
            Mode::Scripted(scenario) => write!(f, " --scenario {scenario:?}"),
            Mode::Lying(voters) => write!(f, " --lying {voters}"),
            Mode::Liveness => write!(f, " --liveness"),
            Mode::Mistakes => write!(f, " --mistakes"),
            Mode::Moments => write!(f, " --moments"),
            Mode::Emptied => write!(f, " --emptied"),
            Mode::Boots => write!(f, " --boots"),
            Mode::Returns => write!(f, " --returns"),
            Mode::Quota => write!(f, " --quota"),
            Mode::Limits => write!(f, " --limits"),
            Mode::Auto(None) => write!(f, " --auto"),
            Mode::Auto(Some(scenario)) => write!(f, " --auto --scenario {scenario:?}"),
        }
    }
}
