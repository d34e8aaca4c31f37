//! The jobs on a snapshot file, which the `etcdctl` and `etcdutl` beside a server's binary perform.

use super::{
    data::Data,
    meter::{Cost, Meter},
    server::Server,
};
use crate::{disk, process::Setup};
use kit::Process;
use nix::{
    sys::wait::{Id, WaitPidFlag, WaitStatus, waitid},
    unistd::Pid,
};
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

pub struct Tools {
    server_binary: PathBuf,
    snapshot: PathBuf,
    /// The files for the output of the last command.
    stdout: PathBuf,
    stderr: PathBuf,
}

impl Tools {
    pub fn new(setup: &Setup, directory: &Path) -> Tools {
        Tools {
            server_binary: setup.binary.clone(),
            snapshot: directory.join("snapshot"),
            stdout: directory.join("stdout"),
            stderr: directory.join("stderr"),
        }
    }

    pub fn save(&self, server: &Server) -> io::Result<Cost> {
        let mut command = self.command("etcdctl", "save");
        self.run(command.args(["--endpoints", server.member.client_url()]), server.start_meter()?)
    }

    pub fn status(&self, data: &Data) -> io::Result<Cost> {
        disk::read_into_cache(&self.snapshot)?;
        let cost = self.run(self.command("etcdutl", "status").arg("--write-out=json"), Meter::start())?;

        let status: serde_json::Value = serde_json::from_slice(&fs::read(&self.stdout)?)?;
        if status["revision"] != data.revision || status["totalKey"] != data.keys {
            let wanted = format!("revision {} and {} keys", data.revision, data.keys);
            return Err(io::Error::other(format!("the snapshot's status is {status} instead of {wanted}")));
        }
        Ok(cost)
    }

    pub fn restore(&self, data_directory: &Path) -> io::Result<Cost> {
        disk::read_into_cache(&self.snapshot)?;
        self.run(self.command("etcdutl", "restore").arg("--data-dir").arg(data_directory), Meter::start())
    }

    /// Returns the milliseconds that OpenSSL takes to hash the snapshot. Some builds of `sha256sum` are much slower.
    pub fn time_sha256(&self) -> io::Result<f64> {
        disk::read_into_cache(&self.snapshot)?;
        let mut command = Command::new("openssl");
        Ok(self.run(command.args(["dgst", "-sha256"]).arg(&self.snapshot), Meter::start())?.wall_ms)
    }

    fn command(&self, program: &str, verb: &str) -> Command {
        let mut command = Command::new(self.server_binary.with_file_name(program));
        command.env_clear().args(["snapshot", verb]).arg(&self.snapshot);
        command
    }

    /// Runs a command as a part of `meter`'s job, which ends with the command's exit.
    fn run(&self, command: &mut Command, mut meter: Meter) -> io::Result<Cost> {
        command.stdin(Stdio::null()).stdout(File::create(&self.stdout)?).stderr(File::create(&self.stderr)?);
        let mut process = Process::spawn(command)?;
        meter.include(process.id());

        // The process's CPU clock is readable until it is reaped.
        let pid = Pid::from_raw(process.id().cast_signed());
        let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
        meter.poll(|| Ok(waitid(Id::Pid(pid), flags)? != WaitStatus::StillAlive))?;
        let cost = meter.finish()?;

        let status = process.join();
        if !status.success() {
            let stderr = fs::read_to_string(&self.stderr)?;
            return Err(io::Error::other(format!("{command:?} has ended with {status}:\n{stderr}")));
        }
        Ok(cost)
    }
}
