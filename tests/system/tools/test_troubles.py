"""Stages troubles on real clusters. `quorate doctor` must name each one first, and its printed fix must cure it."""

import json
import os
import re
import shutil
import signal
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import oracle
from harness.host import Host
from kit import until
from kit.cluster import Member
from kit.link import link

from .patient import PASSWORD, Patient, command

pytestmark = pytest.mark.tools

QUOTA = 4_000_000
VALUE = "v" * 100_000


def leader(cluster: Patient) -> Member:
    def find() -> list[Member]:
        members = json.loads(cluster.doctor("-w=json").text)["members"]
        return [cluster[member["name"]] for member in members if member["role"] == "leader"]
    return until("a leader", find)[0]


def fill(cluster: Patient, size: int, key: Callable[[int], str]) -> None:
    """Writes until the database file has `size` bytes, or the cluster refuses."""
    for count in range(1000):
        if not cluster.try_ctl("put", key(count), text=VALUE):
            return
        # A snapshot waits until the file has the value. Free pages can make the file much larger than the values.
        if 2 * count * len(VALUE) > size and size < QUOTA:
            cluster.ctl("snapshot", "save", "filled.db")
            if (cluster.directory / "filled.db").stat().st_size >= size:
                return


def enable_users(cluster: Patient) -> None:
    cluster.ctl("user", "add", f"root:{PASSWORD}")
    cluster.ctl("user", "add", f"guest:{PASSWORD}")
    cluster.ctl("auth", "enable")
    cluster.connection = [f"--user=root:{PASSWORD}"]


def add_learner(cluster: Patient) -> Member:
    learner = Member(cluster, len(cluster.members) + 1)
    until("the learner is added",
          lambda: cluster.try_ctl("member", "add", learner.name, "--learner", f"--peer-urls={learner.peer_url}"))
    return learner


def test_member_down(cluster: Patient) -> None:
    """The doctor names a dead member, and its fix works."""
    cluster.start(3)
    cluster["m3"].kill()
    assert "2 of 3 voters run" in cluster.cure("member-down", 2).text


def test_member_frozen(cluster: Patient) -> None:
    """The doctor names a frozen member within six seconds, and its fix works."""
    cluster.start(3)
    os.kill(cluster["m2"].pid(), signal.SIGSTOP)
    assert cluster.cure("member-down", 2).seconds < 6


def test_quorum_lost(cluster: Patient) -> None:
    """The doctor names the members that a quorum lacks, and its fix works."""
    cluster.start(3)
    cluster["m2"].kill()
    cluster["m3"].kill()
    assert "missing: m2, m3" in cluster.cure("quorum-lost", 2).text


def test_quorum_lost_with_users(cluster: Patient) -> None:
    """The doctor finds a lost quorum even when nobody can log in."""
    cluster.start(3, "bcrypt-cost=4")
    enable_users(cluster)
    cluster["m2"].kill()
    cluster["m3"].kill()
    # Go etcd 3.7 gives no names without a login, so this case cannot follow the text.
    found = cluster.await_finding("quorum-lost", 2)
    assert "not checked: login" in found.text
    cluster.launch("m2", "m3")
    cluster.await_health()


@pytest.mark.parametrize(("size", "key"), [(3, "key"), (1, "key{}")], ids=["history", "keys"])
def test_full(cluster: Patient, size: int, key: str) -> None:
    """The doctor's fix makes a full database take writes again."""
    cluster.start(size, f"quota-backend-bytes={QUOTA}")
    fill(cluster, QUOTA, key.format)
    cluster.follow(cluster.await_finding("alarm-nospace", 2).steps(r"\w+ alarm-nospace:"))
    cluster.ctl("put", "key", "value")

    # `compaction --physical` waits for only one member. Another may have defragmented too early, and kept a part of the burst.
    cluster.ctl("defrag", "--cluster")
    cluster.await_health()


