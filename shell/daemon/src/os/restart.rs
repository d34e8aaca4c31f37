//! Starts the program again within its process.
//!
//! The process executes itself. That frees all threads, memory and files, and keeps the PID, so neither systemd nor a
//! container runtime sees an exit. The new program inherits the priority of the thread that executes it, and a lowered
//! thread cannot raise its own. So the process's first thread does it, whichever thread asks.

use logging::fault;
use std::{env, fs, os::unix::process::CommandExt, path::Path, process::Command, sync::OnceLock, thread};

/// The running program, even if an upgrade has replaced or deleted its file.
const PROGRAM: &str = "/proc/self/exe";
/// The process name that `ps` and `pgrep` use.
const PROCESS_NAME: &str = "/proc/self/comm";

enum End {
    Exit,
    /// With a further variable of the environment, or none.
    Restart(Option<(&'static str, String)>),
}

static END: OnceLock<End> = OnceLock::new();

/// The thread that runs the program holds this. Dropping it, also in a panic, ends [`wait_for_end`].
pub struct Running;

impl Drop for Running {
    fn drop(&mut self) {
        END.get_or_init(|| End::Exit);
    }
}

/// Restarts the program with the same arguments and environment.
pub fn start_over() -> ! {
    end_with(End::Restart(None))
}

/// Like [`start_over`], with a variable that tells the new program why.
pub fn start_over_with(name: &'static str, value: String) -> ! {
    end_with(End::Restart(Some((name, value))))
}

fn end_with(end: End) -> ! {
    END.get_or_init(|| end);
    loop {
        thread::park();
    }
}

/// The work of the first thread. Returns if the program ends without a restart.
pub fn wait_for_end() {
    let End::Restart(variable) = END.wait() else { return };

    sampler::stop_before_exec().unwrap_or_else(|error| fault::die(&error));
    log::logger().flush();
    platform::signals::block_before_exec();

    let mut arguments = env::args_os();
    let mut command = Command::new(PROGRAM);
    command.arg0(arguments.next().unwrap_or_default()).args(arguments).envs(variable.clone());

    // The new program must learn the original limit. This comes last, because the other threads may still open files.
    platform::descriptors::restore_limit();
    let error = command.exec();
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
