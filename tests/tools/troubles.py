"""Stages troubles on real clusters. `quorate doctor` must name each one first, and its printed fix must cure it.

    troubles.py SERVER DIRECTORY

QUORATE_TROUBLES selects cases by their names, separated by commas. Each case leaves its commands in DIRECTORY/NAME/log.
"""

import json
import os
import re
import shutil
import signal
import sys
import time
import traceback
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import causes
import sides
from certificates import issue, plan_tls
from kit import until
from kit.cluster import Member
from patient import PASSWORD, Patient, command
from relay import relay

ORACLE = Path(os.environ["oracle"])
# The cases mostly wait, so this many run at a time.
AT_ONCE = 4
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


def member_down(cluster: Patient) -> None:
    cluster.start(3)
    cluster["m3"].kill()
    assert "2 of 3 voters run" in cluster.cure("member-down", 2).text


def member_frozen(cluster: Patient) -> None:
    cluster.start(3)
    os.kill(cluster["m2"].pid(), signal.SIGSTOP)
    assert cluster.cure("member-down", 2).seconds < 6


def quorum_lost(cluster: Patient) -> None:
    cluster.start(3)
    cluster["m2"].kill()
    cluster["m3"].kill()
    assert "missing: m2, m3" in cluster.cure("quorum-lost", 2).text


def quorum_lost_with_users(cluster: Patient) -> None:
    cluster.start(3, "bcrypt-cost=4")
    enable_users(cluster)
    cluster["m2"].kill()
    cluster["m3"].kill()
    # Go etcd 3.7 gives no names without a login, so this case cannot follow the text.
    found = cluster.await_finding("quorum-lost", 2)
    assert "not checked: login" in found.text
    cluster.launch("m2", "m3")
    cluster.await_health()


def full_of_history(cluster: Patient) -> None:
    cluster.start(3, f"quota-backend-bytes={QUOTA}")
    fill(cluster, QUOTA, lambda _: "key")
    cluster.cure("alarm-nospace", 2)
    cluster.ctl("put", "key", "value")


def full_of_keys(cluster: Patient) -> None:
    cluster.start(1, f"quota-backend-bytes={QUOTA}")
    fill(cluster, QUOTA, lambda count: f"key{count}")
    cluster.cure("alarm-nospace", 2)
    cluster.ctl("put", "key", "value")


