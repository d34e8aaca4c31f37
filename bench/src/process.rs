//! Starts and stops a server process, and reads its resource usage from /proc.
//!
//! Both servers of a comparison get the same flags and a data directory on the same disk.

use crate::secure::TlsSetup;
use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tls::Connector;

/// Linux gives utime and stime to user space in units of 1/100 s (USER_HZ), whatever the kernel's own tick.
const TICK: Duration = Duration::from_millis(10);
/// The start of Linux's default range of ephemeral ports, which outgoing connections may occupy.
const EPHEMERAL_PORT: u16 = 32_768;
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// The state LISTEN in /proc/net/tcp.
const LISTEN: &str = "0A";

/// The configuration of the servers under test.
#[derive(Clone, Debug)]
pub struct Setup {
    pub binary: PathBuf,
    /// The parent of the data directories.
    pub directory: PathBuf,
    /// The first member's client port. Member `n` serves clients on `port + 2 * n`, and peers on the port after that.
    pub port: u16,
    pub members: u16,
    /// Extra server flags, passed after those that [`Setup::start`] always sets.
    pub flags: Vec<String>,
    /// Set if clients connect over TLS.
    pub secure: Option<TlsSetup>,
}

/// A server's address and the credentials for connecting to it.
#[derive(Clone, Debug)]
pub struct Target {
    pub address: SocketAddr,
    pub connector: Option<Arc<Connector>>,
    /// The authentication token to send with each call.
    pub token: Option<String>,
}

/// A process's resource usage, read from /proc.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub cpu: Duration,
    /// CPU time of the thread named `state` (the main loop), or of the main thread if there is none.
    pub serial: Duration,
    /// Bytes written to the storage layer.
    pub written: u64,
    /// The resident set size, in bytes.
    pub resident: u64,
    pub resident_anonymous: u64,
}

#[derive(Debug)]
pub struct Server {
    child: Child,
    target: Target,
    data: PathBuf,
}

impl Setup {
    fn client_port(&self, member: u16) -> u16 {
        self.port + 2 * member
    }

    fn peer_url(&self, member: u16) -> String {
        format!("http://127.0.0.1:{}", self.client_port(member) + 1)
    }

    /// A member's data directory.
    pub fn data(&self, member: u16) -> PathBuf {
        self.directory.join(format!("data-{}-{member}", std::process::id()))
    }

    /// The file with a member's output since its last start.
    pub fn log(&self, member: u16) -> PathBuf {
        self.data(member).with_extension("log")
    }

    /// Starts a member on its data directory, which may exist. Does not wait until the member serves.
    pub fn start(&self, member: u16) -> io::Result<Server> {
        let port = self.client_port(member);
        assert!(port < EPHEMERAL_PORT - 1, "ports from {EPHEMERAL_PORT} on may be taken by connections");
        fs::create_dir_all(&self.directory)?;
        let data = self.data(member);
        let log = fs::File::create(self.log(member))?;
        let (mut client, peer) = (format!("http://127.0.0.1:{port}"), self.peer_url(member));
        if self.secure.is_some() {
            // The port also serves plain HTTP, over which the metrics are read.
            client = format!("{client},https://127.0.0.1:{port}");
        }
        let initial_cluster: Vec<String> =
            (0..self.members).map(|n| format!("bench{n}={}", self.peer_url(n))).collect();
        let child = Command::new(&self.binary)
            .args(["--name", &format!("bench{member}")])
            .args(["--log-level", "warn", "--quota-backend-bytes", "68719476736"])
            .arg("--data-dir")
            .arg(&data)
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &initial_cluster.join(",")])
            .args(self.secure.iter().flat_map(|secure| &secure.flags))
            .args(&self.flags)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let connector = self.secure.as_ref().map(|secure| secure.connector.clone());
        Ok(Server { child, target: Target { address, connector, token: None }, data })
    }
}

impl Server {
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn target(&self) -> Target {
        self.target.clone()
    }

    pub fn data(&self) -> &Path {
        &self.data
    }

