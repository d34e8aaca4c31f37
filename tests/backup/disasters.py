"""disasters.py SERVER DIRECTORY [SEED...]: draws disasters, and brings each cluster back as docs/restore.md says.

The operator types only the first `quorate restore`, and then follows what the commands print. The cluster must end with three
healthy members that hold the newest state of any intact source, unless there is none. Seed 0 has a kube-apiserver.
"""

import json
import os
import random
import re
import shutil
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

from kit import PATIENCE, Failure, until
from kit.cluster import Cluster, Member
from kubernetes import ControlPlane

SEEDS = 30
AT_ONCE = 4
# The cluster's life has this many steps, each with one key. A source's level is the last step that it holds.
STEPS = 4
FATES = ["intact", "stale", "damaged-log", "damaged-database", "gone", "gone"]
BACKUPS = ["fresh", "stale", "cut", "absent"]
PASSWORD = "pw"
MAPS = "/api/v1/namespaces/default/configmaps"


def require(holds: object, otherwise: object) -> None:
    if not holds:
        raise Failure(str(otherwise))


class Disaster:
    """A cluster, and what happens to it. Each host has a folder, with the data directory `data`."""

    def __init__(self, server: str, directory: Path, seed: int) -> None:
        self.draw = draw = random.Random(seed)
        self.cluster = Cluster(server, directory / str(seed), seed + 1)
        self.is_auto, self.has_secret, self.has_users = (seed > 0 and draw.random() < 0.5 for _ in range(3))
        self.backup = draw.choice(BACKUPS) if seed > 0 else "fresh"
        self.backup_level = {"fresh": STEPS, "absent": 0}.get(self.backup, draw.randrange(1, STEPS))
        self.store = self.cluster.directory / "store"
        self.tls = [f"--secret-file={self.cluster.directory}/secret"] if self.has_secret else []
        self.cluster.scheme = "https" if self.has_secret else "http"
        self.members = self.cluster.plan(3, "bcrypt-cost=4")
        self.fates = {member: draw.choice(FATES) if seed > 0 else "gone" for member in self.members}
        levels = {"intact": STEPS, "damaged-log": STEPS, "damaged-database": 0, "gone": 0}
        self.levels = {member: levels.get(fate, draw.randrange(1, STEPS)) for member, fate in self.fates.items()}

    def __str__(self) -> str:
        traits = [word for word, holds in [("auto", self.is_auto), ("secret", self.has_secret), ("users", self.has_users)] if holds]
        return ", ".join([*self.fates.values(), f"backup {self.backup}", *traits])

    def found(self) -> None:
        cluster = self.cluster
        cluster.connection = [*self.tls, "--command-timeout=30s", "--dial-timeout=10s"]
        if self.has_secret:
            cluster.must(["quorate", "secret", "new", "--output=secret"])
        for member in self.members:
            member.data.mkdir()
            member.data /= "data"
            member.set(f"data-dir={member.data}")
            if self.is_auto:
                member.set("initial-cluster-state=auto", "initial-cluster-token=drill")
            if self.has_secret:
                member.set(f"quorate-secret-file={cluster.directory}/secret")
        cluster.launch()
        if self.has_users:
            cluster.ctl("user", "add", f"root:{PASSWORD}")
            cluster.ctl("auth", "enable")
            cluster.connection.append(f"--user=root:{PASSWORD}")

    def shipped(self) -> dict[Path, int]:
        """Returns the revision of each log object."""
        return {path: int(path.name.split("-")[3]) for path in sorted(self.store.glob("v1-*/log-*.zst"))}

    def live(self) -> None:
        cluster, writer, kept = self.cluster, None, 0
        if self.backup != "absent":
            line = f"exec quorate backup run --data-dir m1/data --to store --work-dir . {' '.join(cluster.flags())}"
            writer = cluster.spawn(line, cluster.directory / "writer.log")
            until("a whole chain", lambda: list(self.store.glob("v1-*/hash-*")))
        for step in range(1, STEPS + 1):
            revision = json.loads(cluster.ctl("put", f"step{step}", "v", "-w", "json"))["header"]["revision"]
            for member in self.members:
                if self.levels[member] == step:
                    self.settle(member)
            if step == self.backup_level:
                kept = revision
                until("the backup has the step", lambda kept=kept: max(self.shipped().values()) >= kept)
            if writer and (step == STEPS or (step == self.backup_level and self.backup == "stale")):
                writer.terminate()
                writer.wait(PATIENCE)
        if self.backup == "cut":
            os.truncate(next(path for path, revision in self.shipped().items() if revision > kept), 10)

    def settle(self, member: Member) -> None:
        """Waits until the member's database has all writes. Keeps a copy of a member that will be stale."""
        for words in [["get", "x"], ["snapshot", "save", "settled.db"]]:
            self.cluster.must(["etcdctl", *self.cluster.flags(member.name), *words])
        if self.fates[member] == "stale":
            member.kill()
            self.cluster.must(["cp", "-a", "--sparse=always", str(member.data), f"{member.data}.earlier"])
            member.restart()

    def strike(self) -> None:
        for member, fate in self.fates.items():
            if fate != "intact" or self.draw.random() < 0.2:
                member.kill()
        for member, fate in self.fates.items():
            if fate in ("stale", "gone"):
                shutil.rmtree(member.data)
            if fate == "stale":
                Path(f"{member.data}.earlier").rename(member.data)
            if fate.startswith("damaged"):
                with next(member.data.glob("member/wal/*.wal" if fate == "damaged-log" else "member/snap/db")).open("r+b") as file:
                    file.write(self.draw.randbytes(8192))

    def check(self) -> None:
        cluster, level = self.cluster, max(self.backup_level, *self.levels.values())

        def is_whole() -> bool:
            listed = cluster.run(["etcdctl", *cluster.flags(), "member", "list", "--command-timeout=3s"]).stdout.splitlines()
            return [line.endswith("false") for line in listed] == [True] * 3 and cluster.try_ctl("endpoint", "health", "--cluster")

        until("three healthy voters", is_whole)
        cluster.ctl("put", "stepped-on", "v")
        expected = [f"step{step}" for step in range(1, level + 1)] + ["stepped-on"]
        for member in self.members:
            found = json.loads(cluster.must(["etcdctl", *cluster.flags(member.name), "get", "x", "-w", "json"]))
            require(found["header"]["revision"] > 10**9, f"{member.name} is not of a restored cluster")
            keys = cluster.must(["etcdctl", *cluster.flags(member.name), "get", "step", "--prefix", "--keys-only"]).split()
            require(keys == expected, f"{member.name} has {keys}, not {expected}")
        require(("true" in cluster.ctl("auth", "status")) == self.has_users, "authentication has changed")