def nearly_full(cluster: Patient) -> None:
    cluster.start(1, f"quota-backend-bytes={QUOTA}", "bcrypt-cost=4")
    fill(cluster, QUOTA * 81 // 100, lambda _: "key")
    enable_users(cluster)
    assert "--user root" in cluster.cure("quota-near", 1).text


def unequal_quotas(cluster: Patient) -> None:
    cluster.plan(3)[1].set(f"quota-backend-bytes={QUOTA}")
    cluster.launch()
    fill(cluster, QUOTA, lambda count: f"key{count}")
    cluster.cure("unequal-quotas", 2)
    cluster.ctl("put", "key", "value")


def no_compaction(cluster: Patient) -> None:
    cluster.start(1, f"quota-backend-bytes={QUOTA}")
    # The finding depends on the bytes in use, which the file's size does not tell.
    for _ in range(QUOTA * 30 // 100 // len(VALUE)):
        cluster.try_ctl("put", "key", text=VALUE)
    cluster.cure("no-compaction", 1)
    assert cluster["m1"].flags["auto-compaction-retention"] == "1h"


def learner_never_started(cluster: Patient) -> None:
    cluster.start(1)
    add_learner(cluster)
    cluster.cure("learner-down", 1)


def learner_not_promoted(cluster: Patient) -> None:
    cluster.start(2)
    learner = cluster.members["m3"] = add_learner(cluster)
    learner.set(f"initial-cluster={cluster.initial()}", "initial-cluster-state=existing")
    cluster.launch("m3")
    cluster.cure("learner-waiting", 1)


def mixed_versions(cluster: Patient) -> None:
    def install(note: str) -> None:
        if found := re.fullmatch(r"Install etcd 3\.7 on (.*)\.", note):
            for name in found[1].split(", "):
                cluster[name].program = cluster.program

    for member in cluster.plan(3)[1:]:
        if cluster.is_go:
            member.program = ORACLE / "last-release/etcd"
        else:
            member.set("quorate-cluster-version-max=3.6")
    cluster.launch()
    cluster.cure("mixed-versions", 1, install)


def false_corruption_alarm(cluster: Patient) -> None:
    cluster.start(3)
    member = json.loads(cluster.ctl("member", "list", "-w=json"))["members"][0]["ID"]
    alarm = json.dumps({"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": str(member)})
    urllib.request.urlopen(f"{cluster['m1'].url}/v3/maintenance/alarm", alarm.encode(), timeout=10).close()
    cluster.cure("alarm-corrupt", 2)
    cluster.ctl("put", "key", "value")


def certificate_expires(cluster: Patient) -> None:
    plan_tls(cluster, 3)
    old = cluster.directory / "old.crt"
    issue(cluster, old, 3)
    cluster["m2"].set(f"peer-cert-file={old}", f"peer-key-file={old.with_suffix('.key')}")
    # A port that demands certificates is not open.
    cluster["m1"].set(f"listen-client-urls={cluster['m1'].url},https://0.0.0.0:{3000 + cluster.number}")
    cluster.launch()
    cluster.cure("certificate-expiry", 1, lambda note: issue(cluster, Path(re.match(r"Overwrite (\S+)", note)[1]), 100))
    add_learner(cluster)
    cluster.cure("learner-down", 1)


def open_port(cluster: Patient) -> None:
    member = cluster.plan(1, "bcrypt-cost=4")[0]
    member.set(f"listen-client-urls={member.url},http://0.0.0.0:{3000 + cluster.number}")
    cluster.launch()
    found = cluster.await_finding("open-client-port", 1)
    assert "$ " not in found.text and cluster.doctor("--accept=open-client-port").code == 0, found
    cluster.follow(found.steps("warning open-client-port"))
    assert not cluster.try_ctl("get", "key")
    cluster.await_health(f"--user=root:{PASSWORD}")


def certificate_expired(cluster: Patient) -> None:
    member = plan_tls(cluster, 1)[0]
    old = cluster.directory / "old.crt"
    issue(cluster, old, 1)
    member.set(f"cert-file={old}", f"key-file={old.with_suffix('.key')}")
    cluster.launch()
    issue(cluster, old, 0)
    time.sleep(2)
    found = cluster.cure("certificate-expiry", 2, lambda _: issue(cluster, old, 100))
    assert "has expired" in found.text, found


def leader_pauses(cluster: Patient) -> None:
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


def backup_stops(cluster: Patient) -> None:
    cluster.start(1)
    flag = f"--backup={cluster.directory / 'the store'}"
    (cluster.directory / "the store").mkdir()
    for finding, code, wait in [("backup-missing", 2, 0), ("backup-old", 1, 55)]:
        time.sleep(wait)
        step = cluster.await_finding(finding, code, flag, pause=3).steps(rf"\w+ {finding}")[-1]
        writer = cluster.spawn(command(step), cluster.directory / f"{finding}.log")
        cluster.await_health(flag)
        os.killpg(writer.pid, signal.SIGKILL)


def disk_fills(cluster: Patient) -> None:
    member = cluster.plan(1)[0]
    member.data.mkdir()
    cluster.must(["mount", "-t", "tmpfs", "-o", "size=160m,mode=700", "tmpfs", str(member.data)])
    try:
        cluster.launch()
        time.sleep(1)
        cluster.must(["fallocate", "-l", str(shutil.disk_usage(member.data).free - 4_000_000), f"{member.data}/filler"])
        cluster.cure("disk-full", 2, lambda note: Path(re.search(r"system of (\S+)\. ", note)[1], "filler").unlink())
    finally:
        cluster.must(["umount", "--lazy", str(member.data)])


def slow_network(cluster: Patient) -> None:
    for member in cluster.plan(3, "heartbeat-interval=25", "election-timeout=2000"):
        member.set(f"listen-peer-urls=http://{member.host}:2381")
        relay((member.host, 2380), [(member.host, 2381)], delay=0.15)
    cluster.launch()
    cluster.cure("slow-peer", 1, pause=5)


def slow_disk(cluster: Patient) -> None:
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
    assert f"% of {slow.name}'s log syncs" in cluster.cure("slow-sync", 1).text


def healthy(cluster: Patient) -> None:
    """Nothing is found, also just after the start and under load. That takes under 2 s, and the doctor changes no key."""
    older = [ORACLE / release / "etcd" for release in ["3.4", "3.5", "last-release"]]
    for program in [*(older if cluster.is_go else []), cluster.program]:
        for member in cluster.plan(3):
            member.program = program
        cluster.launch()
        results = [cluster.doctor()]
        load = cluster.spawn(f"yes {VALUE[:1000]} | xargs -P 2 -n 1 etcdctl {' '.join(cluster.flags())} put key",
                             cluster.directory / "load.log")
        results += [cluster.doctor() for _ in range(3)]
        os.killpg(load.pid, signal.SIGKILL)
        cluster.ctl("compaction", str(json.loads(cluster.ctl("put", "a", "b", "-w=json"))["header"]["revision"]))
        time.sleep(1)
        before = cluster.ctl("endpoint", "status", "-w=json")
        results.append(cluster.doctor())
        after = cluster.ctl("endpoint", "status", "-w=json")
        assert len({json.loads(it)[0]["Status"]["header"]["revision"] for it in (before, after)}) == 1
        for result in results:
            gaps = re.findall(r"^not checked: (\w+)", result.text, re.MULTILINE)
            # Quorate measures its disk a second after its start.
            assert result.code == 0 and set(gaps) <= ({"disk"} if cluster.is_go or result is not results[-1] else set()), result
        # The load takes all CPUs, and one of the two other runs may meet a busy moment of the machine.
        assert min(results[0].seconds, results[-1].seconds) < 2, results
        print(f"{program}: healthy after at most {max(result.seconds for result in results):.2f} s", flush=True)
        for member in cluster.members.values():
            member.kill()
            shutil.rmtree(member.data)


def partial_view(cluster: Patient) -> None:
    """An unreachable client URL and a user without the role root are gaps, and no findings."""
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


def migration(cluster: Patient) -> None:
    """Follows --migrate from Go etcd 3.5 to the end."""
    def read(note: str) -> None:
        if found := re.match(r"On the host of (m\d), install Quorate.* variable (\w+)=([\d.]+)\.$", note):
            cluster[found[1]].program = shutil.which("etcd")
            cluster[found[1]].variables[found[2]] = found[3]
        elif found := re.search(r"remove the variable (\w+)=\S+ from (m\d)", note):
            del cluster[found[2]].variables[found[1]]

    def on_host(member: Member) -> str:
        return cluster.run(["quorate", "doctor", "--migrate", f"--pid={member.pid()}"]).stdout

    plan_tls(cluster, 3)
    for member in cluster.members.values():
        member.program = ORACLE / "3.5/etcd"
        member.set("experimental-initial-corrupt-check=true")
    weak, usual = cluster.directory / "weak.crt", dict(cluster["m3"].flags)
    issue(cluster, weak, 100, bits=1024)
    cluster["m2"].set("enable-v2=true")
    cluster["m3"].set(f"peer-cert-file={weak}", f"peer-key-file={weak.with_suffix('.key')}")
    cluster["m1"].variables["ETCD_ENABLE_V2"] = "true"
    cluster.launch()
    cluster.ctl("put", "key", "kept")
    found = cluster.await_finding("migrate-certificate", 2, "--migrate")
    assert "critical migrate-setting: Quorate refuses m2's" in found.text and "migration: fix" in found.text, found
    assert "critical migrate-setting" in on_host(cluster["m1"]) and "critical migrate-certificate" in on_host(cluster["m3"])
    del cluster["m2"].flags["enable-v2"]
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


# The longest come first.
TROUBLES = [backup_stops, slow_network, leader_pauses, *sides.TROUBLES, member_frozen, member_down, quorum_lost,
            quorum_lost_with_users, full_of_history, full_of_keys, nearly_full, unequal_quotas, no_compaction,
            learner_never_started, learner_not_promoted, mixed_versions, false_corruption_alarm, certificate_expires,
            certificate_expired, open_port, disk_fills, slow_disk, *causes.TROUBLES]
CASES = [healthy, migration, *TROUBLES, partial_view, *causes.ROUTES, *sides.COMPARISONS]


def attempt(case: Callable[[Patient], None]) -> str:
    """Returns `ok`, `skipped` or `FAILED`."""
    begun, cluster = time.monotonic(), Patient(sys.argv[1], Path(sys.argv[2], case.__name__), CASES.index(case) + 1)
    outcome = "ok"
    try:
        # Go etcd does not report its disk.
        if case is disk_fills and cluster.is_go or case is slow_disk and not shutil.which("strace"):
            outcome = "skipped"
        else:
            case(cluster)
    except Exception:  # noqa: BLE001
        traceback.print_exc()
        outcome = "FAILED"
    finally:
        cluster.close()
    print(f"{outcome:8}{case.__name__:24}{time.monotonic() - begun:4.0f} s", flush=True)
    return outcome


def main() -> None:
    names = os.environ.get("QUORATE_TROUBLES")
    cases = [{case.__name__: case for case in CASES}[name] for name in names.split(",")] if names else CASES
    # The case that measures time runs alone.
    outcomes = {healthy: attempt(healthy)} if healthy in cases else {}
    others = [case for case in cases if case is not healthy]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        outcomes.update(zip(others, pool.map(attempt, others)))
    cured = sum(outcomes.get(case) == "ok" for case in TROUBLES)
    rest = [f"{case.__name__} {outcome}" for case, outcome in outcomes.items() if case not in TROUBLES or outcome != "ok"]
    print("; ".join([f"{cured} troubles named and cured", *rest]))
    sys.exit("FAILED" in outcomes.values())


if __name__ == "__main__":
    main()
