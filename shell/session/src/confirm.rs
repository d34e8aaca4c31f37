//! The question before a change.

use cobra::exit::refused;
use cobra::exit::{Failure, write_line, write_out};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Confirmation {
    Ask,
    /// `--yes`.
    Given,
    /// `--dry-run`, which overrides `--yes`.
    DryRun,
}

/// Returns false in a dry run.
///
/// # Errors
/// The operator does not agree.
pub fn confirm(question: &str, confirmation: Confirmation) -> Result<bool, Failure> {
    match confirmation {
        Confirmation::DryRun => return write_line("Dry run: nothing was changed.").map(|()| false),
        Confirmation::Given => return Ok(true),
        Confirmation::Ask => {}
    }

    write_out(format!("{question} [y/N] ").as_bytes())?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).map_err(refused)?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(true),
        _ => Err(refused("the answer was not \"y\". In a script, add --yes")),
    }
}
