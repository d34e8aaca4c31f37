//! Tests of the `etcd` program as a process.

mod advice;
mod auto;
mod blocked_log;
mod call_errors;
mod command_line;
mod descriptors;
mod diagnostics;
mod directories;
mod extremes;
mod former_flags;
mod host;
mod metrics;
mod node;
mod restarts;
mod scrape;

use serde_json::Value;
use std::{
    fs,
    io::{BufRead, BufReader, Lines},
    net::TcpListener,
    path::PathBuf,
    process::{self, Child, ChildStderr, Command, ExitStatus, Output, Stdio},
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

/// A command line to run in its own empty directory, with a clean environment.
struct Invocation {
    dir: PathBuf,
    command: Command,
}

impl Invocation {
    fn new(test: &str, line: &str) -> Invocation {
        let dir = std::env::temp_dir().join(format!("etcd-it-{test}-{}", std::process::id()));
        fs::create_dir_all(&dir).expect("the temporary directory can be written");
        let mut command = Command::new(env!("CARGO_BIN_EXE_etcd"));
        command.current_dir(&dir).env_clear().args(line.split_whitespace());
        Invocation { dir, command }
    }

    fn env(mut self, key: &str, value: &str) -> Invocation {
        self.command.env(key, value);
        self
    }

    fn run(&mut self) -> Finished {
        let Output { status, stdout, stderr } = self.command.output().expect("the program runs");
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
        Finished { code: status.code(), stdout: text(stdout), stderr: text(stderr) }
    }

    fn start(&mut self) -> Member {
        let command = self.command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut process = command.spawn().expect("the program runs");
        let log = BufReader::new(process.stderr.take().expect("piped")).lines();
        Member { process, log }
    }
}

impl Drop for Invocation {
    fn drop(&mut self) {
        _ = fs::remove_dir_all(&self.dir);
    }
}

struct Finished {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

impl Finished {
    /// The level, message and fields of every line of stderr, without timestamp and caller.
    fn lines(&self) -> Vec<(String, String, Value)> {
        self.stderr.lines().map(line).collect()
    }

    fn messages(&self) -> Vec<String> {
        self.lines().into_iter().map(|(level, message, _)| format!("{level} {message}")).collect()
    }
}

fn line(text: &str) -> (String, String, Value) {
    let mut object: serde_json::Map<String, Value> = serde_json::from_str(text).expect("a JSON object");
    let mut take = |key: &str| match object.remove(key) {
        Some(Value::String(text)) => text,
        other => panic!("{key} is {other:?} in {text}"),
    };
    let (level, ts, caller, message) = (take("level"), take("ts"), take("caller"), take("msg"));
    assert_eq!(ts.len(), "2026-01-02T03:04:05.678901Z".len(), "{ts}");
    assert!(caller.contains(".rs:"), "{caller}");
    (level, message, Value::Object(object))
}

/// A running process, killed on drop.
struct Member {
    process: Child,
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

    fn signal(&self, name: &str) {
        let id = self.process.id().to_string();
        // A minimal Debian has `kill` only as a command of the shell.
        let kill = Command::new("sh").args(["-c", &format!("kill {name} {id}")]).status();
        assert!(kill.expect("the shell runs").success());
    }

    /// Waits for the process to exit. Returns its remaining log messages and exit status.
    fn end(mut self) -> (Vec<String>, ExitStatus) {
        let messages = self.log.by_ref().map(|text| line(&text.expect("text")).1).collect();
        (messages, self.process.wait().expect("it was started"))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

/// Returns unused ports. They lie below the ephemeral range, so that an outgoing connection cannot take a port before
/// the member binds it. The search starts at a port derived from the process ID, to keep concurrent test runs apart.
fn free_ports<const N: usize>() -> [u16; N] {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let next = |_| 10_000 + ((process::id() * 100 + TAKEN.fetch_add(1, Relaxed)) % 20_000) as u16;
    let free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
    [(); N].map(|()| (0..20_000).map(next).find(free).expect("a free port"))
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// Returns the flags of a member whose data directory is named `d`. `others` is appended to `--initial-cluster`, for
/// example `,b=http://…`.
fn flags(name: &str, [client, peer]: [u16; 2], others: &str) -> String {
    format!(
        "--name {name} --data-dir d --listen-client-urls {0} --advertise-client-urls {0} --listen-peer-urls {1} \
         --initial-advertise-peer-urls {1} --initial-cluster {name}={1}{others}",
        url(client),
        url(peer)
    )
}
