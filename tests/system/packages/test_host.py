"""The package's program under filters of system calls and under signals; its profiles, and the stack of a panic."""

import gzip
import os
import re
import resource
import shlex
import signal
import subprocess
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import kit
import pytest

from . import package

pytestmark = pytest.mark.packaging

# A user and a group that no process has.
STRANGER = 54321
VALUE = "the-value-that-gets-damaged"
# Go etcd survives these signals, whose default action ends a process. It leaves the first real-time signal to the C library.
HARMLESS = [signal.SIGUSR1, signal.SIGUSR2, signal.SIGPIPE, signal.SIGALRM, signal.SIGXCPU, signal.SIGXFSZ, signal.SIGVTALRM,
            signal.SIGPROF, signal.SIGIO, signal.SIGPWR, *range(signal.SIGRTMIN + 1, signal.SIGRTMAX + 1)]


@pytest.fixture
def shipped(host, programs, native):
    """The folder with the programs of the unpacked package."""
    host.run("dpkg-deb", "--extract", package(programs, native), host.directory / "package")
    return host.directory / "package/usr/bin"


def filtered(host, name, program):
    """Returns a script that runs the program under a filter of filtered.py, in the case's directory."""
    words = map(str, [sys.executable, Path(__file__).with_name("filtered.py"), name, program])
    script = host.directory / f"{name}-{program.name}"
    script.write_text(f'#!/bin/sh\ncd "${{0%/*}}"\nexec {shlex.join(words)} "$@"\n')
    script.chmod(0o755)
    return script


def pid_at(host, address):
    return int(re.search(r"pid=(\d+)", host.run("ss", "-Hltnp", "src", address).stdout)[1])


def download(url):
    with urllib.request.urlopen(url, timeout=kit.PATIENCE) as response:
        return response.read()


def access(path):
    found = path.stat()
    return found.st_uid, found.st_gid, found.st_mode & 0o777


def damage(database):
    with database.open("r+b") as file:
        for found in re.finditer(VALUE.encode(), file.read()):
            os.pwrite(file.fileno(), b"X", found.start())


def serves(host, address):
    return VALUE in host.run("etcdctl", "get", "key", env={"ETCDCTL_ENDPOINTS": address}, check=False).stdout


def start_proxies(host, etcd, member):
    """Starts both proxies, and returns their addresses."""
    log = host.cleanup.enter_context((host.directory / "proxies.log").open("w"))
    addresses = {"gateway": "127.0.0.1:23790", "grpc-proxy": "127.0.0.1:23791"}
    for command, address in addresses.items():
        proxy = kit.Exact(etcd, [command, "start", f"--endpoints={member}", f"--listen-addr={address}"], log, directory=host.directory)
        host.cleanup.callback(proxy.kill)

    kit.until("the proxies serve", lambda: all(serves(host, address) for address in addresses.values()))
    return list(addresses.values())


def test_hardened_member(host, shipped):
    """Under `@system-service` without `@privileged` and `@resources`, members with TLS rotate logs, defragment, profile and repair."""
    limits = resource.getrlimit(resource.RLIMIT_CORE)
    host.cleanup.callback(resource.setrlimit, resource.RLIMIT_CORE, limits)
    resource.setrlimit(resource.RLIMIT_CORE, (limits[1], limits[1]))

    members = host.members(filtered(host, "hardened", shipped / "etcd"), "--members", 3, "--tls")
    members.ctl("put", "key", VALUE)
    members.stop(0)

    log = host.directory / "rotated.log"
    log.write_text("\n" * 2**20)
    os.chown(log, 0, STRANGER)
    rotation = ["--enable-log-rotation", '--log-rotation-config-json={"maxsize": 1, "compress": true}']
    members.start(0, flags=[f"--log-outputs={log}", *rotation, "--enable-pprof", "--quorate-scrub-interval=1s"])
    kit.until("the old log is compressed", lambda: [old.suffix for old in host.directory.glob("rotated-*")] == [".gz"])

    members.ctl("compact", "2", "--physical")
    members.ctl("defrag", "--command-timeout=60s")
    for page in ["metrics", "debug/pprof/heap", "debug/pprof/profile?seconds=1", "debug/pprof/goroutine?debug=1"]:
        host.run("curl", "-fsSo", os.devnull, "--cacert", members.ca, "--cert", members.certificate, "--key", members.key,
                 f"{members.urls[0]}/{page}")

    # The member executes itself again, and receives a snapshot.
    damage(Path(members.directory, "m0/member/snap/db"))
    kit.until("the database is set aside", Path(members.directory, "m0/member/snap/damaged/db").exists)
    kit.until("all members serve", lambda: all(serves(host, url) for url in members.urls))

    members.stop(0)
    assert "closed etcd server" in log.read_text()
    assert not list(host.directory.glob("core*"))


