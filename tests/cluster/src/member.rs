//! Controls one server process in its network namespace, started the way an operator would.
//!
//! The member's directory is mounted at `/mnt`. Its data directory is `/mnt/data `, with a trailing space. A second
//! directory without the space detects a server that trims the path.

use crate::Failure;
use crate::network::{client_url, namespace, peer_url, run};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

/// The shell script that starts a server. Its first argument is the member's directory; the rest are the server and its
/// flags.
const START: &str = "
mount --bind \"$1\" /mnt || exit 97
shift
unset ETCD_LISTEN_CLIENT_URLS ETCD_ADVERTISE_CLIENT_URLS
export ETCD_DATA_DIR='/mnt/data '
exec \"$@\"";
const DATA: &str = "data ";
const DATA_WITHOUT_SPACE: &str = "data";
/// The name of the file that [`Member::fill_disk`] writes.
const FILLER: &str = "filler";
/// The name of the directory that keeps a replaced member's data.
const OLD_DATA: &str = "old data";
/// Bytes of a database page.
const PAGE: usize = 4096;
/// How long a server may take to exit.
const END_WAIT: Duration = Duration::from_secs(20);
const END_POLL: Duration = Duration::from_millis(10);
/// The number of log lines included in a failure message.
const TAIL_LINES: usize = 12;

/// How a cluster is started or joined.
#[derive(Clone, Debug)]
pub struct Launch {
    /// Members of `--initial-cluster`.
    pub initial: Vec<usize>,
    /// True for `--initial-cluster-state=existing`, false for `new`.
    pub existing: bool,
    /// Additional server flags.
    pub flags: Vec<String>,
}

#[derive(Debug)]
pub struct Member {
    pub number: usize,
    pub server: PathBuf,
    pub launch: Launch,
    /// The member's directory, which its process sees as `/mnt`.
    root: PathBuf,
    /// Whether `root` is a tmpfs that must be unmounted.
    mounted: bool,
    process: Option<Child>,
}

impl Member {
    /// Creates a member with an empty directory of its own under `directory`. If `size` is given, the new directory is
    /// a tmpfs of that many MiB.
    ///
    /// # Errors
    /// The directory could not be created or mounted.
    pub fn new(
        number: usize,
        server: &Path,
        launch: Launch,
        directory: &Path,
        size: Option<u32>,
    ) -> Result<Member, Failure> {
        let root = directory.join(namespace(number));
        let error = |e: std::io::Error| format!("{}: {e}", root.display());
        std::fs::create_dir_all(&root).map_err(error)?;
        if let Some(mib) = size {
            run(&format!("mount -t tmpfs -o size={mib}m none {}", root.display()))?;
        }
        for name in [DATA, DATA_WITHOUT_SPACE] {
            std::fs::create_dir(root.join(name)).map_err(error)?;
        }
        Ok(Member { number, server: server.to_owned(), launch, root, mounted: size.is_some(), process: None })
    }

