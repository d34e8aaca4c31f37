//! Reads from /proc what a process uses, and from /sys what a block device writes. Sizes are in bytes.

use crate::{Error, Result, error::About};
use nix::sys::stat::{major, minor};
use std::{collections::BTreeSet, fs, os::unix::fs::MetadataExt, path::Path, time::Duration};

/// Linux gives utime and stime to user space in units of 1/100 s (USER_HZ), whatever the kernel's own tick.
const TICK: Duration = Duration::from_millis(10);
/// Linux counts a block device's sectors in this unit, whatever their real size.
const SECTOR_BYTES: u64 = 512;
/// The state LISTEN in /proc/net/tcp.
const LISTEN: &str = "0A";

/// The user and system time, including that of threads that have ended.
pub fn cpu_time(pid: u32) -> Result<Duration> {
    let stat = read(pid, "stat")?;
    // The command name, in parentheses, may contain spaces. The two times are the 12th and 13th fields after it.
    let times = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
    let ticks: std::result::Result<u32, _> = times.map(str::parse::<u32>).sum();
    Ok(TICK * ticks.about(&stat)?)
}

/// The CPU time of the thread with this name, or of the main thread if there is none.
pub fn thread_cpu_time(pid: u32, name: &str) -> Result<Duration> {
    let tasks = format!("/proc/{pid}/task");
    // A thread may end while the directory is read.
    let is_named = |task: &fs::DirEntry| {
        fs::read_to_string(task.path().join("comm")).is_ok_and(|found| found.trim_end() == name)
    };
    let named = fs::read_dir(&tasks).about(&tasks)?.flatten().filter(is_named).last();
    let thread = named.map_or(pid.to_string(), |task| task.file_name().to_string_lossy().into_owned());
    let text = read(pid, &format!("task/{thread}/schedstat"))?;
    text.split(' ').next().unwrap_or_default().parse().map(Duration::from_nanos).about(&text)
}

pub fn resident(pid: u32) -> Result<u64> {
    Ok(figure(pid, "status", "VmRSS:")? << 10)
}

pub fn resident_peak(pid: u32) -> Result<u64> {
    Ok(figure(pid, "status", "VmHWM:")? << 10)
}

pub fn resident_anonymous(pid: u32) -> Result<u64> {
    Ok(figure(pid, "status", "RssAnon:")? << 10)
}

pub fn threads(pid: u32) -> Result<u64> {
    figure(pid, "status", "Threads:")
}

/// The bytes that all processes have written to the block devices of `paths`. Each device counts once. Fails for a file
/// system that reports no block device, such as tmpfs, overlayfs or btrfs.
pub fn device_written<'a>(paths: impl Iterator<Item = &'a Path>) -> Result<u64> {
    let devices = paths.map(|path| fs::metadata(path).map(|found| found.dev()).about(path.display()));
    let mut sectors = 0;
    for device in devices.collect::<Result<BTreeSet<u64>>>()? {
        let path = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
        let stat = fs::read_to_string(&path).about(&path)?;
        sectors += stat.split_whitespace().nth(6).unwrap_or_default().parse::<u64>().about(&path)?;
    }
    Ok(sectors * SECTOR_BYTES)
}

/// The bytes that the process has passed to `write` and its variants. For the load on a disk, use [`device_written`].
pub fn written(pid: u32) -> Result<u64> {
    figure(pid, "io", "wchar:")
}

/// The bytes that system calls have read, also from the kernel's cache. Mapped files do not count.
pub fn bytes_read(pid: u32) -> Result<u64> {
    figure(pid, "io", "rchar:")
}

/// Whether the process has a socket that listens on this TCP port.
pub fn listens_on(pid: u32, port: u16) -> bool {
    // A descriptor may close while the directory is read.
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let open: Vec<_> = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok()).collect();
    let suffix = format!(":{port:04X}");
    let is_own_listener = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, local, _, LISTEN, _, _, _, _, _, inode, ..] = fields[..] else { return false };
        local.ends_with(&suffix) && open.contains(&format!("socket:[{inode}]").into())
    };
    ["net/tcp", "net/tcp6"]
        .iter()
        .flat_map(|table| read(pid, table))
        .any(|text| text.lines().any(is_own_listener))
}

fn figure(pid: u32, file: &str, name: &str) -> Result<u64> {
    let text = read(pid, file)?;
    let figure =
        text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok());
    figure.ok_or_else(|| Error(format!("/proc/{pid}/{file} has no {name}")))
}

fn read(pid: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{pid}/{file}");
    fs::read_to_string(&path).about(&path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{net::TcpListener, os::unix::process::parent_id, process};

    #[test]
    fn a_port_belongs_to_the_process_that_listens() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(listens_on(process::id(), port));
        assert!(!listens_on(parent_id(), port));
    }
}
