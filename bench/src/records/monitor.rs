//! Samples the metrics, threads and sizes of the members during a row, and prints its progress.
//!
//! A restart resets a member's counters. All totals are therefore sums of differences between samples of one process,
//! and a member is sampled once more just before it stops.

use super::tally::Tally;
use crate::process::{self, Threads};
use crate::report::{Better, Figure, Figures, MIB};
use crate::subject::Subject;
use kit::{Metrics, http::Endpoint, usage};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use std::{fs, io};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// This makes a progress line every 10 seconds.
const SAMPLES_PER_LINE: u32 = 5;
/// The limit on a periodic read of the metrics. A starting member leaves its connections unanswered.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);
/// The report leaves out threads with less CPU time for each write, in microseconds.
const THREAD_US_MIN: f64 = 0.05;

/// The state of one process. The default is that of its start.
#[derive(Debug, Default)]
struct Sample {
    is_leader: bool,
    revision: f64,
    /// The snapshots sent and received, including failed and unfinished transfers.
    snapshots: [f64; 2],
    /// The puts that have ended with an error, by gRPC code. The generator does not decode the codes.
    errors: BTreeMap<String, f64>,
    compactions: f64,
    compaction_ms: f64,
    cpu: Duration,
    threads: Threads,
}

impl Sample {
    fn read(metrics: &Metrics, pid: u32) -> io::Result<Sample> {
        let value = |series: &str| metrics.value(series).unwrap_or_default();
        let transfers = |way: &str| -> f64 {
            let names = ["success", "failures", "inflights_total"]
                .map(|end| format!("etcd_network_snapshot_{way}_{end}"));
            names.iter().flat_map(|name| metrics.matching(name)).map(|(_, count)| count).sum()
        };
        let error = |(series, count): (&str, f64)| {
            let (code, _) = series.strip_prefix("grpc_server_handled_total{grpc_code=\"")?.split_once('"')?;
            (code != "OK").then(|| (code.to_owned(), count))
        };

        Ok(Sample {
            is_leader: value("etcd_server_is_leader") == 1.0,
            revision: value("etcd_debugging_mvcc_current_revision"),
            snapshots: ["send", "receive"].map(transfers),
            errors: metrics.matching(r#"grpc_method="Put""#).filter_map(error).collect(),
            compactions: value("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count"),
            compaction_ms: value("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_sum"),
            cpu: process::cpu_time(pid)?,
            threads: process::threads(pid)?,
        })
    }
}

/// The figures of all processes of one member.
#[derive(Debug, Default)]
struct Totals {
    snapshots: [f64; 2],
    errors: BTreeMap<String, f64>,
    compaction_seconds: Vec<f64>,
    cpu: Duration,
    /// The writes that the member has applied as the leader. The next two fields cover the same time.
    leader_writes: f64,
    leader_cpu: Duration,
    leader_threads: BTreeMap<String, Duration>,
}

impl Totals {
    fn add(&mut self, before: &Sample, after: &Sample) {
        self.snapshots = [0, 1].map(|way| self.snapshots[way] + after.snapshots[way] - before.snapshots[way]);
        self.cpu += after.cpu - before.cpu;

        for (code, count) in &after.errors {
            *self.errors.entry(code.clone()).or_default() += count - before.errors.get(code).unwrap_or(&0.0);
        }
        self.errors.retain(|_, count| *count > 0.0);

        // Compactions that end between the same two samples get their mean duration.
        let compactions = after.compactions - before.compactions;
        let seconds = (after.compaction_ms - before.compaction_ms) / 1e3 / compactions;
        self.compaction_seconds.extend(std::iter::repeat_n(seconds, compactions as usize));

        if before.is_leader && after.is_leader {
            self.leader_writes += after.revision - before.revision;
            self.leader_cpu += after.cpu - before.cpu;
            for thread in process::usage_between(&before.threads, &after.threads) {
                *self.leader_threads.entry(thread.name).or_default() += thread.cpu;
            }
        }
    }
}

/// The observations of one member.
#[derive(Debug)]
struct Probe {
    name: String,
    endpoint: Endpoint,
    database: PathBuf,
    /// `None` while the member is being stopped.
    pid: Option<u32>,
    last: Sample,
    totals: Totals,
    /// The largest resident memory and database file, in bytes.
    peaks: [u64; 2],
}

impl Probe {
    /// Takes a sample, and describes the member.
    fn sample(&mut self, timeout: Duration) -> io::Result<String> {
        let Some(pid) = self.pid else { return Ok("stopping".into()) };
        let file = fs::metadata(&self.database)?.len();
        self.peaks = [self.peaks[0].max(usage::resident_peak(pid)?), self.peaks[1].max(file)];

        let sample = Sample::read(&self.endpoint.clone().with_timeout(timeout).metrics()?, pid)?;
        self.totals.add(&self.last, &sample);
        self.last = sample;

        Ok(format!(
            "{} {pid}, revision {}, {} compactions, {} snapshots sent, {:.1} s of CPU, {:.0} MiB, file {:.2} GB",
            if self.last.is_leader { "leader  " } else { "follower" },
            self.last.revision,
            self.totals.compaction_seconds.len(),
            self.totals.snapshots[0],
            self.totals.cpu.as_secs_f64(),
            usage::resident(pid)? as f64 / MIB,
            file as f64 / 1e9,
        ))
    }
}

#[derive(Debug)]
pub struct Monitor {
    probes: Vec<Mutex<Probe>>,
}

impl Monitor {
    pub fn start(subject: &Subject) -> io::Result<Monitor> {
        let mut probes = Vec::new();
        for member in &subject.cluster.members {
            let pid = member.pid()?;
            process::reset_resident_peak(pid)?;
            probes.push(Mutex::new(Probe {
                name: member.name.clone(),
                endpoint: member.endpoint()?,
                database: member.data.join("member/snap/db"),
                pid: Some(pid),
                last: Sample::read(&member.metrics()?, pid)?,
                totals: Totals::default(),
                peaks: [0; 2],
            }));
        }
        Ok(Monitor { probes })
    }

