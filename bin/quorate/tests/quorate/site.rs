//! The directory in which a test runs commands, beside members `m1`, `m2` and so on that listen on Unix sockets there.

use super::{QUORATE, command};
use kit::{Cluster, Member, Timing, http::Endpoint, wait};
use std::{
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};
use tempfile::TempDir;

pub struct Site {
    /// Member `n` is at index `n - 1`.
    cluster: Cluster,
    /// The number of members in `--initial-cluster`.
    size: usize,
    timing: Timing,
    /// Declared after the cluster, so that the members have ended when it is removed.
    dir: TempDir,
}

impl Site {
    /// Starts `size` members, and waits until all of them serve. In `flags`, `#` stands for the member's number.
    pub fn new(size: usize, flags: &str) -> Site {
        Site::stopped(size).founded(flags)
    }

    /// Like [`Site::new`], for a test that waits for an election timeout. An election may then interrupt any command.
    pub fn electing(size: usize, flags: &str) -> Site {
        Site { timing: Timing::Etcd, ..Site::stopped(size) }.founded(flags)
    }

    /// Prepares a site of `size` members, and starts none.
    pub fn stopped(size: usize) -> Site {
        let dir = TempDir::new().expect("a directory");
        symlink(QUORATE, dir.path().join("etcd")).expect("a link");
        Site { cluster: Cluster::default(), size, timing: Timing::default(), dir }
    }

    fn founded(mut self, flags: &str) -> Site {
        self.cluster.members = (1..=self.size).map(|n| self.describe(n, flags)).collect();
        self.cluster.found().expect("the members serve");
        self
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Describes member `n`. Its data directory is `mN`, and its sockets are `localhost:1N` and `localhost:2N`.
    pub fn describe(&self, n: usize, flags: &str) -> Member {
        let name = format!("m{n}");
        let [client, peer] = [1, 2].map(|side| format!("unix://localhost:{side}{n}"));
        let mut member = Member::new(&self.dir().join("etcd"), &name, &self.dir().join(&name), client, peer);
        // The member's messages name the directory as it is given.
        member.data = PathBuf::from(name);
        member.working_directory = Some(self.dir().to_owned());
        member.timing = self.timing;
        member.layout = kit::Layout::mixed(n - 1);
        member.initial_cluster = (1..=self.size).map(|n| format!("m{n}=unix://localhost:2{n}")).collect();
        member.flags = flags.replace('#', &n.to_string()).split_whitespace().map(str::to_owned).collect();
        member
    }

    /// Returns member `n`, which need not have been started.
    pub fn member(&mut self, n: usize) -> &mut Member {
        while self.cluster.members.len() < n {
            self.cluster.members.push(self.describe(self.cluster.members.len() + 1, ""));
        }
        &mut self.cluster.members[n - 1]
    }

    /// Starts member `n` with only these flags. Does not wait until it serves.
    pub fn start(&mut self, n: usize, flags: &str) {
        self.member(n).flags = self.describe(n, flags).flags;
        self.member(n).start().expect("it runs");
    }

    /// Runs a member that must exit with code 1, and returns the log of that run.
    #[track_caller]
    pub fn fail_to_start(&self, n: usize, flags: &str) -> String {
        let mut member = self.describe(n, flags);
        let earlier = member.logged_from(0).len();
        let status = member.start().and_then(|()| member.wait_for_exit()).expect("it runs and exits");
        let log = member.logged_from(earlier);
        assert_eq!(status.code(), Some(1), "{log}");
        log
    }

    pub fn kill(&mut self, members: &[usize]) {
        members.iter().for_each(|n| self.member(*n).kill());
    }

    /// The socket `localhost:PORT`, for HTTP requests.
    pub fn endpoint(&self, port: u16) -> Endpoint {
        Endpoint::unix(self.dir(), &format!("localhost:{port}"))
    }

    /// Runs `etcdctl`, or `quorate` for one of its tools, and returns the exit code and all output. In `line`, `@N` adds member N to the endpoints.
    fn etcdctl(&self, line: &str) -> (Option<i32>, String) {
        let line = line.replace('@', "--endpoints=unix://localhost:1");
        let is_tool = [
            "member replace",
            "member stoppable",
            "cluster ",
            "restore ",
            "limit ",
            "undo ",
            "move ",
            "ls ",
            "doctor",
        ]
        .iter()
        .any(|tool| line.starts_with(tool));
        let finished = command(if is_tool { "quorate" } else { "etcdctl" }, self.dir(), &line).run();
        (finished.code, finished.stdout + &finished.stderr)
    }

    /// Runs `etcdctl` once. It must exit with `code`, and print `part`.
    #[track_caller]
    pub fn expect(&self, line: &str, code: i32, part: &str) -> String {
        let (found, text) = self.etcdctl(&format!("{line} --command-timeout=1m --dial-timeout=1m"));
        assert_eq!(found, Some(code), "{line}: exit code {found:?}\n{text}");
        assert!(text.contains(part), "{line}: exit code {found:?}\n{text}");
        text
    }

    /// Runs commands that set up users or keys at member 1. It repeats a command that an election interrupts.
    #[track_caller]
    pub fn prepare(&self, lines: &[&str]) {
        for line in lines {
            let mut is_repeated = false;
            let attempt = || {
                let (code, text) = self.etcdctl(&format!("{line} @1 --command-timeout=1m --dial-timeout=1m"));
                // The interrupted attempt may have added the user, or enabled authentication.
                let is_done = ["already exists", "user name is empty"].iter().any(|part| text.contains(part));
                let was_repeated = std::mem::replace(&mut is_repeated, true);
                (code == Some(0) || was_repeated && is_done).then_some(()).ok_or(format!("{line}: {text}"))
            };
            wait::until(attempt).expect("it succeeds in the end");
        }
    }

    /// Waits until member `n` serves, and returns its revision.
    pub fn revision(&self, n: usize) -> i64 {
        let fields = self.until(&format!("get key -w fields @{n}"), 0, "Revision");
        let number = fields.lines().find_map(|line| line.strip_prefix("\"Revision\" : "));
        number.and_then(|number| number.parse().ok()).expect("a revision")
    }

    /// Like [`Site::expect`], but repeats the command until the result fits.
    #[track_caller]
    pub fn until(&self, line: &str, code: i32, part: &str) -> String {
        let attempt = || match self.etcdctl(line) {
            (found, text) if found == Some(code) && text.contains(part) => Ok(text),
            (found, text) => Err(format!("{line}: exit code {found:?}\n{text}")),
        };
        wait::until(attempt).expect("the result fits in the end")
    }
}
