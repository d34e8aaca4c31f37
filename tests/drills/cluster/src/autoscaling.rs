//! Simulates an Auto Scaling group whose hosts all run the packaged units and scripts, over a mock of the AWS CLI.
//!
//! The group launches and destroys hosts, and a client writes through each of them. It never requests a membership
//! change. A host's number gives its address and its name.

mod disks;
mod membership;
mod unit;
mod writer;

use crate::Failure;
use crate::api::Api;
use crate::load::CALL_TIMEOUT;
use crate::testbed::{WAIT_MAX, hash, revision, status};
use arguments::Arguments;
use client::method;
use kit::network::{Network, address, client_url, namespace, run};
use proto::etcdserverpb as pb;
use std::collections::BTreeMap;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::process::Command;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use unit::{Unit, host_name};
use writer::Writes;

const MEMBER_UNIT: &str = include_str!("../../../../packaging/systemd/etcd-aws.service");
const LIFECYCLE_UNIT: &str = include_str!("../../../../packaging/systemd/etcd-aws-lifecycle.service");
const SCRIPTS: [(&str, &str); 4] = [
    // A released member runs on until its host is destroyed, so that the plans can check it to the end.
    ("systemctl", "#!/bin/sh\n"),
    ("aws-peers", include_str!("../../../../packaging/aws/aws-peers")),
    ("aws-lifecycle", include_str!("../../../../packaging/aws/aws-lifecycle")),
    ("aws", include_str!("../../../packaging/mock/aws")),
];
/// The fixed part of every host's `/etc/default/etcd`. Clients use no TLS, because [`Api`] has none. The log is short,
/// so that newcomers need a snapshot.
const SETTINGS: &str = "\
QUORATE_AWS_GROUP=my-asg
QUORATE_AWS_POLL_SECONDS=1
ETCD_INITIAL_CLUSTER_TOKEN=my-asg
ETCD_PEER_AUTO_TLS=true
ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379
ETCD_SNAPSHOT_COUNT=500
ETCD_SNAPSHOT_CATCHUP_ENTRIES=200";
/// The value of `--quorate-replace-after`: little more than the two election timeouts after which a successor joins.
pub const REPLACE_AFTER: Duration = Duration::from_secs(3);
/// The polling interval while waiting for a condition.
const POLL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct Group {
    pub writes: Arc<Writes>,
    hosts: BTreeMap<usize, Host>,
    directory: PathBuf,
    /// The directory of Go's `etcd` and `etcdctl`.
    go: PathBuf,
    settings: String,
    launched: usize,
}

#[derive(Debug)]
struct Host {
    instance: String,
    /// `None` while the member is stopped.
    member: Option<Unit>,
    _lifecycle: Unit,
    writer: JoinHandle<()>,
}