class Operator:
    def __init__(self, disaster: Disaster) -> None:
        self.disaster, self.cluster, self.members = disaster, disaster.cluster, disaster.members
        backup = [] if disaster.backup == "absent" else [f"--from {disaster.store}"]
        self.first_line = " ".join(["quorate restore --data-dir data", *backup, *disaster.tls])
        self.met: Counter[str] = Counter()

    def type(self, host: Member, line: str) -> str:
        """Runs a line on a host, and starts the member when the command says so. Returns the output."""
        # Real hosts have their data at the same path.
        line = re.sub(r"/\S+/m\d/data", "data", line)
        password = f"ETCDCTL_PASSWORD={PASSWORD}" if "--user" in line else ""
        output = self.cluster.directory / "output"
        command = self.cluster.spawn(f"cd {host.name}; echo y | ETCD_NAME={host.name} {password} {line}", output)
        try:
            until(line, lambda: command.poll() is not None or f"Start {host.name} now" in output.read_text())
            if command.poll() is None:
                host.start()
            command.wait(PATIENCE)
        finally:
            self.cluster.log.write(f"{time.strftime('%T')} {host.name}$ {line}\n{output.read_text()}")
        return output.read_text()

    def stop_all(self) -> None:
        for member in self.members:
            member.kill()

    def position(self, host: Member) -> tuple[int, ...]:
        """The term and index of a stopped host's own data, by a dry run."""
        found = re.search(r"^data +\S+ +(\d+):(\d+)", self.type(host, f"{self.first_line} --dry-run"), re.MULTILINE)
        return tuple(map(int, found.groups())) if found else ()

    def choose_hosts(self) -> list[Member]:
        """Without auto, the operator is careless, and relies on the refusals."""
        hosts = self.disaster.draw.sample(self.members, 3)
        running = [member for member in self.members if member.running]
        if len(running) >= 2:
            until("a leader", lambda: self.cluster.run(["etcdctl", *self.cluster.flags(running[0].name), "get", "x"]).returncode == 0)
            said = self.type(hosts[0], f"{self.first_line} --endpoints {running[0].url}")
            require(("in use" if hosts[0].running else "still has a quorum") in said, said)
            self.met["quorum"] += 1
            self.stop_all()
        elif running:
            asked = f"quorate restore --data-dir none --dry-run --endpoints {running[0].url} {' '.join(self.disaster.tls)}"
            until("the survivor misses its leader", lambda: "has a quorum" not in self.type(hosts[0], asked))
        if self.disaster.is_auto:
            hosts.sort(key=lambda host: () if host.running else self.position(host), reverse=True)
        return hosts

    def restore(self) -> bool:
        """Returns false if every host has refused for lack of data."""
        host, *untried = self.choose_hosts()
        line = self.first_line
        for _ in range(12):
            host.kill()
            said = self.type(host, line)
            if elsewhere := re.search(r"that of (m\d)\. Stop that member, and run on its host:\n +(.*)", said):
                self.met["elsewhere"] += 1
                host, line = self.cluster[elsewhere[1]], elsewhere[2]
            elif flag := re.search(r"by adding:\n +(.*)", said):
                require(self.disaster.backup == "cut" and "The latest moment that works" in said, said)
                self.met["damaged"] += 1
                line += f" {flag[1]}"
            elif "are a majority" in said:
                require(sum(fate in ("intact", "stale") for fate in self.disaster.fates.values()) >= 2, said)
                self.met["majority"] += 1
                self.stop_all()
            elif "no source has intact data" in said:
                if not untried:
                    return False
                host = untried.pop(0)
            elif newer := self.follow_steps(host, said):
                self.met["newer"] += 1
                self.stop_all()
                host, line = newer, self.first_line
            else:
                return True
        raise Failure("the printed steps go round in circles")

    def follow_steps(self, first: Member, said: str) -> Member | None:
        """Returns a host that has refused to join, because its data is newer."""
        lines = {name: line for line, name in re.findall(r"(quorate restore .* --join --name (m\d) .*)", said)}
        require(len(lines) == 2, said)
        first.restart()
        for name, line in lines.items():
            host = self.cluster[name]
            if self.disaster.is_auto and (self.disaster.fates[host] == "gone" or host.running):
                if not host.running:
                    host.start()
                continue
            host.kill()
            answer = self.type(host, line)
            if "repeat the restore on this host" in answer:
                return host
            require("it votes now" in answer, answer)
        return None


