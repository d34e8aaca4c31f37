//! One damage to one member under load, from the choice of the member to the end of its repair.

use super::files::{Change, Damage, Files};
use super::repair::{self, LogSince, Outcome, Witness};
use crate::Failure;
use crate::api::Api;
use crate::load::{CALL_TIMEOUT, Load};
use crate::testbed::{POLL, Testbed, WAIT_MAX, status};
use client::method;
use kit::Signal;
use proto::etcdserverpb as pb;
use seeded::Rng;
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

/// A repair must end within this time after the damaged member's start, or after the damage to a running member.
const REPAIR_MAX: Duration = Duration::from_secs(60);
/// The number of operations that must succeed before a damage, and again after the repair.
const OPERATIONS: u64 = 300;
/// A running member that has not noticed its damage after this time is restarted. It covers a whole scrub.
const NOTICE_WAIT: Duration = Duration::from_millis(1500);
/// Bytes of one entry that fills the log; below the limit of a request.
const FILLER_BYTES: usize = 1 << 20;

/// The state of the member while its files are damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    Killed,
    Stopped,
    Running,
}

#[derive(Debug)]
pub struct Round<'a> {
    pub damage: Damage,
    pub moment: Moment,
    pub victim: usize,
    /// The members that are Quorate.
    pub ours: &'a [usize],
    pub etcdctl: &'a Path,
    /// Cuts the victim off from the leader until the third member shows that the repair waits.
    pub is_held_up: bool,
}

#[derive(Debug)]
pub struct Report {
    pub place: String,
    pub was_leader: bool,
    pub outcome: Outcome,
    pub took: Duration,
    /// The number of commands that the log named and that succeeded.
    pub commands: usize,
}