impl Group {
    /// Empties `directory`, creates a network with `addresses` hosts, and waits until hosts 1 to `size` have founded a
    /// cluster.
    pub async fn start(
        arguments: &Arguments,
        directory: &Path,
        size: usize,
        addresses: usize,
    ) -> Result<Group, Failure> {
        Network::new(addresses)?;
        install(directory, &arguments.file("server")?, &arguments.file("etcdctl")?)
            .map_err(|e| format!("{}: {e}", directory.display()))?;
        let root = directory.display();
        let seconds = REPLACE_AFTER.as_secs();
        let settings = format!(
            "{SETTINGS}\nETCD_QUORATE_CLUSTER_SIZE={size}\nETCD_QUORATE_REPLACE_AFTER={seconds}s\n\
             MOCK_INSTANCES={root}/instances\nPATH={root}/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        );
        let go = arguments.file("go")?;
        let directory = directory.to_owned();
        let mut group =
            Group { writes: Arc::default(), hosts: BTreeMap::new(), directory, go, settings, launched: 0 };
        for number in 1..=size {
            group.launch(number)?;
        }
        group.verify(&group.numbers()).await?;
        Ok(group)
    }

    pub fn numbers(&self) -> Vec<usize> {
        self.hosts.keys().copied().collect()
    }

    /// Launches a host with an empty disk.
    pub fn launch(&mut self, number: usize) -> Result<(), Failure> {
        run(&format!("ip link set h{number} up"))?;
        // A member advertises the address of its default route.
        run(&format!("ip -n {} route replace default dev eth0", namespace(number)))?;
        self.launched += 1;
        let instance = format!("i-{:02}", self.launched);
        let host = Host {
            member: Some(self.start_unit(number, &instance, "member", MEMBER_UNIT)?),
            _lifecycle: self.start_unit(number, &instance, "lifecycle", LIFECYCLE_UNIT)?,
            writer: tokio::spawn(self.writes.clone().write_through(number)),
            instance,
        };
        self.hosts.insert(number, host);
        self.set_state(number, "InService")
    }

    /// Destroys a host and its disk. The link goes down first, so that no peer sees a connection close.
    pub fn destroy(&mut self, number: usize) -> Result<(), Failure> {
        run(&format!("ip link set h{number} down"))?;
        std::fs::remove_file(self.state_file(number)).map_err(|e| e.to_string())?;
        let host = self.hosts.remove(&number).expect("a launched host");
        let disk = self.directory.join(&host.instance).join("disk");
        host.writer.abort();
        drop(host);
        // A killed process may still create a file. No later host uses this directory.
        let _ = std::fs::remove_dir_all(disk);
        Ok(())
    }

    pub fn member(&self, number: usize) -> &Unit {
        self.hosts[&number].member.as_ref().expect("a running member")
    }

    /// Kills a host's member without restarting it, and waits until its port is closed.
    pub async fn stop_member(&mut self, number: usize) -> Result<(), Failure> {
        self.hosts.get_mut(&number).expect("a launched host").member = None;
        self.wait("the member stops", async || status(number).await.err().map(drop)).await
    }

    /// Starts Go etcd on the data of a stopped member.
    pub fn start_go(&mut self, number: usize) -> Result<(), Failure> {
        let text = format!(
            "ExecStart={}/etcd --name={} --data-dir=/var/lib/etcd/default --listen-peer-urls=https://0.0.0.0:2380 \
             --initial-advertise-peer-urls={} --advertise-client-urls={}",
            self.go.display(),
            host_name(number),
            peer_url(number),
            client_url(number)
        );
        let unit = self.start_unit(number, &self.hosts[&number].instance, "go", &text)?;
        self.hosts.get_mut(&number).expect("a launched host").member = Some(unit);
        Ok(())
    }

    /// Holds a host in the termination hook.
    pub fn request_termination(&self, number: usize) -> Result<(), Failure> {
        self.set_state(number, "Terminating:Wait")
    }

    /// Returns the hosts that have completed their termination hook.
    pub fn released(&self) -> Vec<usize> {
        let state = |number| std::fs::read_to_string(self.state_file(number)).unwrap_or_default();
        self.numbers().into_iter().filter(|number| state(*number).contains("Terminating:Proceed")).collect()
    }

    /// Returns how often hosts have extended their termination hook.
    pub fn heartbeats(&self) -> usize {
        std::fs::read_to_string(self.directory.join("instances/heartbeats"))
            .map_or(0, |text| text.lines().count())
    }

    /// Polls `condition` until it returns a value.
    ///
    /// # Errors
    /// That takes longer than [`WAIT_MAX`], or a member has exited by itself.
    pub async fn wait<T>(
        &self,
        expected: &str,
        condition: impl AsyncFn() -> Option<T>,
    ) -> Result<T, Failure> {
        let deadline = Instant::now() + WAIT_MAX;
        let logs = self.directory.display();
        while Instant::now() < deadline {
            if let Some(host) =
                self.hosts.values().find(|host| host.member.as_ref().is_some_and(Unit::has_exited))
            {
                return Err(format!("a member has exited; see {logs}/{}", host.instance));
            }
            if let Some(value) = condition().await {
                return Ok(value);
            }
            tokio::time::sleep(POLL).await;
        }
        Err(format!("timed out waiting until {expected}; see {logs}"))
    }

    /// Returns the member list from a linearizable read at host `via`.
    pub async fn members(&self, via: usize) -> Result<Vec<pb::Member>, Failure> {
        self.wait(&format!("host {via} lists the members"), async || list_members(via).await).await
    }

    /// Waits until exactly the hosts `numbers` are started voters and accept writes. Then checks Go's member list, the
    /// acknowledged writes and the hashes.
    pub async fn verify(&self, numbers: &[usize]) -> Result<(), Failure> {
        for &number in numbers {
            self.wait(&format!("host {number} is one of the voters {numbers:?}"), async || {
                let members = list_members(number).await?;
                let started = members.iter().all(|member| !member.is_learner && !member.name.is_empty());
                (started && members.len() == numbers.len()).then_some(())
            })
            .await?;
        }
        self.check_member_list(numbers).await?;
        let mut ledger = self.writes.ledger().clone();
        let count = ledger.acknowledged();
        self.wait("a write succeeds", async || (self.writes.count() > count).then_some(())).await?;
        let mut common_revision = None;
        let mut hashes = Vec::new();
        for &number in numbers {
            let current = self.wait("a read succeeds", async || revision(number).await.ok()).await?;
            writer::check(number, &mut ledger).await?;
            hashes.push(hash(number, *common_revision.get_or_insert(current)).await?.hash);
        }
        if hashes.iter().any(|hash| *hash != hashes[0]) {
            return Err(format!("the hashes of hosts {numbers:?} differ: {hashes:?}"));
        }
        Ok(())
    }

    /// Kills all hosts, and deletes their data and logs. Call this once a test has passed.
    pub fn remove_files(mut self) {
        self.hosts.clear();
        // A failed cleanup does not fail the test.
        let _ = std::fs::remove_dir_all(&self.directory);
    }

    async fn check_member_list(&self, numbers: &[usize]) -> Result<(), Failure> {
        let mut command = Command::new(self.go.join("etcdctl"));
        command.args(["--endpoints", &client_url(numbers[0]), "--command-timeout=30s", "member", "list"]);
        let output = command.output().await.map_err(|e| format!("Go's etcdctl: {e}"))?;
        let list = String::from_utf8_lossy(&output.stdout);
        let row = |n| format!(", started, {}, {}, {}, false\n", host_name(n), peer_url(n), client_url(n));
        if list.lines().count() == numbers.len() && numbers.iter().all(|number| list.contains(&row(*number)))
        {
            return Ok(());
        }
        Err(format!(
            "Go's etcdctl does not list hosts {numbers:?}:\n{list}{}",
            String::from_utf8_lossy(&output.stderr)
        ))
    }

    /// Starts a unit, with the package's paths mapped into the group's directory.
    fn start_unit(&self, number: usize, instance: &str, name: &str, text: &str) -> Result<Unit, Failure> {
        let root = self.directory.display();
        let text = text
            .replace("=/usr/bin/", &format!("={root}/bin/"))
            .replace("=/usr/libexec/quorate/", &format!("={root}/bin/"))
            .replace("=/var/lib/etcd/", &format!("={root}/{instance}/disk/"));
        Unit::start(&text, &self.settings, number, &self.directory.join(instance).join(name))
    }

    fn state_file(&self, number: usize) -> PathBuf {
        self.directory.join("instances").join(&self.hosts[&number].instance)
    }

    fn set_state(&self, number: usize, state: &str) -> Result<(), Failure> {
        let new = self.directory.join("instances/new");
        std::fs::write(&new, format!("{} {state}\n", address(number)))
            .and_then(|()| std::fs::rename(&new, self.state_file(number)))
            .map_err(|e| format!("{}: {e}", new.display()))
    }
}

pub fn peer_url(number: usize) -> String {
    format!("https://{}:2380", address(number))
}

async fn list_members(via: usize) -> Option<Vec<pb::Member>> {
    let request = pb::MemberListRequest { linearizable: true };
    Some(Api::new(via, CALL_TIMEOUT).call(&method::MEMBER_LIST, request).await.ok()?.members)
}

/// Empties `directory`, and puts the programs and scripts into its folder `bin`.
fn install(directory: &Path, server: &Path, etcdctl: &Path) -> std::io::Result<()> {
    if directory.exists() {
        std::fs::remove_dir_all(directory)?;
    }
    let bin = directory.join("bin");
    std::fs::create_dir_all(&bin)?;
    std::fs::create_dir(directory.join("instances"))?;
    for (name, text) in SCRIPTS {
        std::fs::write(bin.join(name), text)?;
        std::fs::set_permissions(bin.join(name), std::fs::Permissions::from_mode(0o755))?;
    }
    symlink(server, bin.join("etcd"))?;
    symlink(etcdctl.with_file_name("quorate"), bin.join("quorate"))?;
    symlink(etcdctl, bin.join("etcdctl"))
}
