//! Turns a member that has lost its place into a newcomer.
//!
//! The process executes itself again. That frees all threads, memory and files, and keeps the PID, so neither systemd
//! nor a container runtime sees an exit.

use auto::Rejoin;
use config::Config;
use logging::fault;
use std::{env, fs, os::unix::process::CommandExt, path::Path, process::Command};

/// The running program, even if an upgrade has replaced or deleted its file.
const PROGRAM: &str = "/proc/self/exe";
/// The process name that `ps` and `pgrep` use.
const PROCESS_NAME: &str = "/proc/self/comm";

/// Moves the member's data aside. The threads that write it must have stopped.
pub fn set_aside(config: &Config, reason: Rejoin) {
    let path = auto::set_aside(&super::data_dir(config), reason).unwrap_or_else(|error| fault::die(&error));
    log::warn!(
        reason:%, path:% = path.display(), see = "docs/errors.md";
        "set this member's data aside; starting over without data"
    );
}

/// Restarts the program with the same arguments and environment.
pub fn start_over() -> ! {
    sampler::stop_before_exec().unwrap_or_else(|error| fault::die(&error));
    log::logger().flush();
    let mut arguments = env::args_os();
    let error = Command::new(PROGRAM).arg0(arguments.next().unwrap_or_default()).args(arguments).exec();
    fault::die(&format!("exec {PROGRAM}: {error}; start the member again"))
}

/// Restores the process name after [`start_over`], at which the kernel has named the process `exe`.
pub fn restore_process_name() {
    let called = env::args_os().next().unwrap_or_default();
    if fs::read(PROCESS_NAME).is_ok_and(|name| name == b"exe\n")
        && let Some(name) = Path::new(&called).file_name()
        && let Err(error) = fs::write(PROCESS_NAME, name.as_encoded_bytes())
    {
        log::debug!(error:%; "failed to restore the process name");
    }
}
