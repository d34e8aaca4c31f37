//! The demo's directory and its three hosts. A host is a member under `auto`, and a writer of the backup beside it.

use std::{
    env,
    fs::{self, File, Permissions},
    io,
    net::{Ipv4Addr, TcpListener},
    ops::Range,
    os::unix::fs::{FileExt, PermissionsExt},
    path::Path,
    time::Duration,
};

use backup::{Source, flags::INSTANCE};
use cobra::flag::Flags;
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};

use crate::{
    children::{Child, Children},
    error::{Error, Result, cannot},
    remote::Remote,
};

pub const SIZE: usize = 3;
/// The folder of the backup.
pub const BACKUP: &str = "backup";
/// These lie below the ports of outgoing connections, one of which could take a port while its member is down.
const PORTS: Range<u16> = 28_000..32_000;
/// Limits each wait. The longest takes about ten seconds on an idle machine.
const PATIENCE: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The defaults would wait 5 minutes for a lost host, read the disk once a day, and give up after ten repairs.
const IMPATIENT: &str =
    "--quorate-replace-after 5s --quorate-scrub-interval 4s --quorate-repairs-per-hour 1000";
/// The smallest size of a database's page.
const PAGE_BYTES: usize = 4096;

/// The fields are dropped in this order, so no process writes while the directory is removed.
pub struct Hosts {
    hosts: Vec<Host>,
    children: Children,
    dir: TempDir,
    /// The number of hosts that there have been.
    named: usize,
}

struct Host {
    name: String,
    client_url: String,
    peer_url: String,
    writer: Option<Child>,
    member: Option<Child>,
}