    /// False once the process has ended.
    pub fn alive(&mut self) -> io::Result<bool> {
        Ok(self.child.try_wait()?.is_none())
    }

    /// Checks that the socket listening on the client port belongs to this server, and not to some other process.
    pub fn check_owns_port(&self) -> io::Result<()> {
        let inode = listening_inode(self.target.address.port())?
            .ok_or_else(|| other("nothing listens on the client port"))?;
        let wanted = format!("socket:[{inode}]");
        for entry in fs::read_dir(format!("/proc/{}/fd", self.pid()))? {
            // A descriptor may close while the directory is read.
            if let Ok(target) = fs::read_link(entry?.path())
                && target.as_os_str() == wanted.as_str()
            {
                return Ok(());
            }
        }
        Err(other("another process owns the client port"))
    }

    pub fn usage(&self) -> io::Result<Usage> {
        usage(self.pid())
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub fn stop(mut self) -> io::Result<()> {
        signal::kill(Pid::from_raw(i32::try_from(self.pid()).expect("a pid")), Signal::SIGTERM)?;
        let start_time = Instant::now();
        while self.child.try_wait()?.is_none() {
            if start_time.elapsed() > STOP_TIMEOUT {
                return Err(other("the server does not stop on SIGTERM"));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Errors are ignored because the process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Reads the resource usage of a process.
pub fn usage(pid: u32) -> io::Result<Usage> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The command name, in parentheses, may contain spaces. Fields are counted after it, starting with field 3.
    let fields: Vec<&str> = stat.rsplit(") ").next().unwrap_or("").split(' ').collect();
    let ticks = |field: usize| fields.get(field - 3).and_then(|text| text.parse::<u32>().ok());
    let (Some(user), Some(system)) = (ticks(14), ticks(15)) else {
        return Err(other("cannot parse /proc/PID/stat"));
    };
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let io = fs::read_to_string(format!("/proc/{pid}/io"))?;
    Ok(Usage {
        cpu: TICK * (user + system),
        serial: serial(pid)?,
        written: figure(&io, "write_bytes:")?,
        resident: figure(&status, "VmRSS:")? * 1024,
        resident_anonymous: figure(&status, "RssAnon:")? * 1024,
    })
}

/// Reads [`Usage::serial`].
fn serial(pid: u32) -> io::Result<Duration> {
    let mut owner = pid.to_string();
    for task in fs::read_dir(format!("/proc/{pid}/task"))? {
        let task = task?;
        // A thread may end while the directory is read.
        if fs::read_to_string(task.path().join("comm")).is_ok_and(|name| name.trim_end() == "state") {
            owner = task.file_name().to_string_lossy().into_owned();
        }
    }
    let text = fs::read_to_string(format!("/proc/{pid}/task/{owner}/schedstat"))?;
    let ran = text.split(' ').next().and_then(|ns| ns.parse().ok());
    ran.map(Duration::from_nanos).ok_or_else(|| other("cannot parse /proc/PID/task/TID/schedstat"))
}

fn figure(text: &str, name: &str) -> io::Result<u64> {
    text.lines()
        .find_map(|line| line.strip_prefix(name))
        .and_then(|rest| rest.trim().trim_end_matches(" kB").parse().ok())
        .ok_or_else(|| other("a figure is missing in /proc"))
}

fn listening_inode(port: u16) -> io::Result<Option<u64>> {
    for table in ["/proc/net/tcp", "/proc/net/tcp6"] {
        let Ok(text) = fs::read_to_string(table) else { continue };
        for line in text.lines().skip(1) {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let [_, local, _, state, ..] = fields[..] else { continue };
            let local_port = local.rsplit(':').next().and_then(|hex| u16::from_str_radix(hex, 16).ok());
            if state == LISTEN && local_port == Some(port) {
                return Ok(fields.get(9).and_then(|inode| inode.parse().ok()));
            }
        }
    }
    Ok(None)
}

fn other(text: &'static str) -> io::Error {
    io::Error::other(text)
}
