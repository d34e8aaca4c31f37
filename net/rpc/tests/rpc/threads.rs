//! Runs every test in two modes: the caller's thread serves the connections, or two worker threads do.
//!
//! `RPC_WORKER_THREADS=2 cargo test -p rpc NAME` runs one test in the second mode.

use std::{env, process::Command};

const VARIABLE: &str = "RPC_WORKER_THREADS";

/// The value of [`rpc::Limits::worker_threads`] in this process.
pub fn worker_threads() -> usize {
    env::var(VARIABLE).map_or(0, |count| count.parse().expect("a number"))
}

#[test]
fn all_tests_pass_with_worker_threads() {
    if worker_threads() > 0 {
        return;
    }
    let output = Command::new(env::current_exe().unwrap()).env(VARIABLE, "2").output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "with {VARIABLE}=2:\n{}", String::from_utf8_lossy(&text));
}
