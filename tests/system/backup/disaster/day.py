"""The time between two disasters: writes, compactions, snapshots and the continuous backup. It ends with the hosts' fates."""

import os
import shutil
import signal
from dataclasses import replace
from pathlib import Path

from harness import oracle
from kit import PATIENCE, until

from .ledger import Contents, keys_of
from .site import STORE, Host, Site

STEPS = 4
FATES = ["intact", "intact", "intact", "stale", "stale", "damaged log", "damaged database", "gone", "gone", "gone"]
BACKUPS = ["fresh", "fresh", "stale", "stale", "cut", "absent", "absent", "absent"]
# This covers both meta pages of a database, and the first records of a log.
DAMAGED_BYTES = 8192


class Backup:
    """One day's writer. It mostly finds the chains of earlier days in its store."""

    def __init__(self, site: Site, kind: str) -> None:
        self.site = site
        self.kind = kind
        self.last_step = STEPS if kind == "fresh" else site.draw.randrange(1, STEPS)
        self.path = site.directory / "store"

        if STORE in site.stored and (site.stored[STORE].is_damaged or kind == "cut" or site.chance(0.3)):
            shutil.rmtree(self.path)
            del site.stored[STORE]
        self.earlier_objects = set(self.path.glob("v1-*/*"))
        self.earlier_writes = len(site.ledger.history)

        host = site.draw.choice(site.serving)
        line = f"quorate backup run {site.directory_flags} --to {STORE} --work-dir .. {site.connection(host)}"
        log = site.directory / f"writer-{len(site.ledger.known)}.log"
        self.writer = site.cluster.spawn(f"cd {host.name}; exec {line}", log)
        until("the backup has a chain", lambda: self.new_objects("hash-*") or "continuing the chain" in log.read_text())

    def new_objects(self, pattern: str) -> list[Path]:
        return sorted(set(self.path.glob(f"v1-*/{pattern}")) - self.earlier_objects)

    def first_log_with(self, revision: int) -> Path:
        def logs() -> list[Path]:
            return [path for path in self.new_objects("log-*.zst") if int(path.name.split("-")[3]) >= revision]

        return until(f"the backup has revision {revision}", logs)[0]

    def after_step(self, step: int) -> None:
        site = self.site
        if step == self.last_step:
            site.restorable = [site.ledger.revisions[write] for write in site.ledger.history[self.earlier_writes :]]
            self.first_log_with(site.restorable[-1])
            self.record()

        if step == STEPS and self.kind == "cut":
            victim = self.first_log_with(site.restorable[-1] + 1)
            self.stop()
            os.truncate(victim, 10)
            site.stored[STORE] = replace(site.stored[STORE], is_damaged=True, era=None)
            site.restorable = []
        elif step == self.last_step and self.kind != "cut":
            self.stop()

    def record(self) -> None:
        contents = self.site.ledger.contents()
        if earlier := self.site.stored.get(STORE):
            era = contents.era if contents.era == earlier.era else None
            contents = replace(contents, histories=earlier.histories + contents.histories, era=era)
        self.site.stored[STORE] = contents

    def stop(self) -> None:
        self.writer.terminate()
        self.writer.wait(PATIENCE)


def write(site: Site) -> int:
    drawn = site.ledger.draw_write(site.draw)
    revision = site.draw.choice(site.serving).client.write(drawn)

    site.ledger.acknowledge(drawn, revision)
    site.note(f"# {drawn} has revision {revision}")
    return revision


