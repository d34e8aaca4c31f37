//! Waits for conditions, with a limit.

use crate::{Error, Result};
use std::{
    fmt::Display,
    thread,
    time::{Duration, Instant},
};

/// The longest wait for any condition. It only prevents hangs, so it allows for a slow and busy machine.
pub const PATIENCE: Duration = Duration::from_secs(120);
/// The longest pause between two attempts. The pauses begin at a millisecond, and double.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Repeats `attempt` until it succeeds, for up to [`PATIENCE`]. Its error says what is missing.
pub fn until<T, E: Display>(attempt: impl FnMut() -> std::result::Result<T, E>) -> Result<T> {
    within(PATIENCE, attempt)
}

/// Like [`until`], for up to `limit`.
pub fn within<T, E: Display>(
    limit: Duration,
    mut attempt: impl FnMut() -> std::result::Result<T, E>,
) -> Result<T> {
    let begun = Instant::now();
    let mut pause = Duration::from_millis(1);
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(missing) if begun.elapsed() >= limit => {
                return Err(Error(format!("after {limit:?}: {missing}")));
            }
            Err(_) => thread::sleep(pause),
        }
        pause = PAUSE_MAX.min(pause * 2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_ends_with_the_value_or_with_what_is_missing() {
        let mut attempts = [Err("first"), Err("second"), Ok(3)].into_iter();
        assert_eq!(until(|| attempts.next().unwrap()).unwrap(), 3);
        let error = within(Duration::ZERO, || Err::<(), _>("no leader")).unwrap_err();
        assert!(error.to_string().ends_with(": no leader"), "{error}");
    }
}
