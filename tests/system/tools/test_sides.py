"""The doctor on members whose data differs, seems to differ, or can come to differ."""

import json
import re
import shutil
from itertools import takewhile

import pytest
from harness import oracle
from kit import until

from .patient import PASSWORD, Diagnosis, Patient, command

pytestmark = pytest.mark.tools

# The members must leave the comparison to the doctor.
NO_COMPARISON = {"ETCD_QUORATE_HASH_CHECK_INTERVAL": "0"}


def diverge(cluster: Patient, majority: list[str], minority: list[str]) -> None:
    """Starts m1 and m2 with the result of one list of commands, and m3 with that of the other."""
    for file, lines in [("majority.db", majority), ("minority.db", minority)]:
        cluster.start(1)
        for line in [*lines, f"snapshot save {file}"]:
            cluster.ctl(*line.split())
        cluster["m1"].kill()
        shutil.rmtree(cluster["m1"].data)
    for member, file in zip(cluster.plan(3), ["majority.db", "majority.db", "minority.db"]):
        names = ["name", "data-dir", "initial-cluster", "initial-advertise-peer-urls"]
        cluster.must(["etcdutl", "snapshot", "restore", file, *(f"--{name}={member.flags[name]}" for name in names)])
        # Quorate checks restored data until the log has a later snapshot, so Go etcd makes one.
        member.program, member.variables = cluster.program if cluster.is_go else oracle("etcd"), NO_COMPARISON
        member.set("snapshot-count=1")
    cluster.launch()
    until("each log has a snapshot", lambda: cluster.try_ctl("alarm", "list") and all(
        it.log.read_text().count('"saved snapshot') > 1 for it in cluster.members.values()))
    for member in cluster.members.values():
        member.kill()
        del member.flags["snapshot-count"]
        member.program = cluster.program
    cluster.launch()


def restore(cluster: Patient, name: str, line: str) -> None:
    """Restores one member, and follows the printed steps until the others have joined."""
    first = cluster[name]
    printed = cluster.must(["sh", "-c", f"{line.replace('DIR', str(first.data))} --yes"])
    first.restart()
    for disarm in re.findall(r"etcdctl alarm disarm.*", printed):
        cluster.must(["sh", "-c", disarm])

    output = cluster.directory / "join.log"
    for join, other in re.findall(r"(quorate restore .* --join --name (m\d) .*)", printed):
        joining = cluster.spawn(f"{join.replace(str(first.data), str(cluster[other].data))} --yes", output)
        until("the data is written", lambda other=other: f"Start {other} now" in output.read_text())
        cluster[other].restart()
        assert joining.wait(60) == 0


def keep(cluster: Patient, found: Diagnosis, side: str) -> None:
    """Follows the steps for one side."""
    steps, output = found.steps(r"critical \w+-mismatch"), cluster.directory / "replace.log"
    steps = steps[steps.index(f"To keep the data of {side}:") + 1:]
    for step in takewhile(lambda step: not step.startswith("To keep"), steps):
        named, line = [cluster[name] for name in re.findall(r"\bm\d\b", step)], command(step)
        if step.startswith("Stop"):
            for member in cluster.members.values() if "all members" in step else named:
                member.kill()
            for emptied in named:
                shutil.rmtree(emptied.data)
        elif "quorate restore" in step:
            restore(cluster, named[0].name, line)
        elif "member replace" in step:
            replacing = cluster.spawn(line, output)
            until("the settings are printed", lambda: "existing" in output.read_text())
            emptied.set("initial-cluster-state=existing")
            emptied.restart()
            assert replacing.wait(60) == 0
        elif line:
            until(line, lambda line=line: cluster.run(["sh", "-c", line]).returncode == 0)
    cluster.await_health("--compare")
    assert len(list(cluster.directory.glob("given-up-*.db"))) == 1


def values(cluster: Patient, key: str) -> set[str]:
    return {cluster.must(["etcdctl", *cluster.flags(name), "get", key, "--print-value-only"]).strip() for name in cluster.members}


def test_majority_is_right(cluster: Patient) -> None:
    """The doctor names the key that differs between members, and its steps keep the majority's data."""
    same = [f"put a{number} same" for number in range(20)]
    diverge(cluster, [*same, "put key value-1"], [*same, "put key value-2"])
    found = cluster.await_finding("hash-mismatch", 2, "--compare")
    assert "Compared 21 keys of m1 at revision 22 and m3 at revision 22: 1 differs." in found.text, found
    assert "key key (value differs): m1 created 22" in found.text and "value-" not in found.text, found
    keep(cluster, found, "m1, m2")
    assert values(cluster, "key") == {"value-1"}


