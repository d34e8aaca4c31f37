//! The hosts, and the members, volume and links that one run of a scenario gets.

use hosts::{Caps, FileSystem, Volume};
use kit::{Cluster, Layout, Link, Member, Setup, Timing};
use std::path::{Path, PathBuf};
use std::sync::{Barrier, Mutex, MutexGuard, Once};
use std::{fmt, fs, io, ops::Range, time::Duration};

/// The keys of the aged database, which then has about 60 MB.
pub const AGED_KEYS: u64 = 8000;

#[derive(Clone, Copy, Debug)]
pub struct Host {
    pub name: &'static str,
    pub caps: Option<Caps>,
    /// The time from one member to another, one way.
    delay: Option<Duration>,
    /// Bytes a second.
    pub bandwidth: Option<u32>,
}

pub const SMALL: Host = Host::with_volume("small", 120, 25_000_000);
pub const MEDIUM: Host = Host::with_volume("medium", 500, 100_000_000);
pub const DISTANT: Host =
    Host { name: "distant", caps: None, delay: Some(Duration::from_millis(50)), bandwidth: None };
pub const NARROW: Host = Host { name: "narrow", bandwidth: Some(1_250_000), ..DISTANT };

impl Host {
    const fn with_volume(name: &'static str, operations_per_second: u32, bytes_per_second: u32) -> Host {
        Host {
            name,
            caps: Some(Caps { operations_per_second, bytes_per_second }),
            delay: None,
            bandwidth: None,
        }
    }

    /// The time of one operation of the volume, in milliseconds.
    pub fn operation_ms(&self) -> f64 {
        self.caps.map_or(0.0, |caps| 1e3 / f64::from(caps.operations_per_second))
    }

    /// Calls a second during a measurement of latency. On a volume, they leave most operations unused.
    pub fn rate(&self) -> u32 {
        self.caps.map_or(20, |caps| caps.operations_per_second / 12)
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{}: ", self.name)?;
        if let Some(caps) = self.caps {
            write!(
                f,
                "{} IOPS and {} MB/s, ",
                caps.operations_per_second,
                caps.bytes_per_second / 1_000_000
            )?;
            write!(
                f,
                "at {} puts a second; the floor is one operation, {:.1} ms",
                self.rate(),
                self.operation_ms()
            )?;
        }
        if let Some(delay) = self.delay {
            write!(f, "members {} ms apart, one way", delay.as_millis())?;
        }
        self.bandwidth.map_or(Ok(()), |bytes| write!(f, ", at {} Mbit/s", bytes / 125_000))
    }
}

pub struct Server {
    pub program: PathBuf,
    pub is_ours: bool,
    /// The revisions of the aged database that can be compacted.
    pub history: Range<u64>,
    logs: PathBuf,
    /// The parent of all data directories and volumes. It is in memory, so the machine's disk affects nothing.
    memory: PathBuf,
}

impl Server {
    pub fn new(program: &Path, is_ours: bool, directory: &Path) -> io::Result<Server> {
        let logs = directory.join(if is_ours { "ours" } else { "go" });
        let memory = logs.join("memory");
        hosts::mount_memory(&memory)?;
        Ok(Server { program: program.to_owned(), is_ours, history: 0..0, logs, memory })
    }

    pub fn age(&mut self) -> io::Result<()> {
        self.history = hosts::aged::write(&mut self.cluster("aged", 1)?.members[0], AGED_KEYS)?;
        let bytes = hosts::occupied_bytes(&self.aged().join("member/snap"))?;
        eprintln!("{}: the aged database has {} MB", self.program.display(), bytes / 1_000_000);
        Ok(())
    }

    fn aged(&self) -> PathBuf {
        self.memory.join("aged/m0")
    }

    fn cluster(&self, name: &str, size: usize) -> io::Result<Cluster> {
        let mut cluster = Cluster::new(&Setup::new(&self.program, size, &self.logs.join(name)))?;
        for member in &mut cluster.members {
            member.timing = Timing::Etcd;
            member.layout = Layout::OfMachine;
            member.data = self.memory.join(name).join(&member.name);
        }
        Ok(cluster)
    }
}

/// The state that the scenarios of a stage share.
pub struct Stage<'a> {
    pub go: &'a Server,
    prepared: Barrier,
    turn: Mutex<()>,
}

impl Stage<'_> {
    pub fn new(sites: usize, go: &Server) -> Stage<'_> {
        Stage { go, prepared: Barrier::new(sites), turn: Mutex::new(()) }
    }

    /// Waits until no other scenario has its turn, for a measurement that needs the CPU.
    pub fn take_turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock().expect("no panic")
    }
}

/// One run of a scenario, for one server on one host.
pub struct Site<'a> {
    pub host: Host,
    pub server: &'a Server,
    pub stage: &'a Stage<'a>,
    name: String,
    prepared: Once,
}

impl<'a> Site<'a> {
    pub fn new(scenario: &str, host: Host, server: &'a Server, stage: &'a Stage) -> Site<'a> {
        Site { host, server, stage, name: format!("{scenario}-{}", host.name), prepared: Once::new() }
    }

    /// Waits until all scenarios of the stage are prepared, so that no preparation takes the CPU from a measurement.
    pub fn wait_for_others(&self) {
        self.prepared.call_once(|| _ = self.stage.prepared.wait());
    }

    /// Describes a single member on an empty volume without caps.
    pub fn member(&self, file_system: FileSystem) -> io::Result<(Volume, Member)> {
        let mut member = self.server.cluster(&self.name, 1)?.members.remove(0);
        let volume = Volume::new(&member.data, file_system)?;
        member.data.push("data");
        Ok((volume, member))
    }

    /// Describes a single member with the database that `author` has aged. Its volume has no caps, and nothing cached.
    pub fn aged_member(&self, author: &Server) -> io::Result<(Volume, Member)> {
        let (mut volume, member) = self.member(FileSystem::Ext4)?;
        hosts::copy(&author.aged(), &member.data)?;
        volume.remount()?;
        Ok((volume, member))
    }

    /// Describes three members with their data in memory, at the host's distance.
    pub fn cluster(&self, flags: &[&str]) -> io::Result<(Vec<Link>, Cluster)> {
        let mut links = Vec::new();
        let mut cluster = self.server.cluster(&self.name, 3)?;
        for member in &mut cluster.members {
            member.flags.extend(flags.iter().copied().map(String::from));
            links.extend(self.host.delay.map(|delay| Link::before(member, delay)).transpose()?);
        }
        cluster.introduce();
        Ok((links, cluster))
    }
}

impl Drop for Site<'_> {
    fn drop(&mut self) {
        // The others must not wait forever for a scenario that has failed.
        self.wait_for_others();
        _ = fs::remove_dir_all(self.server.memory.join(&self.name));
    }
}
