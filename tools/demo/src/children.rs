//! Runs this program as children that end with the demo.
//!
//! All children are in the process group of a guard: a child that kills its group when its pipe from the demo closes. That
//! covers `kill -9`. A parent-death signal would not, since a member loses it when it restarts itself for a repair.

use std::{
    env,
    fs::{self, File},
    io,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{self, Command, Stdio},
    time::Duration,
};

use cobra::flag::Flag;
use rustix::{
    fs::statvfs,
    process::{Pid, Signal, getpid, kill_process, kill_process_group},
};
use tokio::time::sleep;

use crate::error::{Error, Result, cannot};

pub const GUARD: Flag = Flag::bool("guard", "end this process's own group when its input ends").hidden();
/// With less room, the disk counts as full. A log may then lack its last line.
const FREE_BYTES_MIN: u64 = 1 << 20;

pub struct Children {
    program: PathBuf,
    dir: PathBuf,
    guard: process::Child,
}

/// Dropping it kills the process.
pub struct Child {
    process: process::Child,
    name: String,
    log: PathBuf,
}

/// The caller must handle SIGHUP, which the kernel sends to an orphaned group in which a process is paused.
pub fn guard() {
    let _ended = io::copy(&mut io::stdin(), &mut io::sink());
    let _leads_no_group = kill_process_group(getpid(), Signal::KILL);
}

impl Children {
    /// The children run in `dir`, and write their logs there.
    pub fn new(dir: &Path) -> Result<Children> {
        let program = env::current_exe().map_err(cannot("find this program"))?;
        let mut guard = Command::new(&program);
        guard.arg0("quorate").args(["demo", "--guard"]).env_clear().process_group(0);
        guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Children {
            program,
            dir: dir.to_owned(),
            guard: guard.spawn().map_err(cannot("start this program"))?,
        })
    }

    /// Runs `quorate` with the words of `line`.
    pub fn start(&self, name: &str, line: &str) -> Result<Child> {
        let log = self.dir.join(format!("{name}.log"));
        let open =
            || File::options().create(true).append(true).open(&log).map_err(cannot(format!("write {log:?}")));

        let mut command = Command::new(&self.program);
        command.arg0("quorate").args(line.split_whitespace()).env_clear().current_dir(&self.dir);
        command.process_group(self.guard.id().cast_signed());
        command.stdin(Stdio::null()).stdout(open()?).stderr(open()?);

        let process = command.spawn().map_err(cannot(format!("start {:?}", self.program)))?;
        Ok(Child { process, name: name.to_owned(), log })
    }
}

impl Drop for Children {
    fn drop(&mut self) {
        // Waiting closes the pipe.
        let _ended = self.guard.wait();
    }
}

impl Child {
    pub fn runs(&mut self) -> bool {
        matches!(self.process.try_wait(), Ok(None))
    }

    pub fn check_runs(&mut self) -> Result<()> {
        if self.runs() { Ok(()) } else { Err(self.exit_error()) }
    }

    fn exit_error(&self) -> Error {
        if statvfs(&self.log).is_ok_and(|disk| disk.f_bavail * disk.f_frsize < FREE_BYTES_MIN) {
            return Error::DiskFull(self.name.clone());
        }
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let last_line = log.lines().last().unwrap_or("nothing").to_owned();
        Error::Exited { name: self.name.clone(), last_line }
    }

    /// A process ends only after its last sync. Unlike a drop, this does not hold up the measured calls meanwhile.
    pub async fn kill(mut self) {
        while self.runs() && self.process.kill().is_ok() {
            sleep(Duration::from_millis(5)).await;
        }
    }

    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        // The ID of an ended process may belong to another one by now.
        self.check_runs()?;
        kill_process(Pid::from_child(&self.process), signal).map_err(cannot(format!("signal {}", self.name)))
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _ended = self.process.kill().and_then(|()| self.process.wait());
    }
}