impl Round<'_> {
    pub async fn run(&self, testbed: &mut Testbed, load: &Load, random: &mut Rng) -> Result<Report, Failure> {
        let victim = self.victim;
        let logs: Vec<LogSince> = testbed.members().map(|member| LogSince::now(&member)).collect();
        let log = logs[victim - 1];
        let files = Files::new(testbed.member(victim).data_directory());
        let id = status(victim).await?.header.unwrap_or_default().member_id;
        self.prepare(testbed, &files).await?;
        load.wait_for_operations(OPERATIONS).await?;
        let leader = testbed.agreed_leader().await?;
        match self.moment {
            Moment::Killed => testbed.member(victim).kill()?,
            Moment::Stopped => testbed.member(victim).stop().await?,
            Moment::Running => testbed.member(victim).pause().await?,
        }
        let done =
            files.damage(self.damage, random).map_err(|error| format!("damaging the files: {error}"))?;
        let mut began = Instant::now();
        if self.moment != Moment::Running || !self.resume(testbed, log, random).await? {
            if done.may_look_intact {
                // The member would vote with a log that has lost its end, if it met a candidate before a leader.
                for other in self.others(testbed) {
                    testbed.wait_serving(other).await?;
                }
            }
            began = Instant::now();
            self.start(testbed, id).await?;
        }
        let (outcome, commands) = self
            .await_repair(testbed, log, id, began)
            .await
            .map_err(|text| format!("{}: {text}", done.place))?;
        let took = began.elapsed();
        load.wait_for_operations(OPERATIONS).await?;
        for other in self.others(testbed) {
            let log = logs[other - 1].read(&testbed.member(other));
            if let Some(line) = log.lines().find(|line| line.contains(repair::BEGUN)) {
                return Err(format!("member {other} is intact, but logs {line}"));
            }
        }
        if self.is_held_up {
            for peer in self.others(testbed) {
                self.witness(peer, id).expect(testbed, None).await?;
            }
        }
        Ok(Report { place: done.place, was_leader: leader == victim, outcome, took, commands })
    }

    fn others(&self, testbed: &Testbed) -> Vec<usize> {
        testbed.numbers().into_iter().filter(|number| *number != self.victim).collect()
    }

    fn witness(&self, peer: usize, damaged_id: u64) -> Witness<'_> {
        Witness { etcdctl: self.etcdctl, peer, damaged: self.victim, damaged_id }
    }

    /// Creates what the damage needs: an earlier copy of the files and a write after it, or a log with several segments.
    async fn prepare(&self, testbed: &mut Testbed, files: &Files) -> Result<(), Failure> {
        if self.damage.needs_earlier_copy() {
            testbed.member(self.victim).pause().await?;
            files.keep_copy().map_err(|error| format!("copying the files: {error}"))?;
            testbed.member(self.victim).signal(Signal::SIGCONT)?;
        }

        // Operations do not imply a write: a follower can lag, and a light load is committed only once a second.
        let deadline = Instant::now() + WAIT_MAX;
        while !files.allow(self.damage).map_err(|error| format!("comparing the files: {error}"))? {
            if Instant::now() > deadline {
                return Err("the member has not written to the file since the copy".to_owned());
            }
            tokio::time::sleep(POLL).await;
        }

        while self.damage == Damage::Log(Change::Delete)
            && files.segments().map_err(|e| e.to_string())?.len() < 2
        {
            if Instant::now() > deadline {
                return Err("the log gets no second segment".to_owned());
            }
            // A request that an election makes fail is simply followed by the next.
            let _ = Api::new(self.victim, CALL_TIMEOUT).call(&method::TXN, filler()).await;
        }
        Ok(())
    }

    /// Lets a paused member run on its damaged files. Returns true if it notices the damage, and ends it otherwise.
    /// A member that has lost an open file exits by itself, and its service manager would start it again.
    async fn resume(&self, testbed: &mut Testbed, log: LogSince, random: &mut Rng) -> Result<bool, Failure> {
        let mut member = testbed.member(self.victim);
        member.signal(Signal::SIGCONT)?;
        let deadline = Instant::now() + NOTICE_WAIT;
        while Instant::now() < deadline {
            if !member.process.is_running() {
                return Ok(!log.read(&member).contains(repair::LOST));
            }
            if log.read(&member).contains(repair::BEGUN) {
                return Ok(true);
            }
            tokio::time::sleep(POLL).await;
        }

        match if random.index(2) == 0 { member.kill() } else { member.stop().await } {
            Err(failure) if !log.read(&member).contains(repair::LOST) => Err(failure),
            _ => Ok(false),
        }
    }

    async fn start(&self, testbed: &mut Testbed, id: u64) -> Result<(), Failure> {
        if !self.is_held_up {
            return testbed.member(self.victim).start();
        }
        let leader = testbed.agreed_leader().await?;
        let peer = self.others(testbed).into_iter().find(|other| *other != leader).expect("three members");
        testbed.network().cut(self.victim, leader)?;
        testbed.network().cut(leader, self.victim)?;
        testbed.member(self.victim).start()?;
        let shown = ("awaits_majority", "WAL corrupted, waiting for a majority without it");
        self.witness(peer, id).expect(testbed, Some(shown)).await?;
        Ok(testbed.network().heal()?)
    }

    /// Waits until the member serves again, and runs the commands that its log names meanwhile. Returns their number too.
    async fn await_repair(
        &self,
        testbed: &mut Testbed,
        log: LogSince,
        id: u64,
        began: Instant,
    ) -> Result<(Outcome, usize), Failure> {
        let mut tried = 0;
        let mut succeeded = 0;
        loop {
            let member = testbed.member(self.victim);
            if !member.process.is_running() {
                return Err(format!("the member has ended:\n{}", member.process.tail()));
            }
            if began.elapsed() > REPAIR_MAX {
                return Err(format!(
                    "the member does not serve after {REPAIR_MAX:?}:\n{}",
                    member.process.tail()
                ));
            }
            let text = log.read(&member);
            if repair::outcome(&text).is_some()
                && repair::serves(self.victim).await
                && let Some(outcome) = repair::outcome(&log.read(&member))
            {
                return Ok((outcome, succeeded));
            }
            let commands = repair::named_commands(&text);
            if let Some(arguments) = commands[tried..].last() {
                tried = commands.len();
                succeeded += usize::from(self.follow_advice(testbed, arguments, id).await?);
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Runs a command that the log has named. Returns false if an election has made it needless.
    async fn follow_advice(&self, testbed: &mut Testbed, arguments: &str, id: u64) -> Result<bool, Failure> {
        let others = self.others(testbed);
        if others.iter().all(|other| self.ours.contains(other)) {
            return Err(format!("there is no Go member, but the log asks for `etcdctl {arguments}`"));
        }
        let term = status(others[0]).await?.raft_term;
        let mut followed = Ok(());
        if let Some(peer) = others.iter().find(|other| self.ours.contains(other)) {
            let shown = ("awaits_new_term", "WAL corrupted, waiting for `etcdctl move-leader`");
            followed = self.witness(*peer, id).expect(testbed, Some(shown)).await;
        }
        if followed.is_ok() {
            followed = repair::etcdctl(self.etcdctl, arguments).await.map(|_| ());
        }
        match followed {
            Ok(()) => Ok(true),
            Err(_) if status(others[0]).await?.raft_term > term => Ok(false),
            Err(text) => Err(text),
        }
    }
}

/// A transaction whose condition is false. It fills the log, and changes no key.
fn filler() -> pb::TxnRequest {
    let put =
        pb::PutRequest { key: "none".into(), value: vec![b'.'; FILLER_BYTES].into(), ..Default::default() };
    let exists = pb::Compare {
        key: "none".into(),
        result: pb::compare::CompareResult::Greater as i32,
        target_union: Some(pb::compare::TargetUnion::Version(0)),
        ..Default::default()
    };
    let success = vec![pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }];
    pb::TxnRequest { compare: vec![exists], success, failure: Vec::new() }
}
