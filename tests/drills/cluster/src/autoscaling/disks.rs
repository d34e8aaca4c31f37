//! An operator's actions on the disks and members of a [`Group`].

use super::{Group, MEMBER_UNIT};
use crate::Failure;
use kit::network::namespace;
use std::path::{Path, PathBuf};
use tokio::process::Command;

impl Group {
    /// Starts a stopped member with the data that its host has.
    pub fn resume_member(&mut self, number: usize) -> Result<(), Failure> {
        let unit = self.start_unit(number, &self.hosts[&number].instance, "member", MEMBER_UNIT)?;
        self.hosts.get_mut(&number).expect("a launched host").member = Some(unit);
        Ok(())
    }

    fn disk_of(&self, number: usize) -> PathBuf {
        self.directory.join(&self.hosts[&number].instance).join("disk")
    }

    /// Gives the next host that is launched a copy of this host's disk.
    pub async fn clone_disk(&self, number: usize) -> Result<(), Failure> {
        let next = self.directory.join(format!("i-{:02}", self.launched + 1));
        std::fs::create_dir_all(&next).map_err(|e| format!("{}: {e}", next.display()))?;
        output(Command::new("cp").arg("-a").arg(self.disk_of(number)).arg(next)).await.map(drop)
    }

    /// Saves a backup on a host, and restores it with the default flags for the next host that is launched. Returns its
    /// revision.
    pub async fn restore_for_next_host(&self, number: usize, etcdutl: &Path) -> Result<i64, Failure> {
        self.etcdctl_on(number, "snapshot save backup.db").await?;
        let backup = self.disk_of(number).join("backup.db");
        let target = self.directory.join(format!("i-{:02}/disk/default", self.launched + 1));
        output(
            Command::new(etcdutl).args(["snapshot", "restore"]).arg(&backup).arg("--data-dir").arg(target),
        )
        .await?;
        let status = output(Command::new(etcdutl).args(["snapshot", "status"]).arg(&backup)).await?;
        let revision = status.split(", ").nth(1).and_then(|text| text.parse().ok());
        revision.ok_or(format!("no revision in: {status}"))
    }

    pub async fn etcdctl_on(&self, number: usize, line: &str) -> Result<String, Failure> {
        self.run_on(number, "bin/etcdctl", line).await
    }

    pub async fn quorate_on(&self, number: usize, line: &str) -> Result<String, Failure> {
        self.run_on(number, "bin/quorate", line).await
    }

    /// Runs a program on a host, in the directory that holds the data directory `default`. Returns its output.
    async fn run_on(&self, number: usize, program: &str, line: &str) -> Result<String, Failure> {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespace(number)]).arg(self.directory.join(program));
        output(command.args(line.split(' ')).current_dir(self.disk_of(number))).await
    }
}

async fn output(command: &mut Command) -> Result<String, Failure> {
    let output = command.output().await.map_err(|e| format!("{command:?}: {e}"))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr))),
    }
}