def test_minority_is_right(cluster: Patient) -> None:
    """The doctor names the keys that the majority lacks, and its steps keep the minority's data."""
    diverge(cluster, ["put a same"], ["put a same", "put lost\x1b kept"])
    cluster.ctl("put", "later", "same")
    found = cluster.await_finding("revision-mismatch", 2, "--hash-bytes-max=1")
    assert "none differs" in found.text and "stopped early: the limit of 1 B" in found.text, found
    keys = json.loads(cluster.doctor("--compare", "-w=json").text)["findings"][0]["keys"]
    sample = [(it["key"]["text"], it["difference"], [side and side["mod_revision"] for side in it["sides"]]) for it in keys["sample"]]
    assert sample == [(r'"lost\x1b"', "missing", [None, 3]), ("later", "revisions", [3, 4])], keys
    keep(cluster, found, "m3")
    assert values(cluster, "lost\x1b") == {"kept"}


def test_history_differs(cluster: Patient) -> None:
    """The doctor says so when members differ only in their history."""
    diverge(cluster, ["put key 1", "put key 3"], ["put key 2", "put key 3"])
    assert "the current keys are equal" in cluster.await_finding("hash-mismatch", 2, "--compare").text


def plan_mixed(cluster: Patient, *flags: str) -> None:
    for member, program in zip(cluster.plan(3, *flags), [oracle("etcd"), oracle("etcd"), cluster.program]):
        member.program, member.variables = program, NO_COMPARISON


@pytest.mark.parametrize("server", ["ours"])
def test_quiet_after_compaction(cluster: Patient) -> None:
    """After a compaction in a large mixed cluster, the doctor reports a real difference, and no false one."""
    plan_mixed(cluster)
    cluster.launch()
    # Above 64 MiB, only the Go members remember the hash of a compaction.
    for number in [*range(51), 0]:
        until("a put", lambda number=number: cluster.try_ctl("put", f"big{number}", text="x" * 1_400_000))
    revision = json.loads(cluster.ctl("put", "key", "value-1", "-w=json"))["header"]["revision"]
    cluster.ctl("compaction", str(revision), "--physical", "--command-timeout=30s")
    passed = {"check": "hashes", "message": f"m1, m2, m3 have the same keys at revision {revision}"}
    assert passed in json.loads(cluster.doctor("--compare", "--command-timeout=30s", "-w=json").text)["passed"]
    # The pages of Go etcd have no checksums.
    cluster["m2"].kill()
    database = cluster["m2"].data / "member/snap/db"
    database.write_bytes(database.read_bytes().replace(b"value-1", b"value-2"))
    cluster.launch("m2")
    found = cluster.await_finding("hash-mismatch", 2, "--compare")
    assert "key key (value differs)" in found.text and "To keep the data of m1, m3:" in found.text, found


@pytest.mark.parametrize("server", ["ours"])
def test_role_differs(cluster: Patient) -> None:
    """The doctor names a role that Go etcd and Quorate can read differently, and its fix makes them agree."""
    def create(role: str, grants: list[str]) -> None:
        for line in [f"role add {role}", *(f"role grant-permission {role} {it}" for it in grants), f"user grant-role app {role}"]:
            cluster.ctl(*line.split())

    def split(_: str) -> None:
        create("app-keys", [f"readwrite {key}" for key in keys])
        create("app-prefixes", [f"readwrite {key} --prefix" for key in keys] + narrowing)

    plan_mixed(cluster, "bcrypt-cost=4")
    cluster.launch()
    keys = [f"/app{number}" for number in "36157042"]
    narrowing = [f"read {key} --prefix" for key in keys]
    for user in ["root", "app"]:
        cluster.ctl("user", "add", f"{user}:{PASSWORD}")
    create("app", [f"readwrite {key} {end}" for key in keys for end in ["", "--prefix"]] + narrowing)
    cluster.ctl("auth", "enable")
    app = f"--user=app:{PASSWORD}"
    assert "not checked: roles: this needs the role root" in cluster.doctor("--migrate", app).text
    cluster.connection = [f"--user=root:{PASSWORD}"]
    found = cluster.await_finding("migrate-role", 1, "--migrate")
    cluster.follow(found.steps("warning migrate-role: the role app "), split)
    for member in cluster.members.values():
        put = ["etcdctl", f"--endpoints={member.url}", app, "put"]
        for key in keys:
            cluster.must([*put, key, "v"])
            assert "permission denied" in cluster.run([*put, f"{key}/x", "v"]).stderr
    cluster.await_health("--migrate", "--compare")
