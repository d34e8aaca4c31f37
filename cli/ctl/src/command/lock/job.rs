//! The command that runs under a lock, with the processes that it starts.
//!
//! It stays in the caller's process group, so that it keeps the terminal, and a signal to that group reaches it.

use std::{fs, io, process::ExitStatus, time::Duration};

use rustix::process::{Pid, Signal, getpgrp, kill_process};
use tokio::{
    process::Child,
    signal::unix::{SignalKind, signal},
    time::timeout,
};

use session::Signals;

/// The time between SIGTERM and SIGKILL. Another command may have the lock already.
const GRACE: Duration = Duration::from_secs(1);

pub struct Job {
    child: Child,
    /// The command's processes at the signals that it got. A shell that dies of a signal leaves its children running.
    family: Vec<Pid>,
}

impl Job {
    pub fn new(child: Child) -> Job {
        Job { child, family: Vec::new() }
    }

    /// Waits for the command's end, and passes signals on meanwhile. After a signal that asks it to stop, also waits for
    /// its descendants, so that none of them runs beside the lock's next holder.
    pub async fn wait(&mut self, stopping: &mut Signals) -> io::Result<ExitStatus> {
        // These handlers come after the command's start, so that it inherits a signal that `nohup` ignores.
        let mut hangup = signal(SignalKind::hangup())?;
        let mut quit = signal(SignalKind::quit())?;
        let mut first = signal(SignalKind::user_defined1())?;
        let mut second = signal(SignalKind::user_defined2())?;

        let mut is_orphaned = false;
        loop {
            let received = tokio::select! {
                _ = self.child.wait(), if !is_orphaned => {
                    is_orphaned = true;
                    send(&self.running(), Signal::TERM);
                    continue;
                }
                () = all_end(&self.family), if is_orphaned => return self.child.wait().await,
                received = stopping.receive() => received,
                _ = hangup.recv() => Signal::HUP,
                _ = quit.recv() => Signal::QUIT,
                _ = first.recv() => Signal::USR1,
                _ = second.recv() => Signal::USR2,
            };

            if ![Signal::USR1, Signal::USR2].contains(&received) {
                self.note_family();
            }

            // The terminal sends these to the command itself, and many programs take a second one as an order to abort.
            let is_typed = [Signal::INT, Signal::QUIT].contains(&received) && is_in_foreground();
            if !is_typed {
                send(&self.pid().map_or_else(|| self.running(), |pid| vec![pid]), received);
            }
        }
    }

    /// Ends the command and its descendants. A shell would leave them running.
    pub async fn end(&mut self) {
        self.note_family();
        send(&self.family, Signal::TERM);
        let _still_runs = timeout(GRACE, all_end(&self.family)).await;
        self.note_family();
        send(&self.family, Signal::KILL);
    }

    fn note_family(&mut self) {
        self.family = with_descendants(self.running().into_iter().chain(self.pid()).collect());
    }

    fn running(&self) -> Vec<Pid> {
        self.family.iter().copied().filter(is_running).collect()
    }

    fn pid(&self) -> Option<Pid> {
        Pid::from_raw(self.child.id()?.try_into().ok()?)
    }
}

fn is_running(pid: &Pid) -> bool {
    let stat = procfs::process::Process::new(pid.as_raw_pid()).and_then(|process| process.stat());
    stat.is_ok_and(|stat| stat.state != 'Z')
}

async fn all_end(pids: &[Pid]) {
    while pids.iter().any(is_running) {
        tokio::time::sleep(GRACE / 50).await;
    }
}

fn send(pids: &[Pid], signal: Signal) {
    for pid in pids {
        let _has_ended = kill_process(*pid, signal);
    }
}

fn is_in_foreground() -> bool {
    fs::File::open("/dev/tty").is_ok_and(|terminal| rustix::termios::tcgetpgrp(terminal) == Ok(getpgrp()))
}

fn with_descendants(mut family: Vec<Pid>) -> Vec<Pid> {
    let stats = procfs::process::all_processes()
        .into_iter()
        .flatten()
        .filter_map(|process| process.ok()?.stat().ok());
    let mut others: Vec<(Pid, Pid)> =
        stats.filter_map(|stat| Pid::from_raw(stat.pid).zip(Pid::from_raw(stat.ppid))).collect();

    while let Some(at) = others.iter().position(|(_, parent)| family.contains(parent)) {
        family.push(others.swap_remove(at).0);
    }
    family.sort_by_key(|pid| pid.as_raw_pid());
    family.dedup();
    family
}
