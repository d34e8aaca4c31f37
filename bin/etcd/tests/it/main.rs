//! Tests of the `etcd` program as a process.

mod advice;
mod auto;
mod blocked_log;
mod call_errors;
mod clusters;
mod command_line;
mod descriptors;
mod diagnostics;
mod directories;
mod extremes;
mod former_flags;
mod host;
mod lost_files;
mod metrics;
mod node;
mod restarts;
mod scrape;
mod shape;

use kit::{
    Finished, Invocation, Process, Signal,
    http::{Endpoint, Response},
    ports::free as free_ports,
};
use serde_json::Value;
use std::{
    io::{BufRead, BufReader, Lines},
    process::{ChildStderr, ExitStatus, Stdio},
};

const ETCD: &str = env!("CARGO_BIN_EXE_etcd");

/// Prepares a command line to run in its own empty directory, with a clean environment.
fn etcd(line: &str) -> Invocation {
    Invocation::new(ETCD, line)
}

trait Start {
    /// Starts the program with a pipe as its stderr, from which the test reads the log.
    fn start(&mut self) -> Member;
}

impl Start for Invocation {
    fn start(&mut self) -> Member {
        let mut process = self.spawn(Stdio::null(), Stdio::piped()).expect("the program runs");
        let log = BufReader::new(process.take_stderr().expect("piped")).lines();
        Member { process, log }
    }
}

trait Logged {
    /// The level, message and fields of every line of stderr, without timestamp and caller.
    fn lines(&self) -> Vec<(String, String, Value)>;

    fn messages(&self) -> Vec<String> {
        self.lines().into_iter().map(|(level, message, _)| format!("{level} {message}")).collect()
    }
}

impl Logged for Finished {
    fn lines(&self) -> Vec<(String, String, Value)> {
        self.stderr.lines().map(line).collect()
    }
}

fn line(text: &str) -> (String, String, Value) {
    let mut object: serde_json::Map<String, Value> = serde_json::from_str(text).expect("a JSON object");
    let mut take = |key: &str| match object.remove(key) {
        Some(Value::String(text)) => text,
        other => panic!("{key} is {other:?} in {text}"),
    };
    let level = take("level");
    let ts = take("ts");
    let caller = take("caller");
    let message = take("msg");
    assert_eq!(ts.len(), "2026-01-02T03:04:05.678901Z".len(), "{ts}");
    assert!(caller.contains(".rs:"), "{caller}");
    (level, message, Value::Object(object))
}

/// A running process, killed on drop.
struct Member {
    process: Process,
    log: Lines<BufReader<ChildStderr>>,
}

impl Member {
    /// Reads the log up to `message` and returns that line's fields.
    fn until(&mut self, message: &str) -> Value {
        let mut last = String::new();
        loop {
            let Some(text) = self.log.next() else {
                panic!("{message:?} is not in the log, which ends with {last}")
            };
            last = text.expect("text");
            let (_, found, fields) = line(&last);
            if found == message {
                return fields;
            }
        }
    }

    fn signal(&self, signal: Signal) {
        self.process.signal(signal).expect("it runs");
    }

    /// Waits for the process to exit. Returns its remaining log messages and exit status.
    fn end(mut self) -> (Vec<String>, ExitStatus) {
        let messages = self.log.by_ref().map(|text| line(&text.expect("text")).1).collect();
        (messages, self.process.wait().expect("it exits"))
    }
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

#[track_caller]
fn get(port: u16, path: &str) -> Response {
    Endpoint::loopback(port).request(format!("GET {path}")).expect("it answers")
}

/// Returns the flags of a member whose data directory is named `d`. `others` is appended to `--initial-cluster`, for
/// example `,b=http://…`.
fn flags(name: &str, [client, peer]: [u16; 2], others: &str) -> String {
    format!(
        "--name {name} --data-dir d --quorate-front-threads 2 \
         --listen-client-urls {0} --advertise-client-urls {0} --listen-peer-urls {1} \
         --initial-advertise-peer-urls {1} --initial-cluster {name}={1}{others}",
        url(client),
        url(peer)
    )
}
