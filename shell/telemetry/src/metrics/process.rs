//! Process statistics, read from `/proc` for each scrape.

use registry::text::measured;
use rustix::process::{Resource, getrlimit};
use std::fs;

/// A sample of the statistics. A value that cannot be read is `None` and is omitted.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Process {
    /// User and system time, seconds.
    pub cpu_seconds: Option<f64>,
    pub open_fds: Option<f64>,
    pub max_fds: Option<f64>,
    pub virtual_bytes: Option<f64>,
    pub virtual_bytes_max: Option<f64>,
    pub resident_bytes: Option<f64>,
    /// Unix time, seconds.
    pub start_time: Option<f64>,
    pub received_bytes: Option<f64>,
    pub sent_bytes: Option<f64>,
    pub threads: Option<f64>,
}

impl Process {
    /// Reads the statistics of the current process.
    pub fn read() -> Process {
        let process = procfs::process::Process::myself().ok();
        let stat = process.as_ref().and_then(|process| process.stat().ok());
        let stat = stat.as_ref();
        let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
        let limit = |resource| Some(getrlimit(resource).current.unwrap_or(u64::MAX) as f64);
        let network = fs::read_to_string("/proc/self/net/netstat").unwrap_or_default();

        Process {
            cpu_seconds: stat.map(|stat| seconds(stat.utime + stat.stime)),
            // The count leaves out the descriptor that `process` itself holds. Before Linux 6.2, it is three too high.
            open_fds: process
                .and_then(|process| process.fd_count().ok())
                .map(|count| count.saturating_sub(1) as f64),
            max_fds: limit(Resource::Nofile),
            virtual_bytes: stat.map(|stat| stat.vsize as f64),
            virtual_bytes_max: limit(Resource::As),
            resident_bytes: stat.map(|stat| (stat.rss * procfs::page_size()) as f64),
            start_time: stat
                .zip(procfs::boot_time_secs().ok())
                .map(|(stat, boot)| boot as f64 + seconds(stat.starttime)),
            received_bytes: ip_extension(&network, "InOctets"),
            sent_bytes: ip_extension(&network, "OutOctets"),
            threads: stat.map(|stat| stat.num_threads as f64),
        }
    }

    pub(super) fn texts(&self) -> Vec<(&'static str, String)> {
        [
            ("process_cpu_seconds_total", "counter", "User and system time, in seconds.", self.cpu_seconds),
            ("process_open_fds", "gauge", "Open file descriptors.", self.open_fds),
            ("process_max_fds", "gauge", "File descriptors allowed.", self.max_fds),
            ("process_virtual_memory_bytes", "gauge", "Virtual memory, in bytes.", self.virtual_bytes),
            (
                "process_virtual_memory_max_bytes",
                "gauge",
                "Virtual memory allowed, in bytes.",
                self.virtual_bytes_max,
            ),
            ("process_resident_memory_bytes", "gauge", "Resident memory, in bytes.", self.resident_bytes),
            ("process_start_time_seconds", "gauge", "Unix time of the start.", self.start_time),
            (
                "process_network_receive_bytes_total",
                "counter",
                "Bytes received in the process's network namespace.",
                self.received_bytes,
            ),
            (
                "process_network_transmit_bytes_total",
                "counter",
                "Bytes sent in the process's network namespace.",
                self.sent_bytes,
            ),
            ("os_fd_used", "gauge", "Open file descriptors.", self.open_fds),
            ("os_fd_limit", "gauge", "File descriptors allowed.", self.max_fds),
        ]
        .into_iter()
        .filter_map(|(name, kind, help, value)| Some((name, measured(name, kind, help, "", value?))))
        .collect()
    }
}

/// Reads the counter `name` from the text of `/proc/self/net/netstat`. The first `IpExt` line there lists the names,
/// and the second the values. `procfs` does not read this file.
fn ip_extension(network: &str, name: &str) -> Option<f64> {
    let mut lines = network.lines().filter_map(|line| line.strip_prefix("IpExt: "));
    let names = lines.next()?;
    let values = lines.next()?;
    let at = names.split_whitespace().position(|known| known == name)?;
    values.split_whitespace().nth(at)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_is_found_by_its_name() {
        let network =
            "TcpExt: A\nTcpExt: 1\nIpExt: InNoRoutes InOctets OutOctets\nIpExt: 0 2266751336 1865716506\n";
        assert_eq!(ip_extension(network, "OutOctets"), Some(1_865_716_506.0));
        assert_eq!(ip_extension(network, "A"), None);
    }

    #[test]
    fn what_cannot_be_read_is_left_out() {
        assert!(Process::default().texts().is_empty());
    }

    #[test]
    fn the_running_process_can_be_read() {
        let process = Process::read();
        assert!(process.open_fds.is_some_and(|fds| fds >= 3.0));
        assert!(process.resident_bytes.is_some_and(|bytes| bytes > 0.0));
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        assert!(process.start_time.is_some_and(|start| (now - 86_400.0..now + 2.0).contains(&start)));
        assert!(process.threads.is_some_and(|threads| threads >= 1.0));
    }
}
