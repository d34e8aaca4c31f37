//! The hosts and the network of a cluster, and an operator's procedures on them.
//!
//! The waits of the kit block their thread, on which the load runs too. The waits here do not.

use crate::Failure;
use crate::api::{Api, CallError};
use crate::member::{Host, Launch, Member, name};
use client::method;
use kit::Metrics;
use kit::http::Endpoint;
use kit::network::{CLIENT_PORT, Network, address, client_url, peer_url};
use prost::Message;
use proto::etcdserverpb as pb;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::Instant;

/// How long to wait for an election, a catch-up or a lease expiry. This only prevents hangs; it is not a performance
/// requirement.
pub const WAIT_MAX: Duration = Duration::from_secs(60);
/// The polling interval while waiting for a condition.
pub const POLL: Duration = Duration::from_millis(20);
/// The timeout of a single call.
const CALL_TIMEOUT: Duration = Duration::from_secs(7);

#[derive(Debug)]
pub struct Testbed {
    /// Members are numbered from 1, so member `i` is at index `i - 1`.
    cluster: kit::Cluster,
    /// Declared after the cluster, so that the members have ended when their disks are unmounted.
    hosts: Vec<Host>,
    directory: PathBuf,
    disk_size: Option<u32>,
}

/// How members of a cluster are set up.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The server binary and extra flags of each member.
    pub servers: Vec<(PathBuf, Vec<String>)>,
    /// The number of members that may join later.
    pub spare: usize,
    /// The size of each member's tmpfs in MiB, or `None` to use a plain directory.
    pub disk_size: Option<u32>,
}

impl Testbed {
    /// Creates the network and the members, without starting them. Empties `directory` first.
    ///
    /// # Errors
    /// See [`Network::new`] and [`Host::new`].
    pub fn new(directory: &Path, setup: &Setup) -> Result<Testbed, Failure> {
        let network = Network::new(setup.servers.len() + setup.spare)?;
        let cluster = kit::Cluster { network: Some(network), ..kit::Cluster::default() };
        let mut testbed = Testbed {
            cluster,
            hosts: Vec::new(),
            directory: directory.to_owned(),
            disk_size: setup.disk_size,
        };
        testbed.recreate(setup)?;
        Ok(testbed)
    }

    /// Kills all members and creates new ones on the same network.
    ///
    /// # Errors
    /// See [`Host::new`].
    pub fn recreate(&mut self, setup: &Setup) -> Result<(), Failure> {
        self.truncate(0);
        self.network().heal()?;
        if self.directory.exists() {
            std::fs::remove_dir_all(&self.directory)
                .map_err(|e| format!("{}: {e}", self.directory.display()))?;
        }
        let initial: Vec<usize> = (1..=setup.servers.len()).collect();
        for (server, flags) in &setup.servers {
            let launch = Launch { initial: initial.clone(), existing: false, flags: flags.clone() };
            self.add_host(server, launch, setup.disk_size)?;
        }
        Ok(())
    }

    fn add_host(&mut self, server: &Path, launch: Launch, disk_size: Option<u32>) -> Result<(), Failure> {
        let (host, process) = Host::new(self.hosts.len() + 1, server, launch, &self.directory, disk_size)?;
        self.hosts.push(host);
        self.cluster.members.push(process);
        Ok(())
    }

    /// Kills all members but the first `size`, and removes their hosts.
    fn truncate(&mut self, size: usize) {
        self.cluster.members.truncate(size);
        self.hosts.truncate(size);
    }

    /// Starts all members and waits until they serve.
    ///
    /// # Errors
    /// A member does not start or serve.
    pub async fn boot(&mut self) -> Result<(), Failure> {
        for mut member in self.members() {
            member.start()?;
        }
        self.wait_all_serving().await
    }

    /// Adds a member without data and waits until it serves.
    ///
    /// # Errors
    /// The cluster rejects the change, or the member does not serve.
    pub async fn join(&mut self, server: &Path, flags: Vec<String>) -> Result<usize, Failure> {
        let number = self.hosts.len() + 1;
        reconfigure(1, &method::MEMBER_ADD, addition(number, false)).await?;
        let launch = Launch { initial: (1..=number).collect(), existing: true, flags };
        self.add_host(server, launch, self.disk_size)?;
        self.member(number).start()?;
        self.wait_serving(number).await?;
        Ok(number)
    }

