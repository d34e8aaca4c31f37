//! Runs seeds in which faults stay, and the clients of the healthy members must make progress.

use sim::{Print, run_liveness};

/// In this seed a member's wall clock steps back by more than the lifetime of a signed token.
#[test]
fn signed_tokens_follow_the_wall_clock() {
    let report = run_liveness(2, None, Print::Nothing);
    assert_eq!(report.violation, None);
    assert!(report.clock_steps > 0 && report.logins > 0);
}
