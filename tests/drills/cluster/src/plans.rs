//! The plans: the test scenarios of this program, one for each subcommand. A plan runs inside the namespaces that
//! [`kit::sandbox`] creates, and returns a one-line summary if it passes.

mod auto;
mod auto_life;
mod auto_mixed;
mod auto_rivals;
mod corruption;
mod damage;
mod doctor;
mod failover;
mod faults;
mod lagging;
mod mixed;
mod restricted;
mod roll;
mod runbook;
mod users;

use crate::Failure;
use arguments::{Arguments, Syntax};
use std::path::PathBuf;

/// Parses the words after the plan's name.
///
/// # Errors
/// The plan is unknown, or does not accept one of the options.
pub fn parse(plan: &str, words: impl Iterator<Item = String>) -> Result<Arguments, Failure> {
    let (options, lists): (&[&str], &[&str]) = match plan {
        "runbook" => (&["dir", "server", "etcdctl"], &[]),
        "faults" => (&["dir", "etcdctl", "rounds", "minutes", "seed", "fault"], &["server"]),
        "doctor" => (&["dir", "quorate", "rounds", "seed", "fault"], &["server"]),
        "corruption" => (&["dir", "server"], &[]),
        "damage" => (&["dir", "server", "etcdctl", "go", "rounds", "beside-go", "seed"], &[]),
        "mixed" => (&["dir", "ours", "go"], &[]),
        "restricted" => (&["dir", "ours", "go", "seed"], &[]),
        "roll" => (&["dir", "from", "to"], &[]),
        "failover" => (&["dir", "server", "client", "rounds"], &[]),
        "lagging" => (&["dir", "server", "writes"], &[]),
        "auto" => (&["dir", "server", "etcdctl", "go", "rounds"], &[]),
        "auto-rivals" | "auto-mixed" => (&["dir", "server", "etcdctl", "go"], &[]),
        "auto-life" => (&["dir", "server", "etcdctl", "etcdutl", "go"], &[]),
        _ => return Err(format!("there is no plan {plan}")),
    };
    Arguments::parse(words, Syntax { options, lists, ..Syntax::default() })
}

/// # Errors
/// The plan failed.
pub async fn run(plan: &str, arguments: &Arguments) -> Result<String, Failure> {
    let directory = directory(arguments)?.join(plan);
    match plan {
        "runbook" => runbook::run(arguments, &directory).await,
        "faults" => faults::run(arguments, &directory).await,
        "doctor" => doctor::run(arguments, &directory).await,
        "corruption" => corruption::run(arguments, &directory).await,
        "damage" => damage::run(arguments, &directory).await,
        "mixed" => mixed::run(arguments, &directory).await,
        "restricted" => restricted::run(arguments, &directory).await,
        "roll" => roll::run(arguments, &directory).await,
        "failover" => failover::run(arguments, &directory).await,
        "lagging" => lagging::run(arguments, &directory).await,
        "auto" => auto::run(arguments, &directory).await,
        "auto-rivals" => auto_rivals::run(arguments, &directory).await,
        "auto-life" => auto_life::run(arguments, &directory).await,
        "auto-mixed" => auto_mixed::run(arguments, &directory).await,
        _ => Err(format!("there is no plan {plan}")),
    }
}

fn directory(arguments: &Arguments) -> Result<PathBuf, Failure> {
    let given = PathBuf::from(arguments.text("dir").unwrap_or("target/cluster"));
    std::fs::create_dir_all(&given).map_err(|e| format!("{}: {e}", given.display()))?;
    crate::absolute(&given)
}
