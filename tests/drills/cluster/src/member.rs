//! Runs one member in its network namespace with the words of an operator's run-book, and tampers with its disk.
//!
//! The member's directory is mounted at `/mnt`. Its data directory is `/mnt/data `, with a trailing space. A second
//! directory without the space detects a server that trims the path.
//!
//! The waits here poll without blocking, because the load runs on the same thread.

use crate::Failure;
use kit::network::{self, client_url, namespace, peer_url, run};
use kit::{Signal, Timing};
use std::ffi::OsString;
use std::fs::File;
use std::io::{Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

/// The shell script that starts a server. Its first argument is the member's directory; the rest are the server and its
/// flags.
const START: &str = "
mount --bind \"$1\" /mnt || exit 97
shift
exec \"$@\"";
const DATA: &str = "data ";
const DATA_WITHOUT_SPACE: &str = "data";
/// The name of the file that [`Member::fill_disk`] writes.
const FILLER: &str = "filler";
/// The name of the directory that keeps a replaced member's data.
const OLD_DATA: &str = "old data";
/// Bytes of a database page.
const PAGE: usize = 4096;
/// How long a server may take to exit or to pause.
const END_WAIT: Duration = Duration::from_secs(20);
const END_POLL: Duration = Duration::from_millis(10);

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

/// The disk and the run-book's settings of one member. Its process must have ended before the host is dropped.
#[derive(Debug)]
pub struct Host {
    launch: Launch,
    /// The member's directory, which its process sees as `/mnt`.
    root: PathBuf,
    /// Whether `root` is a tmpfs that must be unmounted.
    mounted: bool,
}

/// A member's process together with its host.
#[derive(Debug)]
pub struct Member<'a> {
    pub number: usize,
    /// Its flags and its `--initial-cluster` are set from `launch` at each start.
    pub process: &'a mut kit::Member,
    pub launch: &'a mut Launch,
    root: &'a Path,
}

impl Host {
    /// Creates an empty directory under `directory`, and describes the member that uses it. If `size` is given, the new directory is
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
    ) -> Result<(Host, kit::Member), Failure> {
        let root = directory.join(namespace(number));
        let error = |e: std::io::Error| format!("{}: {e}", root.display());
        std::fs::create_dir_all(&root).map_err(error)?;
        if let Some(mib) = size {
            run(&format!("mount -t tmpfs -o size={mib}m none {}", root.display()))?;
        }
        for name in [DATA, DATA_WITHOUT_SPACE] {
            std::fs::create_dir(root.join(name)).map_err(error)?;
        }
        // The log lies beside the member's directory, which may be full.
        let mut process =
            kit::Member::new(server, &name(number), &root, client_url(number), peer_url(number));
        process.timing = Timing::Etcd;
        process.layout = kit::Layout::mixed(number - 1);
        process.data = root.join(DATA);
        process.environment.push(("ETCD_DATA_DIR".to_owned(), format!("/mnt/{DATA}")));
        process.wrapper = network::enter(number);
        process.wrapper.extend(["sh", "-c", START, "sh"].map(OsString::from));
        process.wrapper.push(root.clone().into());
        Ok((Host { launch, root, mounted: size.is_some() }, process))
    }
}

impl<'a> Member<'a> {
    pub fn new(number: usize, host: &'a mut Host, process: &'a mut kit::Member) -> Member<'a> {
        Member { number, process, launch: &mut host.launch, root: &host.root }
    }

    /// Starts the server on its current data directory.
    ///
    /// # Errors
    /// The process could not be spawned.
    pub fn start(&mut self) -> Result<(), Failure> {
        let Launch { initial, existing, flags } = &*self.launch;
        let state = if *existing { "existing" } else { "new" };
        let always = [
            "--initial-cluster-token",
            "etcd-cluster-pecs",
            "--initial-cluster-state",
            state,
            "--logger=zap",
            "--log-outputs=stderr",
        ];
        self.process.flags = [&always.map(str::to_owned), &flags[..]].concat();
        self.process.initial_cluster =
            initial.iter().map(|i| format!("{}={}", name(*i), peer_url(*i))).collect();
        Ok(self.process.start()?)
    }

    /// # Errors
    /// The member is not running.
    pub fn signal(&self, signal: Signal) -> Result<(), Failure> {
        Ok(self.process.signal(signal)?)
    }

    /// Sends SIGSTOP and waits until all threads have stopped, so that the files do not change any more.
    ///
    /// # Errors
    /// The member is not running, or does not pause.
    pub async fn pause(&mut self) -> Result<(), Failure> {
        self.signal(Signal::SIGSTOP)?;
        self.poll("pause", |process| process.is_paused().then_some(())).await
    }

    /// Kills the process with SIGKILL.
    ///
    /// # Errors
    /// The member is not running.
    pub fn kill(&mut self) -> Result<(), Failure> {
        self.signal(Signal::SIGKILL).map(|()| self.process.kill())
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
        self.poll("exit", kit::Member::exited).await
    }

    async fn poll<T>(
        &mut self,
        verb: &str,
        done: impl Fn(&mut kit::Member) -> Option<T>,
    ) -> Result<T, Failure> {
        let deadline = tokio::time::Instant::now() + END_WAIT;
        while tokio::time::Instant::now() < deadline {
            if let Some(value) = done(self.process) {
                return Ok(value);
            }
            tokio::time::sleep(END_POLL).await;
        }
        Err(format!("member {} does not {verb}", self.number))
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
            let page = at - at % PAGE..at - at % PAGE + PAGE;
            // The pages of Go etcd have data in that place.
            let was_sealed = sealed(&bytes[page.clone()]).is_some_and(|sealed| sealed == bytes[page.clone()]);
            bytes[at..at + to.len()].copy_from_slice(to);
            if was_sealed && let Some(sealed) = sealed(&bytes[page.clone()]) {
                bytes[page].copy_from_slice(&sealed);
            }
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
}

impl Drop for Host {
    fn drop(&mut self) {
        if self.mounted {
            // If this fails, the mount disappears with the sandbox.
            let _ = run(&format!("umount {}", self.root.display()));
        }
    }
}

/// Returns a page with its checksum, which follows the header and the elements, of 16 bytes each, and a transaction ID.
fn sealed(page: &[u8]) -> Option<Vec<u8>> {
    let elements = usize::from(u16::from_le_bytes([page[10], page[11]]));
    let at = 16 + elements * 16 + 8;
    let before = page.get(..at)?;
    let after = page.get(at + 4..)?;
    Some([before, &crc32c::crc32c_append(crc32c::crc32c(before), after).to_le_bytes(), after].concat())
}

pub fn name(number: usize) -> String {
    format!("infra{number}")
}
