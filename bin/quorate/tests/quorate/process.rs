//! The start that all programs share: the limit on descriptors, and the stopping signals of a container's first process.

use crate::{QUORATE, site::Site};
use kit::{Invocation, Process, wait};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, prlimit};
use std::{
    fs,
    io::Read as _,
    net::{TcpListener, TcpStream},
    os::unix::{fs::symlink, process::ExitStatusExt as _},
    process::Stdio,
};

/// Runs its arguments with a soft limit of 321 descriptors.
const LOW_LIMIT: [&str; 4] = ["/bin/sh", "-c", r#"ulimit -S -n 321 && exec "$@""#, "sh"];
/// Runs its arguments as PID 1, and ends with their exit code.
const CONTAINER: [&str; 6] =
    ["/usr/bin/unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child"];

fn with_programs(site: Site) -> Site {
    for name in ["etcdctl", "quorate"] {
        symlink(QUORATE, site.dir().join(name)).unwrap();
    }
    site
}

fn spawn(site: &Site, wrapper: &[&str], line: &str) -> Process {
    let words: Vec<&str> = wrapper.iter().copied().chain(line.split_whitespace()).collect();
    let mut invocation = Invocation::in_directory(words[0], site.dir(), "");
    invocation.command.args(&words[1..]);
    invocation.spawn(Stdio::null(), Stdio::null()).unwrap()
}

/// Returns a command line of each kind of program that runs until it is stopped, and does not handle signals itself.
fn endless_commands() -> [String; 4] {
    let port = kit::ports::free_range(2);
    [
        format!("./etcd gateway start --endpoints=127.0.0.1:1 --listen-addr=127.0.0.1:{port}"),
        format!("./etcd grpc-proxy start --endpoints=127.0.0.1:1 --listen-addr=127.0.0.1:{}", port + 1),
        "./etcdctl watch key --endpoints=127.0.0.1:1".to_owned(),
        "./quorate ls --endpoints=127.0.0.1:1 --command-timeout=1h".to_owned(),
    ]
}

/// Waits until the line of `/proc/PID/FILE` that begins with `label` has words that fit.
fn await_proc(pid: u32, file: &str, label: &str, fits: impl Fn(&[&str]) -> bool) {
    let attempt = || {
        let text = fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix(label)).unwrap();
        fits(&line.split_whitespace().collect::<Vec<_>>()).then_some(()).ok_or(format!("{label}{line}"))
    };
    wait::until(attempt).unwrap();
}

fn await_handler(pid: u32, signal: Signal) {
    let bit = 1 << (signal.as_raw() - 1);
    await_proc(pid, "status", "SigCgt:", |mask| u64::from_str_radix(mask[0], 16).unwrap() & bit != 0);
}

fn send(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), signal).unwrap();
}

#[expect(clippy::disallowed_macros, reason = "the harness captures only the macros")]
fn has_containers() -> bool {
    let probe = std::process::Command::new(CONTAINER[0]).args(&CONTAINER[1..]).arg("true").status();
    let has_containers = probe.is_ok_and(|status| status.success());
    if !has_containers {
        eprintln!("not tested: this host allows no PID namespace");
    }
    has_containers
}

/// Returns our ID for the PID 1 of a [`CONTAINER`].
fn first_process(outer: u32) -> u32 {
    let children = format!("/proc/{outer}/task/{outer}/children");
    wait::until(|| fs::read_to_string(&children).unwrap().trim().parse()).unwrap()
}

#[test]
fn every_program_raises_its_descriptor_limit_and_dies_of_sigterm() {
    let site = with_programs(Site::stopped(1));
    for line in endless_commands() {
        let mut process = spawn(&site, &LOW_LIMIT, &line);
        // The handler shows that the shell has lowered the limit and executed the program.
        await_handler(process.id(), Signal::USR1);
        await_proc(process.id(), "limits", "Max open files", |limits| limits[0] == limits[1]);

        send(process.id(), Signal::TERM);
        assert_eq!(process.wait().unwrap().signal(), Some(Signal::TERM.as_raw()), "{line}");
    }
}

#[test]
fn the_command_of_a_user_has_the_original_limit() {
    let site = with_programs(Site::new(1, ""));
    site.expect("put key value @1", 0, "OK");

    let port = kit::ports::free_range(2);
    let host = format!(
        "./etcd --initial-cluster-state=auto --quorate-cluster-size=3 --data-dir=d --listen-client-urls=http://127.0.0.1:{port} \
         --listen-peer-urls=http://127.0.0.1:{} --quorate-peers-command=/bin/sh<script",
        port + 1
    );
    for (name, line) in [
        ("lock", "./etcdctl --endpoints=unix://localhost:11 lock name -- /bin/sh script"),
        ("watch", "./etcdctl --endpoints=unix://localhost:11 watch key --rev=1 -- /bin/sh script"),
        ("peers", &host),
    ] {
        fs::write(site.dir().join("script"), format!("ulimit -S -n >{name}")).unwrap();
        let _process = spawn(&site, &LOW_LIMIT, line);
        let written = || fs::read_to_string(site.dir().join(name)).ok().filter(|text| !text.is_empty());
        assert_eq!(wait::until(|| written().ok_or("no output")).unwrap(), "321\n", "{name}");
    }
}