def test_nearly_full(cluster: Patient) -> None:
    """The doctor warns of a nearly full database, and its fix works with a login."""
    cluster.start(1, f"quota-backend-bytes={QUOTA}", "bcrypt-cost=4")
    fill(cluster, QUOTA * 81 // 100, lambda _: "key")
    enable_users(cluster)
    assert "--user root" in cluster.cure("quota-near", 1).text


def test_unequal_quotas(cluster: Patient) -> None:
    """The doctor names one member's smaller quota as the cause of an alarm, and its fix works."""
    cluster.plan(3)[1].set(f"quota-backend-bytes={QUOTA}")
    cluster.launch()
    fill(cluster, QUOTA, lambda count: f"key{count}")
    cluster.cure("unequal-quotas", 2)
    cluster.ctl("put", "key", "value")


def test_no_compaction(cluster: Patient) -> None:
    """The doctor notices that nothing compacts the history, and its fix turns compaction on."""
    cluster.start(1, f"quota-backend-bytes={QUOTA}")
    # The finding depends on the bytes in use, which the file's size does not tell.
    for _ in range(QUOTA * 30 // 100 // len(VALUE)):
        cluster.try_ctl("put", "key", text=VALUE)
    # The restart makes the member forget the burst of writes, whose forecast would be the first finding.
    # The defragmentation commits them, because their replay would count as growth.
    cluster.ctl("defrag")
    cluster["m1"].restart()
    cluster.cure("no-compaction", 1)
    assert cluster["m1"].flags["auto-compaction-retention"] == "1h"


def test_learner_never_started(cluster: Patient) -> None:
    """The doctor names a learner that has never started, and its fix works."""
    cluster.start(1)
    add_learner(cluster)
    cluster.cure("learner-down", 1)


def test_learner_not_promoted(cluster: Patient) -> None:
    """The doctor names a learner that waits for its promotion, and its fix works."""
    cluster.start(2)
    learner = cluster.members["m3"] = add_learner(cluster)
    learner.set(f"initial-cluster={cluster.initial()}", "initial-cluster-state=existing")
    cluster.launch("m3")
    cluster.cure("learner-waiting", 1)


def test_mixed_versions(cluster: Patient) -> None:
    """The doctor notices an unfinished upgrade, and its fix works."""
    def install(note: str) -> None:
        if found := re.fullmatch(r"Install etcd 3\.7 on (.*)\.", note):
            for name in found[1].split(", "):
                cluster[name].program = cluster.program

    for member in cluster.plan(3)[1:]:
        if cluster.is_go:
            member.program = oracle("last-release/etcd")
        else:
            member.set("quorate-cluster-version-max=3.6")
    cluster.launch()
    cluster.cure("mixed-versions", 1, install)


def test_false_corruption_alarm(cluster: Patient) -> None:
    """The doctor's fix clears a false alarm of corruption."""
    cluster.start(3)
    member = json.loads(cluster.ctl("member", "list", "-w=json"))["members"][0]["ID"]
    alarm = json.dumps({"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": str(member)})
    urllib.request.urlopen(f"{cluster['m1'].url}/v3/maintenance/alarm", alarm.encode(), timeout=10).close()
    cluster.cure("alarm-corrupt", 2)
    cluster.ctl("put", "key", "value")


def test_certificate_expires(cluster: Patient) -> None:
    """The doctor names the file of a certificate that expires soon, and its commands work with TLS."""
    cluster.plan_tls(3)
    old = cluster.directory / "old.crt"
    cluster.issue(old, 3)
    cluster["m2"].set(f"peer-cert-file={old}", f"peer-key-file={old.with_suffix('.key')}")
    # A port that demands certificates is not open.
    cluster["m1"].set(f"listen-client-urls={cluster['m1'].url},https://0.0.0.0:3001")
    cluster.launch()
    cluster.cure("certificate-expiry", 1, lambda note: cluster.issue(Path(re.match(r"Overwrite (\S+)", note)[1]), 100))
    add_learner(cluster)
    cluster.cure("learner-down", 1)


def test_open_port(cluster: Patient) -> None:
    """The doctor warns of a client port that admits anyone, and its fix requires a login."""
    member = cluster.plan(1, "bcrypt-cost=4")[0]
    member.set(f"listen-client-urls={member.url},http://0.0.0.0:3001")
    cluster.launch()
    found = cluster.await_finding("open-client-port", 1)
    assert "$ " not in found.text and cluster.doctor("--accept=open-client-port").code == 0, found
    cluster.follow(found.steps("warning open-client-port"))
    assert not cluster.try_ctl("get", "key")
    cluster.await_health(f"--user=root:{PASSWORD}")


def test_certificate_expired(cluster: Patient) -> None:
    """The doctor names an expired certificate of the only member."""
    member = cluster.plan_tls(1)[0]
    old = cluster.directory / "old.crt"
    cluster.issue(old, 1)
    member.set(f"cert-file={old}", f"key-file={old.with_suffix('.key')}")
    cluster.launch()
    cluster.issue(old, 0)
    time.sleep(2)
    found = cluster.cure("certificate-expiry", 2, lambda _: cluster.issue(old, 100))
    assert "has expired" in found.text, found


def test_leader_pauses(cluster: Patient) -> None:
    """The doctor warns of frequent elections only while they go on."""
    cluster.start(3, "heartbeat-interval=50", "election-timeout=500")

    def pause() -> bool:
        pid = leader(cluster).pid()
        os.kill(pid, signal.SIGSTOP)
        time.sleep(1.5)
        os.kill(pid, signal.SIGCONT)
        return "leader-changes" in cluster.doctor().text

    until("the leader has changed often", pause)
    cluster.await_health()
    # The changes are a finding only while they go on.
    with ThreadPoolExecutor() as pool:
        watching = pool.submit(cluster.doctor, "--observe=10s")
        time.sleep(2)
        pause()
        pause()
    assert "leader-changes" in watching.result().findings(), watching.result()
    cluster.follow(watching.result().steps("warning leader-changes"))
    cluster.await_health()


def test_backup_stops(cluster: Patient) -> None:
    """The doctor notices a missing or stopped backup, and its command starts one."""
    cluster.start(1)
    flag = f"--backup={cluster.directory / 'the store'}"
    (cluster.directory / "the store").mkdir()
    for finding, code, wait in [("backup-missing", 2, 0), ("backup-old", 1, 55)]:
        time.sleep(wait)
        step = cluster.await_finding(finding, code, flag, pause=3).steps(rf"\w+ {finding}")[-1]
        writer = cluster.spawn(command(step), cluster.directory / f"{finding}.log")
        cluster.await_health(flag)
        os.killpg(writer.pid, signal.SIGKILL)


@pytest.mark.parametrize("server", ["ours"])
def test_disk_fills(cluster: Patient) -> None:
    """The doctor names a nearly full disk, which only Quorate reports."""
    member = cluster.plan(1)[0]
    member.data.mkdir()
    cluster.must(["mount", "-t", "tmpfs", "-o", "size=160m,mode=700", "tmpfs", str(member.data)])
    cluster.launch()
    time.sleep(1)
    cluster.must(["fallocate", "-l", str(shutil.disk_usage(member.data).free - 4_000_000), f"{member.data}/filler"])
    cluster.cure("disk-full", 2, lambda note: Path(re.search(r"system of (\S+)\. ", note)[1], "filler").unlink())


def test_slow_network(host: Host, cluster: Patient) -> None:
    """The doctor notices a network that is too slow for the heartbeats, and its fix works."""
    for member in cluster.plan(3, "heartbeat-interval=25", "election-timeout=2000"):
        member.set(f"listen-peer-urls=http://{member.host}:2381")
        host.cleanup.enter_context(link(f"{member.host}:2380", [f"{member.host}:2381"], delay_ms=150))
    cluster.launch()
    cluster.cure("slow-peer", 1, pause=5)


def test_slow_disk(cluster: Patient) -> None:
    """The doctor names the member whose disk syncs slowly."""
    cluster.start(3)
    slow = leader(cluster)
    cluster.spawn(f"exec strace -f -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_enter=80000 -p {slow.pid()}",
                  cluster.directory / "strace.log")

    def write() -> bool:
        for _ in range(10):
            cluster.ctl("put", "key", "value")
            time.sleep(0.1)
        return "slow-sync" in cluster.doctor().findings()

    until("the syncs are slow", write)
    # The restart ends the tracing, as if the member had got a faster disk.
    assert f"% of {slow.name}'s WAL fsyncs" in cluster.cure("slow-sync", 1).text


def test_partial_view(cluster: Patient) -> None:
    """The doctor reports an unreachable client URL or a missing permission as a gap in its checks."""
    cluster.plan(3, "bcrypt-cost=4")[2].set(f"advertise-client-urls=http://{cluster['m3'].host}:9")
    cluster.launch()
    enable_users(cluster)
    cluster.connection = [f"--user=guest:{PASSWORD}"]
    found = cluster.doctor()
    assert found.code == 0 and "its peers are connected to it" in found.text, found
    assert "not checked: hashes (m1, m2): this needs the role root" in found.text, found
    cluster.connection = []
    found = cluster.doctor()
    assert found.findings() == ["writes-unknown"] and "this needs a login (--user)" in found.text, found
    refused = cluster.run(["quorate", "doctor", *cluster.flags(), "--user=root:wrong"])
    assert refused.returncode == 2 and "cannot log in" in refused.stderr, refused


@pytest.mark.parametrize("server", ["ours"])
def test_migration(cluster: Patient) -> None:
    """The steps of `quorate doctor --migrate` take a cluster from Go etcd 3.5 to Quorate."""
    def read(note: str) -> None:
        if found := re.match(r"On the host of (m\d), install Quorate.* variable (\w+)=([\d.]+)\.$", note):
            cluster[found[1]].program = cluster.program
            cluster[found[1]].variables[found[2]] = found[3]
        elif found := re.search(r"remove the variable (\w+)=\S+ from (m\d)", note):
            del cluster[found[2]].variables[found[1]]

    def on_host(member: Member) -> str:
        return cluster.run(["quorate", "doctor", "--migrate", f"--pid={member.pid()}"]).stdout

    for member in cluster.plan_tls(3):
        member.program = oracle("3.5/etcd")
        member.set("experimental-initial-corrupt-check=true")
    weak, usual = cluster.directory / "weak.crt", dict(cluster["m3"].flags)
    # The kit cannot use such a short key.
    cluster.must(["openssl", "req", "-x509", "-nodes", "-newkey", "rsa:1024", "-keyout", "weak.key", "-out", "weak.crt", "-days", "100",
                  "-CA", "ca.crt", "-CAkey", "ca.key", "-subj", "/CN=member", "-addext", "basicConstraints=CA:FALSE",
                  "-addext", "subjectAltName=" + ",".join(f"IP:{host}" for host in cluster.hosts())])
    cluster["m2"].set("experimental-enable-v2v3=/v2")
    cluster["m3"].set(f"peer-cert-file={weak}", f"peer-key-file={weak.with_suffix('.key')}")
    cluster["m1"].variables["ETCD_EXPERIMENTAL_ENABLE_V2V3"] = "/v2"
    cluster.launch()
    cluster.ctl("put", "key", "kept")
    found = cluster.await_finding("migrate-certificate", 2, "--migrate")
    assert "critical migrate-setting: Quorate refuses m2's" in found.text and "migration: fix" in found.text, found
    assert "critical migrate-setting" in on_host(cluster["m1"]) and "critical migrate-certificate" in on_host(cluster["m3"])
    del cluster["m2"].flags["experimental-enable-v2v3"]
    cluster["m1"].variables, cluster["m3"].flags = {}, usual
    for member in cluster.members.values():
        member.restart()
        assert "Quorate accepts these settings" in on_host(member)
    last, story = leader(cluster).name, []
    while len(story) < 7:
        found = until("a next step", lambda: "migration: fix" not in (it := cluster.doctor("--migrate")).text and it)
        story.append((re.findall(r"(m\d) is next", found.text), found.findings()))
        cluster.follow(found.steps("migration:"), read)
    assert story[2][0] == [last] and story[6][0] == [], story
    assert [findings for _, findings in story] == [[]] * 5 + [["migrate-way-back"], []], story
    assert cluster.ctl("get", "key", "--print-value-only") == "kept\n"
    assert {member["program"] for member in json.loads(cluster.doctor("-w=json").text)["members"]} == {"quorate"}
    assert all(member["quorate_version"] for member in json.loads(cluster.doctor("-w=json").text)["members"])
    cluster.await_health()
