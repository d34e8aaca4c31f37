"""Backs up a cluster with authentication through faults, restores it to random revisions, and then destroys it."""

import itertools
import json
import os
import random
import re
import shlex
import shutil
import subprocess
import time

import pytest
from harness import oracle
from kit import until
from kit.keys import encoded
from kit.ledger import Ledger

from . import stores
from .commands import Backup, metric
from .gateway import Gateway

pytestmark = pytest.mark.backup

KILLS = 20
RESTORES = 50
AWAY_SECONDS = 60
TAKEOVER_SECONDS_MAX = 60
LOSS_SECONDS_MAX = 10
PASSWORD = "root's own password"


class History:
    """Changes leases, users and the compaction, and notes what the cluster holds at some revisions."""

    def __init__(self, members):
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


def leader(members):
    status = until("a leader", lambda: [one for one in members.status() if one["header"]["member_id"] == one.get("leader")])[0]
    listed = json.loads(members.ctl("member", "list", "-w", "json").stdout)["members"]
    return next((int(one["name"][1:]), one) for one in listed if one["ID"] == status["leader"])


def replace(members, n, member):
    """Gives the host a new member ID and an empty disk."""
    members.kill(n)
    until("it is removed", lambda: members.ctl("member", "remove", f"{member['ID']:x}", check=False).returncode == 0)
    shutil.rmtree(f"{members.directory}/m{n}")
    add = ["member", "add", f"m{n}", "--peer-urls", member["peerURLs"][0]]
    until("it is added", lambda: members.ctl(*add, check=False).returncode == 0)
    members.start(n, flags=["--bcrypt-cost=4", "--initial-cluster-state=existing"])


def suffer(members, store, backup, history):
    for kill in range(KILLS - 1):
        n = history.run_until("a writer is current", backup.current_writers)[0]
        history.run(random.uniform(0, 4))
        backup.kill_writer(n)
        if kill % 6 == 0:
            victim, _ = leader(members)
            members.kill(victim)
            history.step()
            members.start(victim)
        backup.start_writer(n)
    n = history.run_until("one writer is left", lambda: len(current := backup.current_writers()) == 1 and current)[0]
    backup.kill_writer(n)
    begun = time.monotonic()
    history.run_until("another takes over", backup.current_writers)
    assert time.monotonic() - begun < TAKEOVER_SECONDS_MAX
    backup.start_writer(n)
    replace(members, *leader(members))
    history.run_until("a writer is current", backup.current_writers)
    store.go_away()
    history.run(AWAY_SECONDS)
    assert not backup.current_writers(), "the metrics hide that the store is away"
    store.come_back()
    history.run_until("a writer is current again", backup.current_writers)
    history.run(10)


def rows(file, bucket, pattern):
    dump = subprocess.check_output(["quorate", "dump-db", "iterate-bucket", file, bucket, "--decode"], text=True)
    return set(re.findall(pattern, dump))


def compare(host, backup, points):
    data = host.directory / "point.etcd"
    database = data / "member/snap/db"
    for revision, live_hash, leases, users in points:
        assert f"Restored revision {revision}," in backup.restore("point.db", "--to-revision", revision)
        host.run(oracle("etcdutl"), "snapshot", "restore", host.directory / "point.db", "--data-dir", data)
        assert {int(lease, 16) for lease in rows(database, "lease", r"lease ID=(\w+)")} == leases
        assert rows(database, "authUsers", r'user="(\w+)"') == users
        assert json.loads(subprocess.check_output([oracle("etcdutl"), "hashkv", database, "-w", "json"]))["hash"] == live_hash
        shutil.rmtree(data)
        (host.directory / "point.db").unlink()


def destroy(members, backup):
    """Returns the time at which the hosts were lost."""
    until("a writer is current", backup.current_writers)
    time.sleep(random.uniform(5, 10))
    destroyed = time.monotonic()
    for n in range(3):
        backup.kill_writer(n)
    members.kill(0, 1, 2)
    return destroyed


def rebuild(host, members, backup):
    """Empties the hosts, and runs the commands that the restore prints."""
    for n in range(3):
        shutil.rmtree(f"{members.directory}/m{n}")
    report = backup.restore("latest.db")
    for n in range(3):
        # The database of etcd 3.5 may lack the name of an added member.
        command = re.search(rf"^  (etcdutl .* --initial-advertise-peer-urls \S+:{2380 + 2 * n} .*)", report, re.MULTILINE)[1]
        host.run("sh", "-c", command.replace(" DIR ", f" {shlex.quote(members.directory)}/m{n} "))
    members.start(0, 1, 2)


def go_on(members, backup):
    """The restored cluster continues the history, and begins a chain on request."""
    revision = Gateway(members.addresses, PASSWORD).put("restored", "yes")
    backup.start_writer(0)
    until("the restored cluster has a backup", backup.current_writers)
    count = len(backup.restorable())
    backup.run("new-base")
    until("it has a new base", lambda: len(backup.restorable()) > count)
    assert {chain["history"] for chain in backup.restorable()} == {1}
    assert f"Restored revision {revision}," in backup.restore("again.db")


def open_without_quorate(host, backup):
    """Joins the parts of a base with the distribution's age and zstd."""
    script = 'for part in "$1"/base-*.age; do age -d -i key "$part" | zstd -d; done >base.db'
    host.run("bash", "-o", "pipefail", "-ec", script, "-", f"{backup.url}/{backup.restorable()[0]['name']}", cwd=host.directory)
    host.run(oracle("etcdutl"), "snapshot", "restore", "base.db", cwd=host.directory)


