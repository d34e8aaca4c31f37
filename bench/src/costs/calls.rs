//! The members' CPU time for each call of etcd's own `tools/benchmark`.
//!
//! On a shared machine the tool's own CPU time limits its rate, so the rate is not reported.

use crate::process::{self, Setup};
use crate::report::{Better, Figure, Figures};
use crate::request::VALUE_BYTES;
use crate::{driver, subject::Subject};
use std::{io, path::Path, process::Command, thread, time::Duration};

const PUT: &str = "put --key-size=8 --val-size=256 --sequential-keys --key-space-size=100000000";
/// These read the first key of [`driver::fill`].
const GET: &str = "range k0000000 --consistency=l";
const SERIALIZABLE_GET: &str = "range k0000000 --consistency=s";

/// Each load's label, its arguments and its clients. Ten clients share a connection.
const LOADS: [(&str, &str, u64); 5] = [
    ("get, 1 client", GET, 1),
    ("get, 1,000 clients", GET, 1000),
    ("serializable get, 1,000 clients", SERIALIZABLE_GET, 1000),
    ("put, 1 client", PUT, 1),
    ("put, 1,000 clients", PUT, 1000),
];
/// The number of calls is divided by this for a lone client, which is that much slower.
const LONE_DIVISOR: u64 = 20;
/// The members commit puts to their databases after the response. The CPU time in this pause counts too.
const COMMIT_PAUSE: Duration = Duration::from_millis(1500);

pub fn run(setup: &Setup, tool: &Path, calls: u64) -> io::Result<Figures> {
    let subject = Subject::new(setup, crate::run::ready)?;
    driver::fill(&subject, 0..1, VALUE_BYTES)?;
    let cpu = || -> io::Result<Duration> {
        subject.cluster.members.iter().map(|member| process::cpu_time(member.pid()?)).sum()
    };

    let mut figures = Vec::new();
    for (name, arguments, clients) in LOADS {
        let calls = if clients == 1 { calls / LONE_DIVISOR } else { calls };
        let leader = subject.target().address;
        let connections = clients.div_ceil(10);
        let sizes = format!("--conns={connections} --clients={clients} --total={calls}");

        let before = cpu()?;
        run_tool(tool, &format!("{arguments} --endpoints={leader} {sizes}"))?;
        if arguments == PUT {
            thread::sleep(COMMIT_PAUSE);
        }

        let value = (cpu()? - before).as_secs_f64() * 1e6 / calls as f64;
        figures.push(Figure { name, value, better: Better::Lower });
    }
    Ok(figures)
}

fn run_tool(tool: &Path, arguments: &str) -> io::Result<()> {
    let output = Command::new(tool).args(arguments.split(' ')).output()?;
    let [report, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));

    // The tool exits with 0 even if calls fail.
    if output.status.success() && report.contains("Requests/sec") && !report.contains("Error distribution") {
        return Ok(());
    }
    Err(io::Error::other(format!("{} {arguments} failed:\n{report}{errors}", tool.display())))
}
