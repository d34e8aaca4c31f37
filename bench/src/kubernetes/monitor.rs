//! Samples the CPU time, memory and disk use of all members during a run, and prints its progress.

use super::tally::Tally;
use crate::process::{self, Setup};
use crate::report::{Better, Figure, Figures, MIB};
use crate::subject::Subject;
use std::{fs, io, time::Duration};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// A run ends early when fewer bytes are free, so that it does not fill the disk.
const FREE_BYTES_MIN: u64 = 256 << 20;

/// Totals over all members.
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    cpu: Duration,
    generator_cpu: Duration,
    written_per_member: f64,
    /// Bytes of resident memory, of its anonymous part, and of the database files.
    sizes: [u64; 3],
}

#[derive(Debug)]
pub struct Monitor<'a> {
    setup: &'a Setup,
    subject: &'a Subject,
    first: Sample,
    last: Sample,
    /// The time of `last`, from the start of the run.
    elapsed: Duration,
    peak_sizes: [u64; 3],
    printed_minutes: u64,
    /// The sample at the last printed minute.
    printed: Sample,
}

impl<'a> Monitor<'a> {
    pub fn start(setup: &'a Setup, subject: &'a Subject) -> io::Result<Monitor<'a>> {
        let first = read(subject)?;
        Ok(Monitor {
            setup,
            subject,
            first,
            last: first,
            elapsed: Duration::ZERO,
            peak_sizes: first.sizes,
            printed_minutes: 0,
            printed: first,
        })
    }

    /// Takes a sample if one is due, and prints a line each minute.
    pub fn tick(&mut self, elapsed: Duration, tally: &mut Tally) -> io::Result<()> {
        let minutes = elapsed.as_secs() / 60;
        if elapsed >= self.elapsed + SAMPLE_INTERVAL || minutes > self.printed_minutes {
            self.sample(elapsed)?;
        }
        if minutes > self.printed_minutes {
            self.printed_minutes = minutes;
            let before = std::mem::replace(&mut self.printed, self.last);
            let cores = (self.last.cpu - before.cpu).as_secs_f64() / 60.0;
            let generator = (self.last.generator_cpu - before.generator_cpu).as_secs_f64() / 60.0;
            let written = (self.last.written_per_member - before.written_per_member) / MIB;
            let [writes, gets] = tally.take_recent_p99_ms();
            let [resident, _, file] = self.last.sizes.map(|bytes| self.mib_per_member(bytes));
            eprintln!(
                "  minute {minutes}: 99 % of writes in {writes:.1} ms, of gets in {gets:.1} ms; \
                 {cores:.2} cores, generator {generator:.2}; MiB/member: {resident:.0} resident, \
                 {file:.0} file, {written:.0} written; so far {tally}"
            );
        }
        Ok(())
    }

    pub fn sample(&mut self, elapsed: Duration) -> io::Result<()> {
        self.last = read(self.subject)?;
        self.elapsed = elapsed;
        self.peak_sizes = std::array::from_fn(|n| self.peak_sizes[n].max(self.last.sizes[n]));
        if process::free_bytes(self.setup)? < FREE_BYTES_MIN {
            return Err(io::Error::other("the disk is almost full"));
        }
        Ok(())
    }

    fn mib_per_member(&self, bytes: u64) -> f64 {
        bytes as f64 / MIB / f64::from(self.setup.members)
    }

    /// The cores that all members used, and those that the generator used.
    pub fn cores(&self) -> [f64; 2] {
        [self.last.cpu - self.first.cpu, self.last.generator_cpu - self.first.generator_cpu]
            .map(|cpu| cpu.div_duration_f64(self.elapsed))
    }

    /// `calls` is the number of answered calls. It is lower for a server that falls behind.
    pub fn figures(&self, calls: u64) -> Figures {
        let cpu = self.last.cpu - self.first.cpu;
        let [members, generator] = self.cores();
        let size = |name, bytes| Figure::new(name, self.mib_per_member(bytes), Better::Lower);
        vec![
            Figure::new("seconds measured", self.elapsed.as_secs_f64(), Better::Neither),
            Figure::new("CPU s, all members", cpu.as_secs_f64(), Better::Lower),
            Figure::new(
                "CPU µs/answered call, all members",
                cpu.as_secs_f64() * 1e6 / calls as f64,
                Better::Lower,
            ),
            Figure::new("cores used, all members", members, Better::Lower),
            Figure::new("cores used, generator", generator, Better::Neither),
            size("peak resident MiB/member", self.peak_sizes[0]),
            size("peak anonymous MiB/member", self.peak_sizes[1]),
            Figure::new(
                "written MiB/member",
                (self.last.written_per_member - self.first.written_per_member) / MIB,
                Better::Lower,
            ),
            size("peak database file MiB/member", self.peak_sizes[2]),
            size("final database file MiB/member", self.last.sizes[2]),
        ]
    }
}

fn read(subject: &Subject) -> io::Result<Sample> {
    let mut sample = Sample {
        generator_cpu: process::usage(std::process::id())?.cpu,
        written_per_member: subject.written_per_member(),
        ..Sample::default()
    };
    for member in &subject.cluster.members {
        let usage = process::usage(member.pid()?)?;
        sample.cpu += usage.cpu;
        sample.sizes[0] += usage.resident;
        sample.sizes[1] += usage.resident_anonymous;
        sample.sizes[2] += fs::metadata(member.data.join("member/snap/db"))?.len();
    }
    Ok(sample)
}
