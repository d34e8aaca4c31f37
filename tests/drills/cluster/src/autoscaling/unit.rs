//! Runs a systemd unit of `packaging/` without systemd, from its `Environment`, `ExecStart`, `Restart` and `RestartSec`
//! lines. `tests/packaging` starts the same units under systemd.

use crate::Failure;
use kit::Process;
use kit::network::namespace;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The shell script that restarts a unit's process. It writes the files `pid`, `log` and `exits`.
const SUPERVISE: &str = r#"
hostname "$1" || exit
restart=$2 pause=$3
shift 3
while :; do
    "$@" >>log 2>&1 &
    echo $! >pid
    wait $! 2>>log
    code=$?
    echo $code >>exits
    case $restart-$code in no-* | on-failure-0) exit ;; esac
    sleep "$pause"
done"#;

/// A running unit. Dropping it kills all its processes, and waits until the main one has released its ports.
#[derive(Debug)]
pub struct Unit {
    supervisor: Process,
    directory: PathBuf,
}

impl Unit {
    /// Starts the unit file `text` on host `number`. `settings` stands for its `EnvironmentFile`. Quotes are not
    /// supported.
    pub fn start(text: &str, settings: &str, number: usize, directory: &Path) -> Result<Unit, Failure> {
        let error = |e: std::io::Error| format!("{}: {e}", directory.display());
        let words = |key: &'static str| {
            text.lines().filter_map(move |line| line.strip_prefix(key)).flat_map(str::split_whitespace)
        };
        std::fs::create_dir_all(directory).map_err(error)?;
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespace(number), "unshare", "--uts", "sh", "-c", SUPERVISE, "sh"]);
        command.arg(host_name(number)).arg(words("Restart=").next().unwrap_or("no"));
        command.arg(words("RestartSec=").next().unwrap_or("0")).args(words("ExecStart="));
        let variables = words("Environment=").chain(settings.lines());
        command.env_clear().envs(variables.filter_map(|variable| variable.split_once('=')));
        command.current_dir(directory).stdin(Stdio::null()).process_group(0);
        Ok(Unit { supervisor: Process::spawn(&mut command)?, directory: directory.to_owned() })
    }

    /// Kills the main process with SIGKILL, and leaves the restart to the unit.
    pub fn crash(&self) -> Result<(), Failure> {
        let pid = self.read("pid").trim().parse().map_err(|e| format!("the unit's process ID: {e}"))?;
        kill(Pid::from_raw(pid), Signal::SIGKILL).map_err(|e| format!("process {pid}: {e}"))
    }

    /// Whether the main process has ever ended for another reason than SIGKILL.
    pub fn has_exited(&self) -> bool {
        self.read("exits").lines().any(|code| code != "137")
    }

    pub fn log(&self) -> String {
        self.read("log")
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.directory.join(name)).unwrap_or_default()
    }
}

impl Drop for Unit {
    fn drop(&mut self) {
        // An error means that the processes have exited already.
        let _ = killpg(Pid::from_raw(self.supervisor.id().cast_signed()), Signal::SIGKILL);
        let pid = self.read("pid");
        if let Err(error) = kit::wait::until(|| has_ended(pid.trim()).then_some(()).ok_or("it still runs")) {
            eprintln!("{}: {error}", self.directory.display());
        }
    }
}

/// True if the process is gone, or is a zombie. Its files stay open until its last thread has ended too.
fn has_ended(pid: &str) -> bool {
    let Ok(status) = std::fs::read_to_string(format!("/proc/{pid}/status")) else { return true };
    status.contains("\nState:\tZ") && status.contains("\nThreads:\t1\n")
}

pub fn host_name(number: usize) -> String {
    format!("host-{number}")
}
