//! Runs the multi-call binary under each of its names, and checks the hints that `etcdctl` derives from a real member.

mod auto;
mod cloned;
mod cluster;
mod quota;
mod recover;
mod repair;
mod spare;
mod stoppable;
mod tools;

use std::{
    fs,
    os::unix::{fs::symlink, process::CommandExt},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

#[test]
fn the_invocation_name_selects_the_program() {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("names");
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir(&dir).expect("a directory");
    for (name, argument, first) in [
        ("etcd", "--version", "etcd Version: "),
        ("etcdctl", "version", "etcdctl version: "),
        ("etcdutl", "version", "etcdutl version: "),
        ("renamed", "--version", "etcd Version: "),
    ] {
        let program = dir.join(name);
        symlink(env!("CARGO_BIN_EXE_quorate"), &program).expect("a link");
        let output = Command::new(program).arg(argument).output().expect("it runs");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.starts_with(first), "{name}: {text}");
    }
}

/// A member that listens on Unix sockets in a directory of its own.
struct Member {
    dir: PathBuf,
    process: Child,
}

fn command(name: &str, dir: &Path, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.arg0(name).current_dir(dir).env_clear().args(line.split_whitespace());
    command
}

impl Member {
    /// Starts a member. `more` is appended to `--initial-cluster`: more members (`,b=URL`), then any more flags.
    fn start(name: &str, scheme: &str, more: &str) -> Member {
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("hints-{name}-{}", std::process::id()));
        fs::create_dir_all(&dir).expect("a directory");
        let flags = format!(
            "--listen-client-urls {scheme}://localhost:1 --advertise-client-urls {scheme}://localhost:1 \
             --listen-peer-urls unix://localhost:2 --initial-advertise-peer-urls unix://localhost:2 \
             --initial-cluster default=unix://localhost:2{more}"
        );
        let process = command("etcd", &dir, &flags).stderr(Stdio::null()).spawn().expect("it runs");
        Member { dir, process }
    }

    fn etcdctl(&self, line: &str) -> (Option<i32>, String) {
        let output = command("etcdctl", &self.dir, line)
            .arg("--endpoints=unix://localhost:1")
            .output()
            .expect("it runs");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// Repeats `etcdctl get` until it fails with this hint. The hint must follow the usual warning line and error line.
    fn expect_hint(&self, hint: &str) {
        let expected = format!("Error: context deadline exceeded\nHint: unix://localhost:1: {hint}");
        let read = || self.etcdctl("get key --command-timeout=500ms");
        let (code, text) =
            (0..120).map(|_| read()).find(|(_, text)| text.contains(&expected)).unwrap_or_else(read);
        assert!(text.contains(&expected), "{text}");
        assert_eq!((code, text.lines().count()), (Some(1), 3), "{text}");
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
        _ = fs::remove_dir_all(&self.dir);
    }
}

#[test]
fn a_port_that_speaks_tls_is_named_once() {
    Member::start("tls", "unixs", " --auto-tls").expect_hint("this port speaks TLS");
}

#[test]
fn a_lost_quorum_is_explained() {
    let member = Member::start("lost", "unix", "");
    let (code, text) =
        member.etcdctl("member add absent --peer-urls=unix://localhost:3 --command-timeout=2m");
    assert_eq!(code, Some(0), "{text}");
    member.expect_hint("no leader: 1 of 2 voters answers (");
}

#[test]
fn a_member_that_waits_for_its_first_quorum_is_explained() {
    Member::start("waiting", "unix", ",absent=unix://localhost:3").expect_hint("no answer; ");
}
