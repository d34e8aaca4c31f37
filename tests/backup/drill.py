"""Backs up a cluster with authentication through faults, restores it to random revisions, and then destroys it.

    kit up --members 3 -- drill.py STORE SERVER GO_ETCDUTL DIRECTORY
"""

import itertools
import json
import os
import random
import re
import shlex
import shutil
import subprocess
import sys
import threading
import time
import urllib.request
from pathlib import Path

import stores
from gateway import Gateway, encoded
from kit import Failure, Members, until

KILLS = 20
RESTORES = 50
AWAY_SECONDS = 60
TAKEOVER_SECONDS_MAX = 60
LOSS_SECONDS_MAX = 10
PASSWORD = "root's own password"

kind, server, go_etcdutl, dir = sys.argv[1], sys.argv[2], sys.argv[3], Path(sys.argv[4])
members, store, key = Members(), stores.KINDS[kind](dir), dir / "key"
printed = []


def check(holds, fault):
    if not holds:
        raise Failure(fault)


def backup(*words, code=0, variables=None, prefix=()):
    """Runs a command of `quorate backup`, and returns all its output."""
    command = [*prefix, "quorate", "backup", *map(str, words)]
    done = subprocess.run(command, env=os.environ | (variables or {}), capture_output=True, text=True, timeout=300, check=False)
    printed.append(done.stdout + done.stderr)
    check(done.returncode == code, f"{command} has exited with {done.returncode}: {printed[-1]}")
    return printed[-1]


def restore(name, *target):
    return backup("restore", "--from", store.url, "--identity", key, "--output", dir / name, *target)


class Writers:
    """One `backup run` beside each member, with the same flags but for the directory and the port."""

    def __init__(self):
        self.processes = {}

    def start(self, n):
        flags = ["--data-dir", f"{members.directory}/m{n}", "--to", store.url, "--identity", key, "--base-interval", "100s"]
        with open(dir / f"writer-{n}.log", "a") as log:
            command = ["quorate", "backup", "run", *flags, "--listen-metrics", f"127.0.0.1:{2400 + n}"]
            self.processes[n] = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self, n):
        process = self.processes.pop(n)
        check(process.poll() is None, f"writer {n} has exited")
        process.kill()
        process.wait()

    @staticmethod
    def metric(n, name):
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{2400 + n}/metrics", timeout=5) as page:
                return float(re.search(rf"^quorate_backup_{name} (\S+)", page.read().decode(), re.MULTILINE)[1])
        except OSError:
            return float("nan")

    def current(self):
        """Returns those that write, and are less than 10 s behind."""
        return [n for n in self.processes if self.metric(n, "writing") == 1 and self.metric(n, "last_shipped_age_seconds") < 10]


