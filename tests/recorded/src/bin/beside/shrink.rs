//! Minimizes a history by removing steps for as long as a difference remains.

use crate::{Runner, steps_of};
use recorded::transport::Failure;
use std::path::Path;
use std::time::Duration;

/// How long to wait until both servers have sent the same watch responses. This is shorter than in a normal run, so a
/// slow server can look like a difference. Confirm the minimized history with `--replay`.
const AGREE_TIMEOUT: Duration = Duration::from_secs(2);

/// Writes the minimized history next to `file`. Returns 1 if there is a difference, and otherwise 0.
pub fn run(runner: &Runner<'_>, file: &Path) -> Result<u64, Failure> {
    let Some(mut steps) = up_to_difference(runner, steps_of(file)?)? else {
        println!("no difference");
        return Ok(0);
    };
    let mut size = steps.len().div_ceil(2);
    loop {
        let before = steps.len();
        let mut end = steps.len() - 1;
        // Remove chunks back to front, always keeping the last step, which shows the difference.
        while end > 0 {
            let start = end.saturating_sub(size);
            let rest = [&steps[..start], &steps[end..]].concat();
            if let Some(shorter) = up_to_difference(runner, rest)? {
                steps = shorter;
            }
            end = start.min(steps.len() - 1);
        }
        println!("{} steps", steps.len());
        if size == 1 && steps.len() == before {
            break;
        }
        size = size.div_ceil(2);
    }
    let short = file.with_extension("short");
    std::fs::write(&short, steps.join("\n") + "\n").map_err(|e| e.to_string())?;
    println!("{}\nkept in {}", steps.join("\n"), short.display());
    Ok(1)
}

/// The steps up to the first difference, if there is one.
fn up_to_difference(runner: &Runner<'_>, mut steps: Vec<String>) -> Result<Option<Vec<String>>, Failure> {
    let outcome = runner.replay(&steps, AGREE_TIMEOUT)?;
    Ok(outcome.differences.first().map(|(number, _)| {
        steps.truncate(number + 1);
        steps
    }))
}