def test_hardened_tools(host, shipped):
    """Under that filter, both proxies serve, a snapshot is saved and restored, and a backup is written and verified."""
    etcd, etcdctl, etcdutl, quorate = (filtered(host, "hardened", shipped / name) for name in ["etcd", "etcdctl", "etcdutl", "quorate"])
    members = host.members(etcd)
    host.run(etcdctl, "put", "key", VALUE)
    start_proxies(host, etcd, members.addresses[0])

    host.run(etcdctl, "snapshot", "save", "snapshot.db")
    host.run(etcdutl, "snapshot", "restore", "snapshot.db", "--data-dir=restored")

    log = host.directory / "backup.log"
    store = host.directory / "store"
    store.mkdir()
    with log.open("w") as output:
        writer = subprocess.Popen([quorate, "backup", "run", f"--data-dir={members.directory}/m0", f"--to={store}", "--verify"],
                                  stderr=output)
    kit.until("the chain is verified", lambda: "verified the chain" in log.read_text() or writer.poll())
    writer.terminate()
    assert writer.wait() == 0


@pytest.mark.parametrize("name", ["hardened", "lenient"])
def test_priority_and_owner(host, shipped, name):
    """Bulk threads are lowered, and a defragmentation keeps another owner, exactly if the filter allows it."""
    is_allowed = name == "lenient"
    members = host.members(filtered(host, name, shipped / "etcd"))
    data = Path(members.directory, "m0")
    database = data / "member/snap/db"

    def defragment(*command):
        for owner in [(0, 0), (0, STRANGER), (STRANGER, STRANGER)]:
            os.chown(database, *owner)
            database.chmod(0o640)
            host.run(*command)
            assert access(database) == ((*owner, 0o640) if is_allowed or owner == (0, 0) else (0, 0, 0o600))

    defragment("etcdctl", "defrag", "--command-timeout=60s")

    pid = pid_at(host, members.addresses[0])
    threads = {(task / "comm").read_text().strip(): int(task.name) for task in Path(f"/proc/{pid}/task").iterdir()}
    is_lowered = os.getpriority(os.PRIO_PROCESS, threads["reader-upkeep"]) > os.getpriority(os.PRIO_PROCESS, pid)
    assert is_lowered == is_allowed

    members.stop(0)
    defragment(filtered(host, name, shipped / "etcdutl"), "defrag", "--data-dir", data)


@pytest.mark.parametrize("server", ["ours", "go"])
def test_signals(host, programs, server):
    """A member, both proxies and etcdctl survive the signals that Go's survive. A child process neither ignores nor blocks them."""
    etcd = programs.server(server)
    members = host.members(etcd)
    members.ctl("put", "key", VALUE)

    for address in [*members.addresses, *start_proxies(host, etcd, members.addresses[0])]:
        pid = pid_at(host, address)
        for number in HARMLESS:
            os.kill(pid, number)
        assert serves(host, address)

    locked = [etcd.with_name("etcdctl"), "lock", "name", "--"]
    # Our etcdctl passes these two on to its command.
    host.run(*locked, "sh", "-ec", "trap '' USR1 USR2; " + "; ".join(f"kill -{number:d} $PPID" for number in HARMLESS))
    status = host.run(*locked, "cat", "/proc/self/status").stdout
    for field in ["SigIgn", "SigBlk"]:
        mask = int(re.search(rf"{field}:\s+(\w+)", status)[1], 16)
        assert not [number for number in HARMLESS if mask & 1 << (number - 1)], field


def test_profiles(host, shipped):
    """The package's profiles of the CPU and of the heap name its functions."""
    members = host.members(shipped / "etcd", "--flag=--enable-pprof")

    def names_functions(page):
        with ThreadPoolExecutor() as pool:
            profile = pool.submit(download, f"{members.urls[0]}/debug/pprof/{page}")
            while not profile.done():
                members.ctl("put", "key", "x" * 100_000)
        return re.search(rb"daemon::\w+", gzip.decompress(profile.result()))

    kit.until("the CPU profile has names", lambda: names_functions("profile?seconds=2"))
    kit.until("the heap profile has names", lambda: names_functions("heap"))


def test_panic(host, shipped):
    """A panic of the package's program logs a stack with names, without any variable.

    Rust's library panics if the kernel refuses to sleep, and a member's thread `release` sleeps at once.
    """
    log = host.directory / "member.log"
    with log.open("w") as output:
        member = kit.Exact(filtered(host, "sleep-fails", shipped / "etcd"), [], output)
    host.cleanup.callback(member.kill)
    kit.until("the stack is logged", lambda: "stack backtrace:" in log.read_text())

    # The frames lead from our hook, through the panic, to the start of the thread.
    assert re.search(r"panicked at .* \d+: (logging|platform)::.* \d+: core::panicking::.*thread_start", log.read_text(), re.DOTALL)