class History:
    """Changes leases, users and the compaction, and notes what the cluster holds at some revisions."""

    def __init__(self):
        self.gateway, self.numbers, self.points = Gateway(members.addresses, PASSWORD), itertools.count(1), []
        self.app = Gateway(members.addresses, PASSWORD, "app")

    def step(self):
        number, gateway = next(self.numbers), self.gateway
        gateway.attempt("lease/grant", ID=number, TTL=86400)
        revision = gateway.put(f"leased/{number}", "value", lease=number)
        # Older releases let a transaction join a lease that holds another user's key, and newer ones refuse it.
        self.app.attempt("kv/txn", success=[{"request_put": {"key": encoded("app"), "lease": number}}])
        gateway.attempt("lease/revoke", ID=random.randint(1, number))
        gateway.attempt("auth/user/add", name=f"user{number}", options={"no_password": True})
        gateway.attempt("auth/user/delete", name=f"user{random.randint(1, number)}")
        if number % 20 == 0:
            gateway.attempt("kv/compaction", revision=revision)
        revision = gateway.put("point", str(number))
        # A linearizable read makes the member that answers the following calls current.
        gateway.call("kv/range", key=encoded("point"))
        leases = {int(lease["ID"]) for lease in gateway.call("lease/leases").get("leases", [])}
        users = set(gateway.call("auth/user/list")["users"])
        self.points.append((revision, gateway.call("maintenance/hashkv", revision=revision)["hash"], leases, users))
        gateway.put("point", "passed")
        time.sleep(0.5)

    def run(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.step()

    def run_until(self, what, holds):
        return until(what, lambda: self.step() or holds())


class Load(threading.Thread):
    """Writes ascending numbers to one key, and notes when each was acknowledged."""

    def __init__(self):
        super().__init__(daemon=True)
        self.acknowledged, self.ends = [], threading.Event()

    def run(self):
        gateway = Gateway(members.addresses, PASSWORD)
        while not self.ends.wait(0.02):
            try:
                gateway.put("load", f"{len(self.acknowledged):0400}", seconds=1)
                self.acknowledged.append(time.monotonic())
            except Failure:
                pass


def leader():
    status = until("a leader", lambda: [one for one in members.status() if one["header"]["member_id"] == one.get("leader")])[0]
    listed = json.loads(members.ctl("member", "list", "-w", "json").stdout)["members"]
    return next((int(one["name"][1:]), one) for one in listed if one["ID"] == status["leader"])


def replace(n, member):
    """Gives the host a new member ID and an empty disk."""
    members.kill(n)
    until("it is removed", lambda: members.ctl("member", "remove", f"{member['ID']:x}", check=False).returncode == 0)
    shutil.rmtree(f"{members.directory}/m{n}")
    add = ["member", "add", f"m{n}", "--peer-urls", member["peerURLs"][0]]
    until("it is added", lambda: members.ctl(*add, check=False).returncode == 0)
    members.start(n, flags=["--bcrypt-cost=4", "--initial-cluster-state=existing"])


def suffer(writers, history):
    """Returns the seconds of a takeover."""
    for kill in range(KILLS - 1):
        n = history.run_until("a writer is current", writers.current)[0]
        history.run(random.uniform(0, 4))
        writers.kill(n)
        if kill % 6 == 0:
            victim, _ = leader()
            members.kill(victim)
            history.step()
            members.start(victim)
        writers.start(n)
    n = history.run_until("one writer is left", lambda: len(current := writers.current()) == 1 and current)[0]
    writers.kill(n)
    begun = time.monotonic()
    history.run_until("another takes over", writers.current)
    takeover = time.monotonic() - begun
    check(takeover < TAKEOVER_SECONDS_MAX, f"the takeover took {takeover:.0f} s")
    writers.start(n)
    replace(*leader())
    history.run_until("a writer is current", writers.current)
    store.go_away()
    history.run(AWAY_SECONDS)
    check(not writers.current(), "the metrics hide that the store is away")
    store.come_back()
    history.run_until("a writer is current again", writers.current)
    history.run(10)
    return takeover


def rows(file, bucket, pattern):
    dump = subprocess.check_output(["quorate", "dump-db", "iterate-bucket", file, bucket, "--decode"], text=True)
    return set(re.findall(pattern, dump))


def compare(points):
    for revision, live_hash, leases, users in points:
        check(f"Restored revision {revision}," in restore("point.db", "--to-revision", revision), "another revision")
        data = dir / "point.etcd"
        subprocess.run([go_etcdutl, "snapshot", "restore", dir / "point.db", "--data-dir", data], capture_output=True, check=True)
        database = data / "member/snap/db"
        found_leases = {int(lease, 16) for lease in rows(database, "lease", r"lease ID=(\w+)")}
        found_users = rows(database, "authUsers", r'user="(\w+)"')
        found = json.loads(subprocess.check_output([go_etcdutl, "hashkv", database, "-w", "json"], stderr=subprocess.DEVNULL))
        check((found["hash"], found_leases, found_users) == (live_hash, leases, users), f"revision {revision} differs")
        shutil.rmtree(data)
        (dir / "point.db").unlink()


def destroy(writers, load):
    """Returns the seconds of writes that the cluster lacks after the commands that the restore has printed."""
    until("a writer is current", writers.current)
    time.sleep(random.uniform(5, 10))
    destroyed = time.monotonic()
    for n in range(3):
        writers.kill(n)
    members.kill(0, 1, 2)
    load.ends.set()
    for n in range(3):
        shutil.rmtree(f"{members.directory}/m{n}")
    report = restore("latest.db")
    for n in range(3):
        # The database of etcd 3.5 may lack the name of an added member.
        command = re.search(rf"^  (etcdutl .* --initial-advertise-peer-urls \S+:{2380 + 2 * n} .*)", report, re.MULTILINE)[1]
        command = command.replace(" DIR ", f" {shlex.quote(members.directory)}/m{n} ")
        subprocess.run(["sh", "-c", command], capture_output=True, check=True)
    members.start(0, 1, 2)
    kept = int(members.ctl("get", "load", "--print-value-only").stdout)
    lost = destroyed - min([destroyed, *load.acknowledged[kept + 1 :]])
    check(lost <= LOSS_SECONDS_MAX, f"the cluster lacks the last {lost:.1f} s")
    return lost


def go_on(writers):
    """The restored cluster continues the history, and begins a chain on request."""

    def chains():
        return [one for one in json.loads(backup("list", "--from", store.url, "-w", "json"))["chains"] if one["state"] == "restorable"]

    revision = Gateway(members.addresses, PASSWORD).put("restored", "yes")
    writers.start(0)
    until("the restored cluster has a backup", writers.current)
    count = len(chains())
    backup("new-base", "--from", store.url)
    until("it has a new base", lambda: len(chains()) > count)
    check({one["history"] for one in chains()} == {1}, f"several histories: {chains()}")
    check(f"Restored revision {revision}," in restore("again.db"), "the latest state is not the restored cluster's")


def open_without_quorate():
    """Joins the parts of a base with Debian's age and zstd."""
    chain = json.loads(backup("list", "--from", store.url, "-w", "json"))["chains"]
    chain = store.path / next(one["name"] for one in chain if one["state"] == "restorable")
    script = 'for part in "$1"/base-*.age; do age -d -i "$2" "$part" | zstd -d; done >"$3"'
    subprocess.run(["bash", "-o", "pipefail", "-ec", script, "-", chain, key, dir / "base.db"], check=True)
    subprocess.run([go_etcdutl, "snapshot", "restore", dir / "base.db", "--data-dir", dir / "base.etcd"], capture_output=True, check=True)


def meet_refusals():
    def refused(cause, url=store.url, **how):
        run = ["run", "--data-dir", f"{members.directory}/m0", "--to", url, "--identity", key]
        for command in (["list", "--from", url], run):
            text = backup(*command, code=1, **how)
            check(cause in text, f"{cause} is not named: {text}")

    refused("wrong credentials", variables={"AWS_SECRET_ACCESS_KEY": stores.SECRET[::-1]})
    refused("wrong credentials", variables={"AWS_ACCESS_KEY_ID": stores.KEY_ID[:-2] + "00"})
    refused("the bucket does not exist", url="s3://absent/etcd")
    refused("skewed clock", prefix=["faketime", "--exclude-monotonic", "-f", "-3d"])
    # These names sort first, and push the objects to the second page of a listing.
    for chain in json.loads(backup("list", "--from", store.url, "-w", "json"))["chains"][-1:]:
        check(store.put(f"{store.url.removeprefix('s3://')}/{chain['name']}/a[1-1100]"), "the store refuses")


def use_a_profile():
    (dir / "credentials").write_text(f"[second]\naws_access_key_id = {stores.KEY_ID}\naws_secret_access_key = {stores.SECRET}\n")
    variables = {"AWS_SHARED_CREDENTIALS_FILE": str(dir / "credentials"), "AWS_PROFILE": "second"}
    unset = ["env", "-u", "AWS_ACCESS_KEY_ID", "-u", "AWS_SECRET_ACCESS_KEY"]
    check("restorable" in backup("list", "--from", store.url, variables=variables, prefix=unset), "the profile is not used")


def main():
    store.create()
    os.environ.update(store.variables)
    members.ctl("user", "add", f"root:{PASSWORD}")
    members.ctl("user", "grant-role", "root", "root")
    members.ctl("user", "add", f"app:{PASSWORD}")
    members.ctl("role", "add", "app")
    members.ctl("role", "grant-permission", "app", "readwrite", "app")
    members.ctl("user", "grant-role", "app", "app")
    members.ctl("auth", "enable")
    os.environ.update(ETCDCTL_USER="root", ETCDCTL_PASSWORD=PASSWORD)
    backup("keygen", "--output", key)
    writers, history, load = Writers(), History(), Load()
    for n in range(3):
        writers.start(n)
    until("a writer is current", writers.current)
    load.start()
    takeover = suffer(writers, history)
    points = history.points.copy()
    until("a chain is verified", lambda: any(writers.metric(n, "last_verified_age_seconds") < 600 for n in range(3)))
    if kind == "directory":
        open_without_quorate()
    else:
        meet_refusals()
        use_a_profile()
    lost = destroy(writers, load)
    print(backup("list", "--from", store.url), backup("verify", "--from", store.url, "--identity", key, "--all"))
    compare(random.sample(points, RESTORES))
    go_on(writers)
    logs = "".join(printed + [path.read_text() for path in dir.glob("writer-*.log")])
    for secret in (stores.SECRET, stores.KEY_ID[:-2], PASSWORD, key.read_text().split()[-1]):
        check(secret not in logs, f"the output shows {secret}")
    check("will try again" in logs and "works again" in logs, "the writers have not said that the store was away")
    print(f"{RESTORES} of {len(points)} revisions restored; takeover after {takeover:.0f} s; lost {lost:.1f} s with all hosts")


main()