    /// Starts the server on its current data directory.
    ///
    /// # Errors
    /// The process could not be spawned.
    pub fn start(&mut self) -> Result<(), Failure> {
        let error = |e: std::io::Error| format!("member {}: {e}", self.number);
        let log = OpenOptions::new().append(true).create(true).open(self.log()).map_err(error)?;
        let (client, peer) = (client_url(self.number), peer_url(self.number));
        let initial: Vec<String> =
            self.launch.initial.iter().map(|i| format!("{}={}", name(*i), peer_url(*i))).collect();
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespace(self.number), "sh", "-c", START, "sh"]);
        command.arg(&self.root).arg(&self.server).args(["--name", &name(self.number)]);
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args([
            "--initial-cluster-token",
            "etcd-cluster-pecs",
            "--initial-cluster",
            &initial.join(","),
        ]);
        command.args(["--initial-cluster-state", if self.launch.existing { "existing" } else { "new" }]);
        command.args(["--logger=zap", "--log-outputs=stderr"]).args(&self.launch.flags);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        self.process = Some(command.spawn().map_err(error)?);
        Ok(())
    }

    pub fn is_running(&mut self) -> bool {
        self.exited().is_none() && self.process.is_some()
    }

    /// Returns the exit status if the process has exited, without blocking.
    pub fn exited(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.try_wait().ok().flatten()?;
        self.process = None;
        Some(status)
    }

    /// # Errors
    /// The member is not running.
    pub fn signal(&mut self, signal: Signal) -> Result<(), Failure> {
        let pid = self.pid().ok_or_else(|| format!("member {} is not running", self.number))?;
        kill(pid, signal).map_err(|e| format!("member {}: {signal}: {e}", self.number))
    }

    /// Sends SIGSTOP and waits until all threads have stopped, so that the files do not change any more.
    ///
    /// # Errors
    /// The member is not running.
    pub async fn pause(&mut self) -> Result<(), Failure> {
        self.signal(Signal::SIGSTOP)?;
        let threads = format!("/proc/{}/task", self.pid().expect("it got the signal"));
        let is_active = |thread: std::fs::DirEntry| {
            let status = std::fs::read_to_string(thread.path().join("status")).unwrap_or_default();
            ["R", "S", "D"].iter().any(|state| status.contains(&format!("State:\t{state}")))
        };
        while std::fs::read_dir(&threads).map_err(|e| format!("{threads}: {e}"))?.flatten().any(is_active) {
            tokio::time::sleep(END_POLL).await;
        }
        Ok(())
    }

    /// Kills the process with SIGKILL.
    ///
    /// # Errors
    /// The member is not running.
    pub fn kill(&mut self) -> Result<(), Failure> {
        self.signal(Signal::SIGKILL)?;
        self.process.take().map(|mut process| process.wait());
        Ok(())
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Errors
    /// The member is not running, or does not exit.
    pub async fn stop(&mut self) -> Result<(), Failure> {
        self.signal(Signal::SIGTERM)?;
        self.wait_for_exit().await.map(|_| ())
    }

    /// Waits for the process to exit.
    ///
    /// # Errors
    /// It is still running after [`END_WAIT`].
    pub async fn wait_for_exit(&mut self) -> Result<ExitStatus, Failure> {
        let deadline = tokio::time::Instant::now() + END_WAIT;
        while tokio::time::Instant::now() < deadline {
            if let Some(status) = self.exited() {
                return Ok(status);
            }
            tokio::time::sleep(END_POLL).await;
        }
        Err(format!("member {} does not exit", self.number))
    }

    pub fn data_directory(&self) -> PathBuf {
        self.root.join(DATA)
    }

    /// Empties the data directory.
    ///
    /// # Errors
    /// The directory could not be removed or recreated.
    pub fn wipe(&self) -> Result<(), Failure> {
        let data = self.root.join(DATA);
        std::fs::remove_dir_all(&data)
            .and_then(|()| std::fs::create_dir(&data))
            .map_err(|e| format!("member {}: {e}", self.number))
    }

    /// Swaps the data directory with [`OLD_DATA`], which is initially empty. The member must be stopped.
    ///
    /// # Errors
    /// A directory could not be renamed.
    pub fn swap_data(&self) -> Result<(), Failure> {
        let [data, old, between] = [DATA, OLD_DATA, "between"].map(|name| self.root.join(name));
        std::fs::create_dir_all(&old)
            .and_then(|()| std::fs::rename(&data, &between))
            .and_then(|()| std::fs::rename(&old, &data))
            .and_then(|()| std::fs::rename(&between, &old))
            .map_err(|e| format!("member {}: {e}", self.number))
    }

    /// Replaces every occurrence of `from` in the database file with `to`, as a bug in the server would: the pages get
    /// valid checksums. The member must be stopped.
    ///
    /// # Errors
    /// The file does not contain `from`, or cannot be read or written.
    pub fn replace_in_database(&self, from: &[u8], to: &[u8]) -> Result<(), Failure> {
        assert_eq!(from.len(), to.len(), "nothing may move");
        let path = self.root.join(DATA).join("member/snap/db");
        let error = |e: std::io::Error| format!("{}: {e}", path.display());
        let mut bytes = std::fs::read(&path).map_err(error)?;
        let places: Vec<usize> =
            (0..bytes.len().saturating_sub(from.len())).filter(|at| bytes[*at..].starts_with(from)).collect();
        if places.is_empty() {
            return Err(format!("{} does not hold the bytes to be changed", path.display()));
        }
        for at in places {
            bytes[at..at + to.len()].copy_from_slice(to);
            seal(&mut bytes[at - at % PAGE..][..PAGE]);
        }
        std::fs::write(&path, bytes).map_err(error)
    }

    /// Fills the member's file system with a file.
    ///
    /// # Errors
    /// A write failed for a reason other than a full disk.
    pub fn fill_disk(&self) -> Result<(), Failure> {
        let block = vec![0; 1 << 20];
        let mut file = File::create(self.root.join(FILLER)).map_err(|e| e.to_string())?;
        for size in [block.len(), 4096] {
            loop {
                match file.write_all(&block[..size]) {
                    Ok(()) => {}
                    Err(error) if error.kind() == std::io::ErrorKind::StorageFull => break,
                    Err(error) => return Err(format!("filling the disk: {error}")),
                }
                // The last block may be written only in part.
                file.seek(SeekFrom::End(0)).map_err(|e| e.to_string())?;
            }
        }
        Ok(())
    }

    /// Undoes [`Member::fill_disk`].
    ///
    /// # Errors
    /// The filler file could not be removed.
    pub fn free_disk(&self) -> Result<(), Failure> {
        std::fs::remove_file(self.root.join(FILLER)).map_err(|e| format!("freeing the disk: {e}"))
    }

    /// # Errors
    /// The data directory is empty, or the server wrote to the directory without the trailing space.
    pub fn check_directories(&self) -> Result<(), Failure> {
        let files = |name: &str| std::fs::read_dir(self.root.join(name)).map_or(0, Iterator::count);
        match (files(DATA), files(DATA_WITHOUT_SPACE)) {
            (1.., 0) => Ok(()),
            (with, without) => {
                Err(format!("member {}: {with} files in '/mnt/data ', {without} in '/mnt/data'", self.number))
            }
        }
    }

    /// Whether the member's log contains `text`.
    pub fn has_logged(&self, text: &str) -> bool {
        std::fs::read_to_string(self.log()).is_ok_and(|log| log.contains(text))
    }

    /// Returns the member's log from byte `offset` on.
    pub fn logged_from(&self, offset: usize) -> String {
        let mut bytes = Vec::new();
        // A member that has never started has no log.
        let _ = File::open(self.log()).and_then(|mut log| {
            log.seek(SeekFrom::Start(offset as u64))?;
            log.read_to_end(&mut bytes)
        });
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub fn resident_bytes(&self) -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid()?)).ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
        Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? * 1024)
    }

    /// Returns the last lines of the member's log.
    pub fn tail(&self) -> String {
        let text = std::fs::read_to_string(self.log()).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }

    /// The log's path. It is outside the member's directory, which may be full.
    fn log(&self) -> PathBuf {
        self.root.with_extension("log")
    }

    fn pid(&self) -> Option<Pid> {
        let process = self.process.as_ref()?;
        Some(Pid::from_raw(i32::try_from(process.id()).expect("process ids are small")))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            // Errors are ignored because the process may have exited already.
            let _ = process.kill();
            let _ = process.wait();
        }
        if self.mounted {
            // If this fails, the mount disappears with the sandbox.
            let _ = run(&format!("umount {}", self.root.display()));
        }
    }
}

/// Computes a page's checksum again. It follows the header and the elements, of 16 bytes each, and a transaction ID.
fn seal(page: &mut [u8]) {
    let elements = usize::from(u16::from_le_bytes([page[10], page[11]]));
    let at = 16 + elements * 16 + 8;
    let sum = crc32c::crc32c_append(crc32c::crc32c(&page[..at]), &page[at + 4..]);
    page[at..at + 4].copy_from_slice(&sum.to_le_bytes());
}

pub fn name(number: usize) -> String {
    format!("infra{number}")
}
