//! The bound on a seed's time.

use sim::watchdog::within;
use std::{
    sync::mpsc,
    time::{Duration, Instant},
};

const TIME_MAX: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(120);

#[test]
fn work_that_computes_without_end_is_noticed() {
    let (excess, noticed) = mpsc::channel();
    let begun = Instant::now();
    let spin = || (0..).take_while(|_: &u64| begun.elapsed() < PATIENCE).any(|_| noticed.try_recv().is_ok());
    assert!(within(TIME_MAX, spin, move || excess.send(()).unwrap()));
}

#[test]
fn work_that_is_blocked_is_noticed() {
    let (excess, noticed) = mpsc::channel();
    assert_eq!(within(TIME_MAX, || noticed.recv_timeout(PATIENCE), move || excess.send(()).unwrap()), Ok(()));
}
