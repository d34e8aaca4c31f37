//! A cluster of real members, `m1`, `m2` and so on, that listen on Unix sockets in a directory of their own.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use super::command;

/// A command is repeated this often before a test gives up: for a minute or more.
const ATTEMPTS_MAX: usize = 300;

pub struct Cluster {
    pub dir: PathBuf,
    size: usize,
    processes: BTreeMap<usize, Child>,
}

impl Cluster {
    /// Starts `size` members, and waits until all of them serve. In `flags`, `#` stands for the member's number.
    pub fn new(name: &str, size: usize, flags: &str) -> Cluster {
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id()));
        fs::create_dir_all(&dir).expect("a directory");
        let mut cluster = Cluster { dir, size, processes: BTreeMap::new() };
        (1..=size).for_each(|n| cluster.start(n, flags));
        (1..=size).for_each(|n| _ = cluster.until(&format!("endpoint health @{n}"), 0, "is healthy"));
        cluster
    }

    pub fn start(&mut self, n: usize, flags: &str) {
        let members: Vec<_> = (1..=self.size).map(|n| format!("m{n}=unix://localhost:2{n}")).collect();
        let line = format!(
            "--name m# --data-dir m# --listen-client-urls unix://localhost:1# --advertise-client-urls unix://localhost:1# \
             --listen-peer-urls unix://localhost:2# --initial-advertise-peer-urls unix://localhost:2# \
             --initial-cluster {} {flags}",
            members.join(",")
        );
        let process =
            command("etcd", &self.dir, &line.replace('#', &n.to_string())).stderr(Stdio::null()).spawn();
        self.processes.insert(n, process.expect("it runs"));
    }

    pub fn kill(&mut self, members: &[usize]) {
        for mut process in members.iter().filter_map(|n| self.processes.remove(n)) {
            _ = process.kill();
            _ = process.wait();
        }
    }

    /// Sends SIGTERM to a member.
    pub fn terminate(&self, n: usize) {
        let status = Command::new("sh").args(["-c", &format!("kill {}", self.processes[&n].id())]).status();
        assert!(status.expect("it runs").success());
    }

    pub fn await_exit(&mut self, n: usize) {
        let process = self.processes.get_mut(&n).expect("a started member");
        let has_exited = (0..ATTEMPTS_MAX).any(|_| {
            thread::sleep(Duration::from_millis(200));
            process.try_wait().expect("a child").is_some()
        });
        assert!(has_exited, "m{n} still runs");
    }

    /// Runs `etcdctl`, and returns its exit code and all its output. In `line`, `@N` adds member N to the endpoints.
    fn etcdctl(&self, line: &str) -> (Option<i32>, String) {
        let line = line.replace('@', "--endpoints=unix://localhost:1");
        let output = command("etcdctl", &self.dir, &line).output().expect("it runs");
        (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }

    /// Runs `etcdctl` once. It must exit with `code`, and print `part`.
    #[track_caller]
    pub fn expect(&self, line: &str, code: i32, part: &str) -> String {
        let (found, text) = self.etcdctl(&format!("{line} --command-timeout=1m --dial-timeout=1m"));
        assert!(found == Some(code) && text.contains(part), "{line}: exit code {found:?}\n{text}");
        text
    }

    /// Like [`Cluster::expect`], but repeats the command until the result fits.
    #[track_caller]
    pub fn until(&self, line: &str, code: i32, part: &str) -> String {
        for _ in 0..ATTEMPTS_MAX {
            match self.etcdctl(line) {
                (found, text) if found == Some(code) && text.contains(part) => return text,
                _ => thread::sleep(Duration::from_millis(200)),
            }
        }
        self.expect(line, code, part)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill(&self.processes.keys().copied().collect::<Vec<_>>());
        _ = fs::remove_dir_all(&self.dir);
    }
}