impl Hosts {
    /// Starts the members, and waits until they serve.
    pub async fn found() -> Result<Hosts> {
        let dir = tempfile::Builder::new()
            .prefix("quorate-demo-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir();
        let dir =
            dir.map_err(cannot(format!("make a directory in {:?}, which TMPDIR selects", env::temp_dir())))?;

        let urls = free_urls(2 * SIZE).map_err(cannot("find free ports on 127.0.0.1"))?;
        let (client_urls, peer_urls) = urls.split_at(SIZE);
        fs::write(dir.path().join("peers"), peer_urls.join("\n"))
            .and_then(|()| fs::create_dir(dir.path().join(BACKUP)))
            .map_err(cannot(format!("write to {:?}", dir.path())))?;

        let host = |n: usize| Host {
            name: format!("m{}", n + 1),
            client_url: client_urls[n].clone(),
            peer_url: peer_urls[n].clone(),
            writer: None,
            member: None,
        };
        let mut hosts = Hosts {
            hosts: (0..SIZE).map(host).collect(),
            children: Children::new(dir.path())?,
            dir,
            named: SIZE,
        };

        hosts.heal().await?;
        Ok(hosts)
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn name(&self, n: usize) -> String {
        self.hosts[n].name.clone()
    }

    pub fn endpoints(&self) -> Vec<String> {
        self.hosts.iter().map(|host| host.client_url.clone()).collect()
    }

    /// Makes a new connection, which does not wait for the back-off of an earlier one.
    pub async fn connect(&self, n: usize) -> Result<Remote> {
        Remote::connect(vec![self.hosts[n].client_url.clone()]).await
    }

    /// Starts the processes that do not run, as a service manager would, and waits until all members vote and serve.
    pub async fn heal(&mut self) -> Result<()> {
        let is_down = |child: &mut Option<Child>| !child.as_mut().is_some_and(Child::runs);
        let token = self.dir.path().file_name().unwrap_or_default().display();
        for Host { name, client_url, peer_url, member, .. } in &mut self.hosts {
            if is_down(member) {
                let line = format!(
                    "--name {name} --data-dir {name} --listen-client-urls {client_url} --listen-peer-urls {peer_url} \
                     --initial-cluster-state auto --initial-cluster-token {token} --quorate-cluster-size {SIZE} \
                     --quorate-peers-file peers --auto-compaction-retention 30m {IMPATIENT}"
                );
                *member = Some(self.children.start(name, &line)?);
            }
        }

        for n in 0..SIZE {
            let serves = async |hosts: &Hosts| match hosts.connect(n).await.ok()?.check_serves().await {
                Err(Error::Call(error)) if error.lacks_user() => Some(Err(Error::Authentication)),
                served => served.ok().map(Ok),
            };
            self.wait_until("all members serve", serves).await??;
        }

        for n in 0..SIZE {
            let Host { name, client_url, writer, .. } = &mut self.hosts[n];
            if is_down(writer) {
                let line = format!(
                    "backup run --endpoints {client_url} --data-dir {name} --to {BACKUP} --work-dir ."
                );
                *writer = Some(self.children.start(&format!("{name}-backup"), &line)?);
                // Writers that start together begin a chain each, and the doctor reports a fork until they have linked them.
                self.wait_until("the backup has begun", async |hosts| hosts.has_backup().await.then_some(()))
                    .await?;
            }
        }
        Ok(())
    }

    async fn has_backup(&self) -> bool {
        let url = self.dir().join(BACKUP).to_string_lossy().into_owned();
        let list = move || Source::open(&url, &Flags::new([&INSTANCE])).ok()?.inventory().ok();
        spawn_blocking(list).await.ok().flatten().is_some_and(|inventory| !inventory.spans.is_empty())
    }

    /// Repeats `look` until it finds something. Fails at once if a member exits by itself.
    pub async fn wait_until<T>(
        &mut self,
        what: &'static str,
        mut look: impl AsyncFnMut(&Hosts) -> Option<T>,
    ) -> Result<T> {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            let found = look(self).await;
            self.hosts.iter_mut().flat_map(|host| &mut host.member).try_for_each(Child::check_runs)?;
            match found {
                Some(found) => return Ok(found),
                None => sleep(POLL_INTERVAL).await,
            }
        }
        Err(Error::Timeout(what))
    }

    pub async fn leader(&mut self) -> Result<usize> {
        let look = async |hosts: &Hosts| {
            for n in (0..SIZE).filter(|n| hosts.hosts[*n].member.is_some()) {
                if hosts.connect(n).await.ok()?.leads().await.ok()? {
                    return Some(n);
                }
            }
            None
        };
        self.wait_until("a member leads", look).await
    }

    pub async fn follower(&mut self) -> Result<usize> {
        Ok((self.leader().await? + 1) % SIZE)
    }

    pub async fn kill(&mut self, n: usize) {
        if let Some(member) = self.hosts[n].member.take() {
            member.kill().await;
        }
    }

    pub fn signal(&mut self, n: usize, signal: Signal) -> Result<()> {
        match &mut self.hosts[n].member {
            Some(member) => member.signal(signal),
            None => Ok(()),
        }
    }

    /// Destroys a host. [`Hosts::heal`] starts a new one on its ports, so the user's endpoints stay valid.
    pub async fn destroy(&mut self, n: usize) -> Result<()> {
        let host = &mut self.hosts[n];
        for child in [host.member.take(), host.writer.take()].into_iter().flatten() {
            child.kill().await;
        }

        let data = self.dir.path().join(&host.name);
        self.named += 1;
        host.name = format!("m{}", self.named);

        let remove = move || fs::remove_dir_all(&data).map_err(cannot(format!("remove {data:?}")));
        spawn_blocking(remove).await.map_err(cannot("remove a host"))?
    }

    /// Overwrites some bytes in each page of a member's database. A single page could be free, or be rewritten from memory.
    pub fn damage(&self, n: usize) -> Result<()> {
        let path = self.dir().join(self.name(n)).join("member/snap/db");
        let spoil = |file: File| {
            (0..file.metadata()?.len())
                .step_by(PAGE_BYTES)
                .try_for_each(|page| file.write_all_at(b"garbage!", page + 32))
        };
        File::options().write(true).open(&path).and_then(spoil).map_err(cannot(format!("write {path:?}")))
    }
}

/// The search begins at random, so that demos that start together choose different ports.
fn free_urls(count: usize) -> io::Result<Vec<String>> {
    let skipped = fastrand::usize(..PORTS.len());
    let ports = PORTS.cycle().skip(skipped).take(PORTS.len());
    let free = ports.filter(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok());
    let urls: Vec<_> = free.take(count).map(|port| format!("http://127.0.0.1:{port}")).collect();
    if urls.len() == count { Ok(urls) } else { Err(io::ErrorKind::AddrNotAvailable.into()) }
}
