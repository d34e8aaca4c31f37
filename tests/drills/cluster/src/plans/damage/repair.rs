//! Follows a member's repair as an operator does: in its log, in the list of members, and in a peer's metrics.

use crate::Failure;
use crate::api::Api;
use crate::load::CALL_TIMEOUT;
use crate::member::{Member, name};
use crate::testbed::{POLL, Testbed, WAIT_MAX, metrics};
use client::method;
use kit::network::client_url;
use proto::etcdserverpb as pb;
use std::path::Path;
use std::process::Stdio;
use tokio::process::Command;
use tokio::time::Instant;

pub const BEGUN: &str = "this member's data cannot be used";
pub const LOST: &str = "was deleted, moved or replaced while it was in use";
const FINISHED: &str = "repaired this member";
const WAITS: &str = "the repair of this member waits: ";

/// The lines that a member logs from some moment on.
#[derive(Clone, Copy, Debug)]
pub struct LogSince(usize);

impl LogSince {
    pub fn now(member: &Member) -> LogSince {
        LogSince(member.process.logged_from(0).len())
    }

    pub fn read(self, member: &Member) -> String {
        member.process.logged_from(self.0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    LogRepaired,
    DatabaseRepaired,
    /// The member has caught up without a repair.
    Harmless,
}

/// Returns the outcome that a log shows, or `None` during a repair.
pub fn outcome(log: &str) -> Option<Outcome> {
    if log.rfind(BEGUN) > log.rfind(FINISHED) {
        return None;
    }
    let finished = || log.lines().filter(|line| line.contains(FINISHED));
    Some(match finished().next() {
        None => Outcome::Harmless,
        Some(_) if finished().any(|line| line.contains(r#""part":"log""#)) => Outcome::LogRepaired,
        Some(_) => Outcome::DatabaseRepaired,
    })
}

/// Returns the arguments of each complete etcdctl command that a waiting repair has named.
pub fn named_commands(log: &str) -> Vec<&str> {
    let reasons = log.lines().filter_map(|line| Some(line.split_once(WAITS)?.1));
    let commands =
        reasons.filter_map(|reason| Some(reason.split_once("run `etcdctl ")?.1.split_once('`')?.0));
    commands.filter(|arguments| arguments.starts_with("--endpoints=")).collect()
}

/// Runs etcdctl, and returns its output.
pub async fn etcdctl(program: &Path, arguments: &str) -> Result<String, Failure> {
    let mut command = Command::new(program);
    command.args(arguments.split(' ')).stdin(Stdio::null()).kill_on_drop(true);
    let output = command.output().await.map_err(|error| format!("{}: {error}", program.display()))?;
    if !output.status.success() {
        return Err(format!("etcdctl {arguments}: {}", String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Whether a member answers a linearizable read.
pub async fn serves(number: usize) -> bool {
    let request = pb::RangeRequest { key: "none".into(), ..Default::default() };
    Api::new(number, CALL_TIMEOUT).call(&method::RANGE, request).await.is_ok()
}

/// A peer's view of a damaged member.
#[derive(Clone, Copy, Debug)]
pub struct Witness<'a> {
    pub etcdctl: &'a Path,
    pub peer: usize,
    pub damaged: usize,
    pub damaged_id: u64,
}

impl Witness<'_> {
    /// Waits until the metric names `step` and the list of members has `note`. With `None`, both must show no repair.
    pub async fn expect(self, testbed: &mut Testbed, shown: Option<(&str, &str)>) -> Result<(), Failure> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let seen = self.look().await;
            let is_expected = seen.as_ref().is_ok_and(|(metric, row)| match shown {
                Some((step, note)) => metric.contains(&format!("step=\"{step}\"")) && row.contains(note),
                None => metric.is_empty() && !row.contains("corrupted"),
            });
            if is_expected {
                return Ok(());
            }
            if Instant::now() > deadline {
                let tail = testbed.member(self.damaged).process.tail();
                return Err(format!("member {} shows {seen:?} instead of {shown:?}\n{tail}", self.peer));
            }
            tokio::time::sleep(POLL * 5).await;
        }
    }

    /// Returns the damaged member's series in the metrics, and its row in the list of members.
    async fn look(self) -> Result<(String, String), Failure> {
        let metrics = metrics(self.peer).await?;
        let id = format!("member_id=\"{:x}\"", self.damaged_id);
        let set = metrics
            .matching("quorate_member_repairing{")
            .filter(|(series, value)| series.contains(&id) && *value == 1.0);
        let arguments = format!("--endpoints={} member list -w table", client_url(self.peer));
        let table = etcdctl(self.etcdctl, &arguments).await?;
        let row = table.lines().find(|row| row.contains(&name(self.damaged))).ok_or(table.as_str())?;
        Ok((set.map(|(series, _)| series).collect(), row.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_outcome_is_known_once_every_repair_has_finished() {
        let finished = |part| format!("{BEGUN}\n\"{FINISHED}\",\"part\":\"{part}\"\n");
        assert_eq!(outcome("ready\n"), Some(Outcome::Harmless));
        assert_eq!(outcome(&finished("database")), Some(Outcome::DatabaseRepaired));
        assert_eq!(outcome(&(finished("database") + BEGUN)), None);
        assert_eq!(outcome(&(finished("database") + &finished("log"))), Some(Outcome::LogRepaired));
    }

    #[test]
    fn only_complete_commands_are_taken() {
        let log = format!(
            "{WAITS}run `quorate restore` on\n{WAITS}new term; run `etcdctl --endpoints=u move-leader 1f`\"\n"
        );
        assert_eq!(named_commands(&log), ["--endpoints=u move-leader 1f"]);
    }
}