    /// Takes samples until the sender of `ended` is dropped, and then a last one.
    pub fn observe(&self, start: Instant, tally: &Mutex<Tally>, ended: Receiver<()>) {
        for round in 1..u32::MAX {
            let pause = (SAMPLE_INTERVAL * round).saturating_sub(start.elapsed());
            let is_last = ended.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected);
            let is_printed = round % SAMPLES_PER_LINE == 0;

            if is_printed {
                let progress = tally.lock().expect("no thread has panicked").take_progress();
                eprintln!("  {:4} s: {progress}", start.elapsed().as_secs());
            }
            for mut probe in self.probes() {
                // The next sample makes up for one that fails.
                let state = probe.sample(if is_last { kit::wait::PATIENCE } else { SCRAPE_TIMEOUT });
                if is_printed || is_last && state.is_err() {
                    eprintln!("          {}: {}", probe.name, state.as_deref().unwrap_or("no metrics"));
                }
            }

            if is_last {
                return;
            }
        }
    }

    /// Takes the last sample of a member's process.
    pub fn detach(&self, member: usize) -> io::Result<()> {
        let mut probe = self.probe(member);
        probe.sample(kit::wait::PATIENCE)?;
        probe.pid = None;
        probe.last = Sample::default();
        Ok(())
    }

    pub fn attach(&self, member: usize, pid: u32) {
        self.probe(member).pid = Some(pid);
    }

    /// The snapshots sent and received. Only its receiver shows a snapshot that a stopping leader sends.
    pub fn snapshots(&self) -> [f64; 2] {
        [0, 1].map(|way| self.probes().map(|probe| probe.totals.snapshots[way]).sum())
    }

    pub fn figures(&self, elapsed: Duration) -> Figures {
        let [sent, received] = self.snapshots();
        let mut figures = vec![
            Figure::new("snapshots sent", sent, Better::Neither),
            Figure::new("snapshots received", received, Better::Neither),
        ];
        for probe in self.probes() {
            let Probe { name, totals, peaks: [memory, file], .. } = &*probe;
            let mut add = |label: &str, value| {
                figures.push(Figure::new(format!("{name}, {label}"), value, Better::Lower))
            };
            totals
                .errors
                .iter()
                .for_each(|(code, count)| add(&format!("puts that failed as {code}"), *count));
            add("longest compaction, s", totals.compaction_seconds.iter().copied().fold(f64::NAN, f64::max));
            add("peak database file GB", *file as f64 / 1e9);
            add("peak resident MiB", *memory as f64 / MIB);
            add("cores used", totals.cpu.div_duration_f64(elapsed));
        }
        figures.extend(self.leader_figures());
        figures
    }

    /// The leader's CPU time for each write: in total, and by thread with the busiest first.
    fn leader_figures(&self) -> Figures {
        let mut writes = 0.0;
        let mut cpu = Duration::ZERO;
        let mut threads = BTreeMap::<String, Duration>::new();
        for probe in self.probes() {
            writes += probe.totals.leader_writes;
            cpu += probe.totals.leader_cpu;
            for (name, cpu) in &probe.totals.leader_threads {
                *threads.entry(format!("CPU µs/write, thread {name}")).or_default() += *cpu;
            }
        }

        let mut times = Vec::from_iter(threads);
        times.sort_by_key(|(_, cpu)| std::cmp::Reverse(*cpu));
        times.insert(0, ("CPU µs/write, leader".into(), cpu));

        let per_write = times.into_iter().map(|(name, cpu)| (name, cpu.as_secs_f64() * 1e6 / writes));
        per_write
            .filter(|(_, us)| *us >= THREAD_US_MIN)
            .map(|(name, us)| Figure::new(name, us, Better::Lower))
            .collect()
    }

    fn probe(&self, member: usize) -> MutexGuard<'_, Probe> {
        self.probes[member].lock().expect("no thread has panicked")
    }

    fn probes(&self) -> impl Iterator<Item = MutexGuard<'_, Probe>> {
        (0..self.probes.len()).map(|member| self.probe(member))
    }
}
