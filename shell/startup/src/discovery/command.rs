//! Runs `--quorate-peers-command` with limits on its time and output.
//!
//! The command runs in a process group of its own, which is killed afterwards. The group's leader is a second shell that
//! kills the group when its input closes, so that the command also ends if this process dies.

use super::list_error::ListError;
use mio::unix::pipe::Receiver;
use nix::{
    sys::{
        signal::{Signal, killpg},
        wait::waitpid,
    },
    unistd::Pid,
};
use notation::GoDuration;
use std::{
    io::{self, Read},
    os::unix::process::CommandExt,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

const SHELL: &str = "/bin/sh";
/// Time between two checks of the running command.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// An error quotes this many bytes from the end of the command's standard error.
const STDERR_BYTES_MAX: usize = 1024;

/// Parses the standard output of a command that succeeds within the limits. Every error quotes the standard error.
pub(super) fn run<T>(
    line: &str,
    timeout: Duration,
    bytes_max: usize,
    parse: impl FnOnce(&[u8]) -> Result<T, ListError>,
) -> Result<T, ListError> {
    let not_started = |error| ListError::NotStarted { shell: SHELL, error };
    let guard = shell("read _; kill -s KILL 0", 0).stdin(Stdio::piped()).spawn().map_err(not_started)?;
    let group = guard.id() as i32;

    let mut stderr = Vec::new();
    let result =
        shell(line, group).stdin(Stdio::null()).spawn().map_err(not_started).and_then(|mut child| {
            let output = collect(&mut child, &mut stderr, timeout, bytes_max);
            // The command itself may have left the group. Killing it fails only if it has ended or changed its user.
            _ = child.kill().and_then(|()| child.wait());
            output
        });

    // The guard is not yet reaped, so the group's ID cannot have been reused.
    _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
    // This reaps the guard. If this process is PID 1, it also reaps the command's orphans.
    while waitpid(Pid::from_raw(-group), None).is_ok() {}

    result.and_then(|stdout| parse(&stdout)).map_err(|error| match String::from_utf8_lossy(&stderr).trim() {
        "" => error,
        stderr => ListError::Explained { error: Box::new(error), stderr: stderr.to_owned() },
    })
}

fn shell(line: &str, group: i32) -> Command {
    // The shell restores the limit on descriptors, because the member cannot do without its own for a moment.
    let line = match platform::descriptors::original_limit() {
        Some(limit) => format!("ulimit -S -n {limit}; {line}"),
        None => line.to_owned(),
    };

    let mut command = Command::new(SHELL);
    command.args(["-c", &line]).process_group(group).stdout(Stdio::piped()).stderr(Stdio::piped());
    // Only the member may report its state to systemd.
    command.env_remove("NOTIFY_SOCKET");
    command
}

/// Reads until the command exits. Does not wait for the pipes to close, because a background process may hold them.
fn collect(
    child: &mut Child,
    stderr: &mut Vec<u8>,
    timeout: Duration,
    bytes_max: usize,
) -> Result<Vec<u8>, ListError> {
    let out_pipe = Receiver::from(child.stdout.take().expect("piped"));
    let error_pipe = Receiver::from(child.stderr.take().expect("piped"));
    out_pipe.set_nonblocking(true)?;
    error_pipe.set_nonblocking(true)?;

    let started = Instant::now();
    let mut stdout = Vec::new();
    loop {
        // The status is taken before the pipes are read, so that the output of a finished command is complete.
        let status = child.try_wait()?;
        for (pipe, bytes) in [(&out_pipe, &mut stdout), (&error_pipe, &mut *stderr)] {
            if let Err(error) = pipe.take(bytes_max as u64 + 1).read_to_end(bytes)
                && error.kind() != io::ErrorKind::WouldBlock
            {
                return Err(error.into());
            }
        }
        stderr.drain(..stderr.len().saturating_sub(STDERR_BYTES_MAX));

        match status {
            _ if stdout.len() > bytes_max => return Err(ListError::LargeOutput(bytes_max)),
            Some(status) if status.success() => return Ok(stdout),
            Some(status) => return Err(ListError::Exit(status)),
            None if started.elapsed() >= timeout => {
                return Err(ListError::Timeout(GoDuration::from(timeout)));
            }
            None => thread::sleep(POLL_INTERVAL),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(600);

    fn run(line: &str, timeout: Duration, bytes_max: usize) -> Result<Vec<u8>, String> {
        super::run(line, timeout, bytes_max, |stdout| Ok(stdout.to_vec())).map_err(|error| error.to_string())
    }

    #[test]
    fn failures_are_explained() {
        assert_eq!(
            run("echo a; echo denied >&2; exit 3", LONG, 99),
            Err("exit status: 3; stderr: denied".into())
        );
        assert_eq!(run("while :; do echo a; done", LONG, 99), Err("more than 99 bytes of output".into()));
        assert_eq!(run("sleep 600", Duration::from_millis(20), 99), Err("not finished after 20ms".into()));
    }

    #[test]
    fn background_processes_are_ended() {
        let id = String::from_utf8(run("sleep 600 & echo $!", LONG, 99).expect("it succeeds")).expect("text");
        let has_ended = |_| {
            thread::sleep(POLL_INTERVAL);
            !std::fs::read_to_string(format!("/proc/{}/stat", id.trim()))
                .is_ok_and(|stat| !stat.contains(") Z"))
        };
        assert!((0..6000).any(has_ended));
    }
}