class ApiServer(ControlPlane):
    """It runs throughout the disaster, without controllers."""

    def __init__(self, cluster: Cluster) -> None:
        certificate, key = (str(cluster.directory / name) for name in ["api.crt", "api.key"])
        cluster.must(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=api", "-addext",
                      "subjectAltName=IP:127.0.0.1", "-out", certificate, "-keyout", key])
        urls = [member.url for member in cluster.members.values()]
        members = SimpleNamespace(directory=cluster.directory, urls=urls, ca=certificate, certificate=certificate, key=key)
        super().__init__(Path(shutil.which("kube-apiserver")).parent, 31443, members)
        self.start(members)
        self.put(MAPS, "POST", {"metadata": {"name": "before"}})

    def run(self, name: str, flags: list[str]) -> None:
        if name == "kube-apiserver":
            super().run(name, flags)

    def check(self) -> None:
        self.put(MAPS, "POST", {"metadata": {"name": "after"}})

        def cached() -> list[str]:
            return sorted(item["metadata"]["name"] for item in (self.get(f"{MAPS}?resourceVersion=0") or {}).get("items", []))

        until("the API server's cache has both objects", lambda: cached() == ["after", "before"])


def play(server: str, directory: Path, seed: int) -> Counter[str]:
    disaster, api = Disaster(server, directory, seed), None
    operator = Operator(disaster)
    try:
        disaster.found()
        api = ApiServer(disaster.cluster) if seed == 0 else None
        disaster.live()
        disaster.strike()
        if operator.restore():
            disaster.check()
            outcome = "restored"
        else:
            require(disaster.backup_level == 0 and not any(disaster.levels.values()), "all hosts refuse, though data is left")
            outcome = "nothing left"
        if api:
            api.check()
    except (Failure, subprocess.TimeoutExpired) as failure:
        print(failure)
        outcome = "FAILED"
    finally:
        if api:
            api.end()
        disaster.cluster.close()
    print(f"{seed}: {disaster}: {outcome}", flush=True)
    return operator.met + Counter([outcome])


def main() -> None:
    server, directory, *seeds = sys.argv[1:]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        totals = sum(pool.map(lambda seed: play(server, Path(directory), int(seed)), seeds or range(SEEDS)), Counter())
    print(", ".join(f"{name}: {count}" for name, count in totals.most_common()))
    sys.exit(1 if totals["FAILED"] else 0)


if __name__ == "__main__":
    main()
