//! Runs the command `kit` with this build's `etcd` and `etcdctl`, which lie beside it.

use kit::{Finished, Invocation, Process, Signal, ports};
use std::{
    fs,
    io::{BufRead, BufReader},
    net::TcpStream,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Stdio,
};

/// Prepares `kit LINE` in a new directory.
fn kit(line: &str) -> Invocation {
    let kit = Path::new(env!("CARGO_BIN_EXE_kit"));
    for program in ["etcd", "etcdctl"].map(|name| kit.with_file_name(name)) {
        assert!(program.exists(), "{} is missing: run `cargo build --workspace`", program.display());
    }
    Invocation::new(kit, line).env("PATH", "/usr/bin:/bin")
}

/// Appends a shell script as the command. It ends at its first failure, and its `etcdctl` allows for a busy machine.
fn with_script(mut invocation: Invocation, script: &str) -> Invocation {
    let script = format!("export ETCDCTL_DIAL_TIMEOUT=60s ETCDCTL_COMMAND_TIMEOUT=60s\n{script}");
    invocation.command.args(["--", "/bin/sh", "-ec", &script]);
    invocation
}

#[track_caller]
fn assert_ends(finished: &Finished, code: i32, stdout: &str) {
    assert_eq!((finished.code, finished.stdout.as_str()), (Some(code), stdout), "{}", finished.stderr);
}

fn is_open(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).is_ok()
}

/// Starts the invocation, and returns once it has printed `ready`.
fn start(invocation: &mut Invocation) -> Process {
    let mut process = invocation.spawn(Stdio::piped(), Stdio::null()).unwrap();
    let line = BufReader::new(process.take_stdout().unwrap()).lines().next();
    assert_eq!(line.unwrap().unwrap(), "ready");
    process
}

#[test]
fn a_command_reaches_the_cluster_and_its_exit_code_is_passed_on() {
    let port = ports::free_range(6);
    let up = kit(&format!("up --members 3 --tls --port {port} --dir kept")).env("ETCDCTL_USER", "foreign");
    let script = r#"echo "$ETCDCTL_ENDPOINTS$ETCDCTL_USER"
        etcdctl member list | grep -c 'started, m[012], https'
        ls "$KIT_DIR" | grep log
        exit 7"#;
    let mut up = with_script(up, script);
    let endpoints = [0, 2, 4].map(|offset| format!("https://127.0.0.1:{}", port + offset)).join(",");
    assert_ends(&up.run(), 7, &format!("{endpoints}\n3\nm0.log\nm1.log\nm2.log\n"));
    assert!(up.dir.join("kept/m2/member").exists());
    assert!(!(port..port + 6).any(is_open));
}

#[test]
fn members_restart_on_their_data_and_the_options_of_a_start_do_not_last() {
    let script = "until etcdctl put a b; do :; done
        kit stop 0 1
        kit kill 2
        kit start 0 1 2 --program ./other --flag --quota-backend-bytes=5000000
        etcdctl endpoint status -w fields | grep -c 'Quota. : 5000000'
        kit kill 0 1 2
        kit start 0 1 2
        etcdctl endpoint status -w fields | grep -c 'Quota. : 4000000'
        etcdctl get a --print-value-only
        wc -l <starts";
    let mut up = with_script(kit("up --members 3 --flag --quota-backend-bytes=4000000"), script);
    let etcd = Path::new(env!("CARGO_BIN_EXE_kit")).with_file_name("etcd");
    let other = up.dir.join("other");
    fs::write(&other, format!("#!/bin/sh\necho >>starts\nexec '{}' \"$@\"\n", etcd.display())).unwrap();
    fs::set_permissions(&other, fs::Permissions::from_mode(0o755)).unwrap();
    assert_ends(&up.run(), 0, "OK\n3\n3\nb\n3\n");
}

#[test]
fn a_paused_member_answers_only_after_it_is_resumed() {
    let script = "kit pause 0
        ETCDCTL_DIAL_TIMEOUT=200ms ETCDCTL_COMMAND_TIMEOUT=200ms etcdctl get a || echo silent
        kit resume 0
        etcdctl put a b";
    assert_ends(&with_script(kit("up"), script).run(), 0, "silent\nOK\n");
}

#[test]
fn a_failure_of_the_kit_has_its_own_exit_code_and_a_reason() {
    for (line, reason) in [
        ("down", "unknown or missing command"),
        ("up", "needs a command"),
        ("up --members 0 -- true", "--members 0"),
        ("up --flag --no-such-flag -- true", "ended with exit status: 2"),
        ("up -- kit stop 1", "from 0 to 0"),
        ("up -- kit stop 0 --flag --x", "--flag"),
        ("up -- kit start 0", "runs already"),
        ("stop 0", "only inside"),
        ("exact --env A", "NAME=VALUE"),
    ] {
        let finished = kit(line).run();
        assert_ends(&finished, 125, "");
        assert!(finished.stderr.contains(reason), "{line}: {}", finished.stderr);
    }
}

#[test]
fn the_members_end_with_the_kit() {
    for (signal, code) in [(Signal::SIGTERM, Some(143)), (Signal::SIGKILL, None)] {
        let port = ports::free_range(2);
        let mut up = with_script(kit(&format!("up --port {port}")), "echo ready; exec sleep 1000");
        // A kit that is killed leaves its temporary directory behind.
        up.command.env("TMPDIR", &up.dir);
        let mut process = start(&mut up);
        process.signal(signal).unwrap();
        assert_eq!(process.wait().unwrap().code(), code);
        kit::wait::until(|| (!is_open(port)).then_some(()).ok_or("the member still listens")).unwrap();
    }
}

#[test]
fn an_exact_command_line_gets_only_the_given_variables() {
    let finished = kit("exact --program /usr/bin/env --env A=b=c -- -u NOTIFY_SOCKET").run();
    assert_ends(&finished, 0, "");
    assert_eq!(finished.stderr, "A=b=c\n");
    assert_ends(&kit("exact -- --no-such-flag").run(), 2, "");
}

#[test]
fn an_exact_program_ends_with_the_caller() {
    let mut caller = Invocation::new("/bin/sh", "-c");
    let script = r#""$0" exact --program /bin/sh -- -c 'echo $$; exec /bin/sleep 1000' 2>&1 & wait"#;
    caller.command.args([script, env!("CARGO_BIN_EXE_kit")]);
    let mut process = caller.spawn(Stdio::piped(), Stdio::null()).unwrap();
    let id = BufReader::new(process.take_stdout().unwrap()).lines().next().unwrap().unwrap();
    let entry = Path::new("/proc").join(id);
    assert!(entry.exists());
    process.kill();
    kit::wait::until(|| (!entry.exists()).then_some(()).ok_or("the program still runs")).unwrap();
}

#[test]
fn an_exact_member_reports_readiness_and_is_stopped_or_killed() {
    for (signal, is_killed) in [(Signal::SIGTERM, false), (Signal::SIGINT, true)] {
        let ports = ports::free::<2>();
        let [client, peer] = ports.map(|port| format!("http://127.0.0.1:{port}"));
        let mut exact = kit(&format!(
            "exact -- --listen-client-urls {client} --advertise-client-urls {client} --listen-peer-urls {peer}"
        ));
        let mut process = start(&mut exact);
        assert!(is_open(ports[0]));
        process.signal(signal).unwrap();
        assert_eq!(process.wait().unwrap().code() == Some(137), is_killed);
        assert!(!is_open(ports[0]));
    }
}
