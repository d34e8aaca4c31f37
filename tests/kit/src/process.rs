//! A child process that ends with its owner.
//!
//! Dropping a [`Process`] kills it. For an owner that is killed or aborts, each process has a guard: a shell that reads
//! a pipe from the owner, and kills the process when the pipe closes. Unlike a parent-death signal, the guard does not
//! depend on the thread that started the process, and needs no change to its command line.

use crate::{Error, Result, Signal, error::About, wait};
use nix::{sys::signal::kill, unistd::Pid};
use std::{
    fs,
    os::unix::process::CommandExt,
    process::{Child, ChildStderr, ChildStdout, Command, ExitStatus, Stdio},
};

pub(crate) const SHELL: &str = "/bin/sh";
/// The guard's script. Its argument is the ID of the process.
const GUARD: &str = r#"read -r _; kill -KILL "$0""#;

#[derive(Debug)]
pub struct Process {
    child: Child,
    /// Removed as soon as the child has been reaped, because another process may then get its ID.
    guard: Option<Child>,
}

impl Process {
    /// Starts `command` as it is.
    pub fn spawn(command: &mut Command) -> Result<Process> {
        let child = command.spawn().about(command.get_program().display())?;
        let mut process = Process { child, guard: None };
        let mut guard = Command::new(SHELL);
        guard.args(["-c", GUARD, &process.id().to_string()]).env_clear();
        // In its own group, the guard outlives a Ctrl-C that ends the owner.
        guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        process.guard = Some(guard.spawn().about(SHELL)?);
        Ok(process)
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Takes the pipe, if the command asked for one.
    pub fn take_stdout(&mut self) -> Option<ChildStdout> {
        self.child.stdout.take()
    }

    /// Takes the pipe, if the command asked for one.
    pub fn take_stderr(&mut self) -> Option<ChildStderr> {
        self.child.stderr.take()
    }

    /// Returns the exit status if the process has exited, without blocking.
    pub fn exited(&mut self) -> Option<ExitStatus> {
        let status = self.child.try_wait().expect("the process is a child of this one")?;
        self.dismiss_guard();
        Some(status)
    }

    /// Sends a signal, and does not wait for its effect. Fails if the process is known to have exited.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        if self.guard.is_none() {
            return Err(Error(format!("{signal}: the process has exited")));
        }
        kill(Pid::from_raw(self.id().cast_signed()), signal).about(signal)
    }

    /// Waits until the process exits by itself, for up to [`wait::PATIENCE`].
    pub fn wait(&mut self) -> Result<ExitStatus> {
        wait::until(|| self.exited().ok_or("the process does not exit"))
    }

    /// Waits without a limit, for a process that limits its own waits, such as a whole suite.
    pub fn join(&mut self) -> ExitStatus {
        let status = self.child.wait().expect("the process is a child of this one");
        self.dismiss_guard();
        status
    }

    /// Sends SIGTERM and waits for the exit, unless the process has exited already.
    pub fn stop(&mut self) -> Result<ExitStatus> {
        if self.exited().is_none() {
            self.signal(Signal::SIGTERM)?;
        }
        self.wait()
    }

    /// Sends SIGKILL and waits for the exit, unless the process has exited already.
    pub fn kill(&mut self) -> ExitStatus {
        self.child.kill().expect("a child can be killed");
        self.join()
    }

    /// Sends SIGSTOP and waits until all threads have stopped, so that the files do not change any more.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::SIGSTOP)?;
        wait::until(|| self.is_paused().then_some(()).ok_or("a thread still runs"))
    }

    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::SIGCONT)
    }

    /// Whether no thread runs or sleeps.
    pub fn is_paused(&self) -> bool {
        let is_active = |thread: fs::DirEntry| {
            let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
            ["R", "S", "D"].iter().any(|state| status.contains(&format!("State:\t{state}")))
        };
        !fs::read_dir(format!("/proc/{}/task", self.id())).into_iter().flatten().flatten().any(is_active)
    }

    fn dismiss_guard(&mut self) {
        if let Some(mut guard) = self.guard.take() {
            // An error means that the guard has exited already.
            _ = guard.kill();
            _ = guard.wait();
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{os::unix::process::ExitStatusExt, path::Path};

    fn sleeper() -> Process {
        Process::spawn(Command::new("sleep").arg("1000")).unwrap()
    }

    #[test]
    fn a_dropped_process_is_gone_with_its_guard() {
        let process = sleeper();
        let ids = [process.id(), process.guard.as_ref().unwrap().id()];
        drop(process);
        assert!(ids.iter().all(|id| !Path::new(&format!("/proc/{id}")).exists()));
    }

    /// The kernel closes the pipe in the same way when the owner dies.
    #[test]
    fn the_guard_kills_a_paused_process_when_its_pipe_closes() {
        let mut process = sleeper();
        process.pause().unwrap();
        drop(process.guard.as_mut().unwrap().stdin.take());
        assert_eq!(process.wait().unwrap().signal(), Some(Signal::SIGKILL as i32));
    }

    #[test]
    fn a_process_that_has_exited_gets_no_signal() {
        let mut process = sleeper();
        process.pause().unwrap();
        process.resume().unwrap();
        assert!(!process.is_paused());
        assert_eq!(process.stop().unwrap().signal(), Some(Signal::SIGTERM as i32));
        assert!(process.resume().is_err());
        assert_eq!(process.kill().signal(), Some(Signal::SIGTERM as i32));
    }
}
