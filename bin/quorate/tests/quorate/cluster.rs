//! A cluster of real members, `m1`, `m2` and so on, that listen on Unix sockets in a directory of their own.

use super::{QUORATE, command};
use kit::{Member, Signal, wait};
use std::{
    collections::BTreeMap,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};
use tempfile::TempDir;

pub struct Cluster {
    size: usize,
    members: BTreeMap<usize, Member>,
    /// Declared after the members, so that they have ended when it is removed.
    dir: TempDir,
}

impl Cluster {
    /// Starts `size` members, and waits until all of them serve. In `flags`, `#` stands for the member's number.
    pub fn new(size: usize, flags: &str) -> Cluster {
        let mut cluster = Cluster::stopped(size);
        (1..=size).for_each(|n| cluster.start(n, flags));
        (1..=size).for_each(|n| _ = cluster.until(&format!("endpoint health @{n}"), 0, "is healthy"));
        cluster
    }

    /// Prepares a cluster of `size` members, and starts none.
    pub fn stopped(size: usize) -> Cluster {
        let dir = TempDir::new().expect("a directory");
        symlink(QUORATE, dir.path().join("etcd")).expect("a link");
        Cluster { size, members: BTreeMap::new(), dir }
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Describes member `n`. Its data directory is `mN`, and its sockets are `localhost:1N` and `localhost:2N`.
    pub fn member(&self, n: usize, flags: &str) -> Member {
        let (name, [client, peer]) =
            (format!("m{n}"), [1, 2].map(|side| format!("unix://localhost:{side}{n}")));
        let mut member = Member::new(&self.dir().join("etcd"), &name, &self.dir().join(&name), client, peer);
        // The member's messages name the directory as it is given.
        member.data = PathBuf::from(name);
        member.working_directory = Some(self.dir().to_owned());
        member.initial_cluster = (1..=self.size).map(|n| format!("m{n}=unix://localhost:2{n}")).collect();
        member.flags = flags.replace('#', &n.to_string()).split_whitespace().map(str::to_owned).collect();
        member
    }

    pub fn start(&mut self, n: usize, flags: &str) {
        let mut member = self.member(n, flags);
        member.start().expect("it runs");
        self.members.insert(n, member);
    }

    /// Runs a member that must exit with code 1, and returns the log of that run.
    #[track_caller]
    pub fn fail_to_start(&self, n: usize, flags: &str) -> String {
        let mut member = self.member(n, flags);
        let earlier = member.logged_from(0).len();
        let status = member.start().and_then(|()| member.wait_for_exit()).expect("it runs and exits");
        let log = member.logged_from(earlier);
        assert_eq!(status.code(), Some(1), "{log}");
        log
    }

    pub fn kill(&mut self, members: &[usize]) {
        self.members.retain(|n, _| !members.contains(n));
    }

    /// Sends SIGTERM to a member.
    pub fn terminate(&self, n: usize) {
        self.members[&n].signal(Signal::SIGTERM).expect("it runs");
    }

    pub fn await_exit(&mut self, n: usize) {
        self.members.get_mut(&n).expect("a started member").wait_for_exit().expect("it exits");
    }

    /// Runs `etcdctl`, and returns its exit code and all its output. In `line`, `@N` adds member N to the endpoints.
    fn etcdctl(&self, line: &str) -> (Option<i32>, String) {
        let line = line.replace('@', "--endpoints=unix://localhost:1");
        let finished = command("etcdctl", self.dir(), &line).run();
        (finished.code, finished.stdout + &finished.stderr)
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
        let attempt = || match self.etcdctl(line) {
            (found, text) if found == Some(code) && text.contains(part) => Ok(text),
            (found, text) => Err(format!("{line}: exit code {found:?}\n{text}")),
        };
        wait::until(attempt).expect("the result fits in the end")
    }
}