    /// Removes the member that joined last, and waits until it exits by itself.
    ///
    /// # Errors
    /// The cluster rejects the change, or the member does not exit.
    pub async fn leave(&mut self) -> Result<(), Failure> {
        let number = self.hosts.len();
        self.remove(number, 1).await?;
        self.truncate(number - 1);
        Ok(())
    }

    /// Removes a member, wipes its data, adds it as a learner and promotes it. Requests go to member `via`.
    ///
    /// # Errors
    /// The cluster rejects a change, or the member does not exit or does not serve afterwards.
    pub async fn replace(&mut self, number: usize, via: usize) -> Result<(), Failure> {
        self.remove(number, via).await?;
        reconfigure(via, &method::MEMBER_ADD, addition(number, true)).await?;
        let mut member = self.member(number);
        member.wipe()?;
        member.launch.existing = true;
        member.start()?;
        let id = self.member_id(number).await?;
        reconfigure(via, &method::MEMBER_PROMOTE, pb::MemberPromoteRequest { id }).await?;
        self.wait_serving(number).await.map(|_| ())
    }

    /// Simulates the loss of a host: kills the member, moves its data aside and runs `quorate member replace`.
    ///
    /// # Errors
    /// The command fails, or the new member does not serve.
    pub async fn lose_host(&mut self, number: usize, via: usize, etcdctl: &Path) -> Result<(), Failure> {
        let mut member = self.member(number);
        member.kill()?;
        // Move the data aside for `host_returns`. The swap may bring back the data of an earlier lost host, so wipe the
        // data directory afterwards.
        member.swap_data()?;
        member.wipe()?;
        let mut replacing = Command::new(etcdctl.with_file_name("quorate"))
            .args(["member", "replace", &name(number), "--peer-urls", &peer_url(number)])
            .args(["--endpoints", &client_url(via)])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|e| format!("quorate: {e}"))?;
        let output = replacing.stdout.take().expect("it is piped");
        let mut lines = BufReader::new(output).lines();
        let mut printed = String::new();
        let replaced = async {
            while let Some(line) = lines.next_line().await.map_err(|e| e.to_string())? {
                printed += &line;
                if line.contains("added as learner") {
                    let mut member = self.member(number);
                    member.launch.existing = true;
                    member.start()?;
                }
            }
            replacing.wait().await.map_err(|e| e.to_string())
        };
        match tokio::time::timeout(WAIT_MAX, replaced).await {
            Ok(Ok(status)) if status.success() => self.wait_serving(number).await.map(|_| ()),
            Ok(outcome) => Err(format!("quorate member replace: {outcome:?} after {printed}")),
            Err(_) => Err(format!("quorate member replace does not exit after {printed}")),
        }
    }

    /// Simulates the return of a host after [`Testbed::lose_host`]. Stops the replacement member and starts a server on
    /// the old data, at the same address. That server must exit by itself. Then restarts the replacement.
    ///
    /// # Errors
    /// The old member keeps running, or its replacement does not serve afterwards.
    pub async fn host_returns(&mut self, number: usize) -> Result<(), Failure> {
        let mut member = self.member(number);
        member.stop().await?;
        member.swap_data()?;
        member.start()?;
        member.wait_for_exit().await.map_err(|text| format!("with its old data: {text}"))?;
        member.swap_data()?;
        member.start()?;
        self.wait_serving(number).await.map(|_| ())
    }

    async fn remove(&mut self, number: usize, via: usize) -> Result<(), Failure> {
        let id = self.member_id(number).await?;
        reconfigure(via, &method::MEMBER_REMOVE, pb::MemberRemoveRequest { id }).await?;
        self.member(number).wait_for_exit().await.map(|_| ())
    }

    /// Returns a member's ID, retrying until the member responds.
    async fn member_id(&mut self, number: usize) -> Result<u64, Failure> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            match status(number).await {
                Ok(status) => return Ok(status.header.unwrap_or_default().member_id),
                Err(error) if Instant::now() > deadline => {
                    return Err(format!("status of member {number}: {}", Failure::from(error)));
                }
                Err(_) => tokio::time::sleep(POLL).await,
            }
        }
    }

    pub fn member(&mut self, number: usize) -> Member<'_> {
        Member::new(number, &mut self.hosts[number - 1], &mut self.cluster.members[number - 1])
    }

    pub fn members(&mut self) -> impl Iterator<Item = Member<'_>> {
        let pairs = self.hosts.iter_mut().zip(&mut self.cluster.members);
        (1..).zip(pairs).map(|(number, (host, process))| Member::new(number, host, process))
    }

    pub fn numbers(&self) -> Vec<usize> {
        (1..=self.hosts.len()).collect()
    }

    pub fn network(&mut self) -> &mut Network {
        self.cluster.network.as_mut().expect("a testbed has a network")
    }

    /// Waits until every member serves a linearizable read.
    ///
    /// # Errors
    /// A member has exited, or does not respond within [`WAIT_MAX`].
    pub async fn wait_all_serving(&mut self) -> Result<(), Failure> {
        for number in self.numbers() {
            self.wait_serving(number).await?;
        }
        Ok(())
    }

    /// Waits until a member serves a linearizable read, and returns the revision.
    ///
    /// # Errors
    /// The member has exited, or does not respond within [`WAIT_MAX`].
    pub async fn wait_serving(&mut self, number: usize) -> Result<i64, Failure> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            if !self.member(number).process.is_running() {
                return Err(format!("member {number} has ended:\n{}", self.member(number).process.tail()));
            }
            match revision(number).await {
                Ok(revision) => return Ok(revision),
                Err(error) if Instant::now() > deadline => {
                    let tail = self.member(number).process.tail();
                    return Err(format!("member {number} does not serve: {}\n{tail}", Failure::from(error)));
                }
                Err(_) => tokio::time::sleep(POLL).await,
            }
        }
    }

    /// Returns the member that a majority reports as the leader.
    ///
    /// # Errors
    /// There is none within [`WAIT_MAX`].
    pub async fn agreed_leader(&mut self) -> Result<usize, Failure> {
        let deadline = Instant::now() + WAIT_MAX;
        let majority = self.hosts.len() / 2 + 1;
        while Instant::now() < deadline {
            let mut seen: Vec<(u64, u64, usize)> = Vec::new();
            for number in self.numbers() {
                if self.member(number).process.is_running()
                    && let Ok(status) = status(number).await
                {
                    seen.push((status.header.unwrap_or_default().member_id, status.leader, number));
                }
            }
            for (id, _, number) in &seen {
                if seen.iter().filter(|(_, leader, _)| leader == id).count() >= majority {
                    return Ok(*number);
                }
            }
            tokio::time::sleep(POLL).await;
        }
        Err("no leader".to_owned())
    }

    /// Compares all members' hashes at the current revision, and returns that revision.
    ///
    /// # Errors
    /// The hashes differ, or a member does not catch up.
    pub async fn compare_hashes(&mut self) -> Result<i64, Failure> {
        let mut highest = 0;
        for number in self.numbers() {
            highest = highest.max(self.wait_serving(number).await?);
        }
        let mut hashes = Vec::new();
        for number in self.numbers() {
            let hash = hash(number, highest).await.map_err(|e| format!("HashKV of member {number}: {e}"))?;
            hashes.push((hash.hash, hash.compact_revision));
        }
        if hashes.iter().any(|hash| *hash != hashes[0]) {
            return Err(format!("hashes (and compacted revisions) at revision {highest} differ: {hashes:?}"));
        }
        Ok(highest)
    }

    /// Transfers leadership to a member and waits until it is the leader.
    ///
    /// # Errors
    /// The transfer still fails after [`WAIT_MAX`].
    pub async fn make_leader(&mut self, number: usize) -> Result<(), Failure> {
        let deadline = Instant::now() + WAIT_MAX;
        let target_id = status(number).await?.header.unwrap_or_default().member_id;
        loop {
            let leader = self.agreed_leader().await?;
            if leader == number {
                return Ok(());
            }
            let request = pb::MoveLeaderRequest { target_id };
            let moved = Api::new(leader, CALL_TIMEOUT).call(&method::MOVE_LEADER, request).await;
            if let Err(error) = moved
                && Instant::now() > deadline
            {
                return Err(format!("member {number} cannot lead: {}", Failure::from(error)));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Kills the members and deletes their data and logs. Call this once a test has passed.
    pub fn remove_files(mut self) {
        self.truncate(0);
        // A failed cleanup does not fail the test.
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

fn addition(number: usize, is_learner: bool) -> pb::MemberAddRequest {
    pb::MemberAddRequest { peer_ur_ls: vec![peer_url(number)], is_learner }
}

/// Retries a membership change at member `via` until it succeeds, for up to [`WAIT_MAX`]. Retries are needed because
/// the cluster rejects changes until its members have been connected for a while. It also rejects a promotion until the
/// learner has caught up.
///
/// If the response to a successful attempt is lost, all retries are rejected and this function fails.
async fn reconfigure<Req, Resp>(
    via: usize,
    method: &method::Unary<Req, Resp>,
    request: Req,
) -> Result<(), Failure>
where
    Req: Message + Clone + Default + 'static,
    Resp: Message + Default + 'static,
{
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        match Api::new(via, CALL_TIMEOUT).call(method, request.clone()).await {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() > deadline => {
                return Err(format!("{} at member {via}: {}", method.path, Failure::from(error)));
            }
            Err(_) => tokio::time::sleep(POLL * 10).await,
        }
    }
}

/// Returns the current revision, from a linearizable read at member `number`.
pub async fn revision(number: usize) -> Result<i64, CallError> {
    let request = pb::RangeRequest { key: "none".into(), ..Default::default() };
    let response = Api::new(number, CALL_TIMEOUT).call(&method::RANGE, request).await?;
    Ok(response.header.unwrap_or_default().revision)
}

pub async fn status(number: usize) -> Result<pb::StatusResponse, CallError> {
    Api::new(number, CALL_TIMEOUT).call(&method::STATUS, pb::StatusRequest::default()).await
}

/// Runs `request` against a member's client port, on a thread of its own.
async fn over_http<T: Send + 'static>(
    number: usize,
    request: fn(Endpoint) -> kit::Result<T>,
) -> Result<T, Failure> {
    let endpoint = Endpoint::new(format!("{}:{CLIENT_PORT}", address(number))).with_timeout(CALL_TIMEOUT);
    Ok(tokio::task::spawn_blocking(move || request(endpoint)).await.expect("it does not panic")?)
}

pub async fn metrics(number: usize) -> Result<Metrics, Failure> {
    over_http(number, |endpoint| endpoint.metrics()).await
}

/// Returns the cluster version from `/version`.
pub async fn cluster_version(number: usize) -> Result<String, Failure> {
    let response = over_http(number, |endpoint| endpoint.request("GET /version")).await?;
    let text = response.text();
    let version = text.split("\"etcdcluster\":\"").nth(1).and_then(|rest| rest.split('"').next());
    version.map(str::to_owned).ok_or_else(|| format!("/version of member {number} is {text}"))
}

pub async fn wait_for_version(number: usize, release: &str) -> Result<(), Failure> {
    retry(async || match cluster_version(number).await? {
        version if version.starts_with(release) => Ok(()),
        version => Err(format!("member {number} has the cluster version {version}, not {release}")),
    })
    .await
}

/// Repeats `attempt` until it succeeds, for at most [`WAIT_MAX`].
pub async fn retry<T>(mut attempt: impl AsyncFnMut() -> Result<T, Failure>) -> Result<T, Failure> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(POLL).await,
            result => return result,
        }
    }
}

/// Returns a member's hash at `revision`, retrying until the member has applied it.
pub async fn hash(number: usize, revision: i64) -> Result<pb::HashKvResponse, Failure> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        let request = pb::HashKvRequest { revision };
        match Api::new(number, CALL_TIMEOUT).call(&method::HASH_KV, request).await {
            Ok(response) => return Ok(response),
            Err(error) if Instant::now() > deadline => return Err(error.into()),
            Err(_) => tokio::time::sleep(POLL).await,
        }
    }
}