class Day:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.fates: dict[Host, str] = {}
        self.copies: dict[Host, Contents] = {}

    def draw_fates(self, *, needs_survivor: bool) -> None:
        site = self.site
        self.fates = {host: "gone" if site.is_plain else site.draw.choice(FATES) for host in site.serving}
        if needs_survivor:
            self.fates[site.draw.choice(site.serving)] = "intact"

    def live(self, *, needs_snapshot: bool, needs_backup: bool) -> None:
        site = self.site
        kind = "fresh" if site.is_plain or needs_backup else site.draw.choice(BACKUPS)
        site.meet(f"backup {kind}")
        backup = None if kind == "absent" else Backup(site, kind)

        copy_steps = {host: site.draw.randrange(1, STEPS) for host, fate in self.fates.items() if fate == "stale"}
        snapshot_step = site.draw.randrange(1, STEPS) if needs_snapshot else None
        # Days differ in length, so that an abandoned past can have a higher or a lower revision than its successor.
        writes_max = site.draw.choice([1, 2, 6])

        for step in range(1, STEPS + 1):
            revisions = [write(site) for _ in range(site.draw.randint(1, writes_max))]
            if site.happens(0.15, "compaction"):
                site.serving[0].client.try_call("kv/compaction", revision=site.draw.choice(revisions), physical=True)

            if step == snapshot_step or site.chance(0.4 if step == STEPS else 0.15):
                site.save_snapshot()
            for host in site.serving:
                if copy_steps.get(host) == step:
                    self.copy_disk(host)
            if backup:
                backup.after_step(step)

        for host in site.serving:
            site.catch_up(host)

    def copy_disk(self, host: Host) -> None:
        """A paused member's files are those of a crash, and a pause is cheaper than a restart."""
        self.site.catch_up(host)
        self.copies[host] = host.contents

        pid = host.member.pid()
        os.kill(pid, signal.SIGSTOP)
        try:
            self.site.cluster.must(["cp", "-a", "--sparse=always", host.name, f"{host.name}.earlier"])
        finally:
            os.kill(pid, signal.SIGCONT)

    def flush(self, host: Host) -> None:
        """A member commits its database before it sends a snapshot."""
        self.site.download(host, "flushed.db")

    def make_one_differ(self) -> None:
        """Changes a value in one member's database, and waits until the others have outvoted it."""
        site = self.site
        site.meet("differing member")
        host = site.draw.choice(site.serving)
        self.fates[host] = "intact"
        self.flush(host)
        host.member.kill()

        key, right = site.draw.choice(sorted(keys_of(site.ledger.history).items()))
        host.contents = site.ledger.falsify(key)
        wrong = keys_of(host.contents.histories[0])[key]

        # Go rewrites the pages without our checksums, which would expose the change as damage.
        site.cluster.must([str(oracle("etcdutl")), "defrag", f"--data-dir={host.name}/data"])
        database = host.folder / "data/member/snap/db"
        database.write_bytes(database.read_bytes().replace(right.encode(), wrong.encode()))

        host.member.start()
        until(f"{host.name} is outvoted", lambda: "differs" in host.client.fetch("/health"))

    def strike(self) -> None:
        site = self.site
        for host, fate in self.fates.items():
            if fate == "damaged log":
                self.flush(host)

        for host, fate in self.fates.items():
            if fate != "intact" or site.chance(0.25):
                host.member.kill()

        for host, fate in self.fates.items():
            site.met[f"host {fate}"] += 1
            site.note(f"# {host.name}: {fate}, {'running' if host.is_running else 'stopped'}")
            self.change_disk(host, fate)

    def change_disk(self, host: Host, fate: str) -> None:
        copy = Path(f"{host.folder}.earlier")
        if fate == "gone":
            host.wipe()
        elif fate == "stale" and host in self.copies:
            shutil.rmtree(host.folder)
            copy.rename(host.folder)
            host.contents = self.copies[host]
        elif fate == "damaged log":
            self.damage(min(host.folder.glob("wal/*.wal" if self.site.has_wal_dir else "data/member/wal/*.wal")))
            host.contents = replace(host.contents, is_damaged=True)
        elif fate == "damaged database":
            self.damage(host.folder / "data/member/snap/db")
            host.contents = Contents(is_damaged=True)

        shutil.rmtree(copy, ignore_errors=True)

    def damage(self, path: Path) -> None:
        with path.open("r+b") as file:
            file.write(self.site.draw.randbytes(DAMAGED_BYTES))