def meet_refusals(host, programs, backup):
    def refused(cause, url=backup.url, program=("quorate",), **variables):
        run = ["run", "--data-dir", host.directory / "members/m0", "--to", url, "--identity", backup.key]
        for command in (["list", "--from", url], run):
            done = host.run(*program, "backup", *command, env=variables, check=False)
            assert done.returncode == 1
            assert cause in done.stdout

    refused("wrong credentials", AWS_SECRET_ACCESS_KEY=stores.SECRET[::-1])
    refused("wrong credentials", AWS_ACCESS_KEY_ID=stores.KEY_ID[:-2] + "00")
    refused("the bucket does not exist", url="s3://absent/etcd")
    # faketime cannot shift the clock of the shipped program, which is linked statically.
    refused("skewed clock", program=["faketime", "--exclude-monotonic", "-f", "-3d", programs / "checked/quorate"])


def use_a_profile(host, backup):
    credentials = host.directory / "credentials"
    credentials.write_text(f"[second]\naws_access_key_id = {stores.KEY_ID}\naws_secret_access_key = {stores.SECRET}\n")
    variables = {"AWS_SHARED_CREDENTIALS_FILE": credentials, "AWS_PROFILE": "second"}
    unset = ["env", "-u", "AWS_ACCESS_KEY_ID", "-u", "AWS_SECRET_ACCESS_KEY"]
    assert "restorable" in host.run(*unset, "quorate", "backup", "list", "--from", backup.url, env=variables).stdout


def start_members(host, program, size):
    members = host.members(program, "--members", size, "--flag", "--bcrypt-cost=4")
    members.ctl("role", "add", "app")
    members.ctl("role", "grant-permission", "app", "readwrite", "app")
    for user in ("root", "app"):
        members.ctl("user", "add", f"{user}:{PASSWORD}")
        members.ctl("user", "grant-role", user, user)
    members.ctl("auth", "enable")
    os.environ.update(ETCDCTL_USER="root", ETCDCTL_PASSWORD=PASSWORD)
    return members


@pytest.mark.parametrize(("kind", "server"), [("directory", "ours"), ("garage", "3.5"), ("seaweedfs", "go")])
def test_drill(host, programs, kind, server):
    """After faults of members, writers and the store, a backup restores 50 revisions exactly, and lacks at most the last ten seconds."""
    store = stores.KINDS[kind](host.directory)
    members = start_members(host, programs.server(server), 3)
    backup = Backup(host, store.url)
    for n in range(3):
        backup.start_writer(n)
    until("a writer is current", backup.current_writers)

    history = History(members)
    gateway = Gateway(members.addresses, PASSWORD)
    with Ledger(lambda number: gateway.put("load", f"{number:0400}", seconds=1)).writing() as ledger:
        suffer(members, store, backup, history)
        until("a chain is verified", lambda: any(metric("last_verified_age_seconds", n) < 600 for n in range(3)))
        if kind == "directory":
            open_without_quorate(host, backup)
        else:
            meet_refusals(host, programs, backup)
            # These names sort first, and push the objects to the second page of a listing.
            assert store.put(f"{store.url.removeprefix('s3://')}/{backup.restorable()[-1]['name']}/a[1-1100]")
            use_a_profile(host, backup)
        destroyed = destroy(members, backup)

    rebuild(host, members, backup)
    last_kept = int(members.ctl("get", "load", "--print-value-only").stdout)
    for write in ledger.lost(range(last_kept + 1)):
        assert destroyed - write.ended <= LOSS_SECONDS_MAX

    backup.run("list")
    backup.run("verify", "--identity", backup.key, "--all")
    compare(host, backup, random.sample(history.points, RESTORES))
    go_on(members, backup)

    logs = "".join(path.read_text() for path in [host.log, *host.directory.glob("writer-*.log")])
    for secret in (stores.SECRET, stores.KEY_ID[:-2], PASSWORD, backup.key.read_text().split()[-1]):
        assert secret not in logs
    assert "will try again" in logs
    assert "works again" in logs


def test_old_backup(host, programs):
    """A backup whose writer has stopped hours ago fails, unless the operator names an age or a chain."""
    members = start_members(host, programs.server("ours"), 1)
    backup = Backup(host, host.directory / "store")
    backup.start_writer(0, "--data-dir", f"{members.directory}/m0", "--identity", backup.key)
    verify = [programs / "checked/quorate", "backup", "verify", "--from", backup.url, "--identity", backup.key]
    until("the backup is verified", lambda: host.run(*verify, check=False).returncode == 0)
    backup.kill_writer(0)

    later = ["faketime", "--exclude-monotonic", "-f", "+2h", *verify]
    stale = host.run(*later, check=False)
    assert stale.returncode == 1 and "--max-age is 1h" in stale.stdout
    host.run(*later, "--max-age", "3h")
    host.run(*later, "--chain", backup.restorable()[0]["name"])


def test_backup_of_the_last_release(host, programs):
    """This release continues, verifies and restores a chain that the last release has begun."""
    members = start_members(host, programs.server("previous"), 1)
    backup = Backup(host, host.directory / "store", programs / "previous/bin/quorate")
    history = History(members)

    def back_up_some_changes():
        backup.start_writer(0, "--data-dir", f"{members.directory}/m0", "--identity", backup.key)
        until("the writer is current", backup.current_writers)
        history.run(2)
        revision = history.gateway.put("last", "value")
        until("the backup has the last write", lambda: f" to {revision} " in backup.run("list"))
        backup.kill_writer(0)
        return [chain["name"] for chain in backup.restorable()]

    earlier_chains = back_up_some_changes()
    members.stop(0)
    members.start(0, program=programs.server("ours"))
    backup.program = "quorate"
    assert back_up_some_changes() == earlier_chains

    assert "verified" in backup.run("verify", "--identity", backup.key, "--all")
    compare(host, backup, history.points)