#[test]
fn a_command_under_a_lock_has_the_signal_mask_and_the_huge_pages_of_the_caller() {
    let site = with_programs(Site::new(1, ""));
    let caller = ["/usr/bin/env", "--block-signal=USR1,HUP"];
    let show = "/bin/grep -E ^(SigBlk|THP_enabled) /proc/self/status";
    let outputs =
        [show, &format!("./etcdctl --endpoints=unix://localhost:11 lock name -- {show}")].map(|line| {
            let mut command = std::process::Command::new(caller[0]);
            let output =
                command.arg(caller[1]).args(line.split(' ')).current_dir(site.dir()).output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        });
    assert!(outputs[0].contains("0000000000000201"), "{outputs:?}");
    assert_eq!(outputs[0], outputs[1]);
}

#[test]
fn pid_1_exits_with_the_code_of_go() {
    if !has_containers() {
        return;
    }

    let site = with_programs(Site::stopped(1));
    for signal in [Signal::TERM, Signal::INT] {
        for line in endless_commands() {
            let mut container = spawn(&site, &CONTAINER, &line);
            let first = first_process(container.id());
            await_handler(first, signal);
            send(first, signal);
            assert_eq!(container.wait().unwrap().code(), Some(2), "{line}");
        }
    }
}

#[test]
fn pid_1_still_releases_its_lock_and_shuts_its_member_down() {
    if !has_containers() {
        return;
    }

    let mut site = with_programs(Site::stopped(1));
    site.member(1).wrapper = CONTAINER.map(Into::into).to_vec();
    site.start(1, "");
    site.until("put key value @1", 0, "OK");

    let mut lock = spawn(&site, &CONTAINER, "./etcdctl --endpoints=unix://localhost:11 lock name --ttl=3600");
    site.until("get name --prefix --keys-only @1", 0, "name/");
    send(first_process(lock.id()), Signal::TERM);
    // The signal may arrive before the command knows that it holds the lock, and then it fails with 1.
    assert!(matches!(lock.wait().unwrap().code(), Some(0 | 1)));
    assert_eq!(site.expect("get name --prefix @1", 0, ""), "");

    let member = site.member(1);
    member.wait_for_log("serving client traffic").unwrap();
    send(first_process(member.pid().unwrap()), Signal::TERM);
    assert_eq!(member.wait_for_exit().unwrap().code(), Some(0));
    assert!(member.has_logged("closed etcd server"));
}

#[test]
fn a_gateway_without_descriptors_keeps_its_member() {
    let site = Site::stopped(1);
    let member = TcpListener::bind("127.0.0.1:0").unwrap();
    member.set_nonblocking(true).unwrap();

    for host in ["127.0.0.1", "localhost"] {
        let address = format!("127.0.0.1:{}", kit::ports::free_range(1));
        let endpoint = format!("{host}:{}", member.local_addr().unwrap().port());
        let line =
            format!("./etcd gateway start --endpoints={endpoint} --listen-addr={address} --retry-delay=1h");
        let gateway = spawn(&site, &LOW_LIMIT, &line);
        let connect = || wait::until(|| TcpStream::connect(&address)).unwrap();
        let forward = || (connect(), wait::until(|| member.accept()).unwrap());
        let _first = forward();

        // The limit leaves one descriptor, which the next client takes.
        let is_free = |number: &u64| fs::read_link(format!("/proc/{}/fd/{number}", gateway.id())).is_err();
        let lowest_free = (0..).find(is_free).unwrap();
        let pid = Pid::from_raw(gateway.id().cast_signed());
        let low = Rlimit { current: Some(lowest_free + 1), ..getrlimit(Resource::Nofile) };
        let before = prlimit(pid, Resource::Nofile, low).unwrap();
        assert_eq!(connect().read(&mut [0]).unwrap(), 0);

        prlimit(pid, Resource::Nofile, before).unwrap();
        forward();
    }
}

#[test]
fn every_program_has_the_thread_that_returns_free_memory() {
    let site = with_programs(Site::stopped(1));
    for line in endless_commands() {
        let process = spawn(&site, &[], &line);
        let attempt = || {
            let threads = fs::read_dir(format!("/proc/{}/task", process.id())).unwrap().flatten();
            let names: String =
                threads.filter_map(|thread| fs::read_to_string(thread.path().join("comm")).ok()).collect();
            names.lines().any(|name| name == "release").then_some(()).ok_or(format!("{line}: {names}"))
        };
        wait::until(attempt).unwrap();
    }
}
