"""The three hosts of one seed, with their settings, snapshots and backup store."""

import random
import shutil
import ssl
import time
from collections import Counter
from pathlib import Path

from kit.cluster import Cluster, Member

from .client import PASSWORD, Client
from .ledger import Contents, Ledger, numbers

TOKEN = "drill"
# The store's path from any host's folder.
STORE = "../store"


class Host:
    """Commands run in the host's folder, which has the directories `data` and perhaps `wal`."""

    def __init__(self, member: Member, tls: ssl.SSLContext | None) -> None:
        self.member = member
        self.name = member.name
        self.folder = member.data
        self.client = Client(member.host, tls)
        self.identity = f"--name {member.name} --peer-urls {member.peer_url}"

        self.contents = Contents()
        # The data that commands have set aside, by its path.
        self.asides: dict[str, Contents] = {}

    @property
    def is_running(self) -> bool:
        return self.member.running is not None and self.member.running.exit_code() is None

    def wipe(self) -> None:
        self.member.kill()
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir()

        self.contents = Contents()
        self.asides = {}


class Site:
    def __init__(self, server: str, directory: Path, seed: int) -> None:
        self.draw = random.Random(seed)
        self.is_plain = seed == 0
        self.cluster = Cluster(server, directory, 1)
        self.directory = self.cluster.directory

        self.ledger = Ledger()
        self.met: Counter[str] = Counter()

        self.is_auto = self.happens(0.5, "auto")
        self.has_secret = self.happens(0.4, "secret")
        self.has_users = self.happens(0.4, "users")
        self.has_wal_dir = self.happens(0.3, "separate WAL")

        self.directory_flags = "--data-dir data" + (" --wal-dir wal" if self.has_wal_dir else "")
        self.tls_flags = f" --secret-file {self.directory}/secret" if self.has_secret else ""
        self.login_flags = self.tls_flags or (f" --user root:{PASSWORD}" if self.has_users else "")

        self.hosts: list[Host] = []
        # The hosts of the cluster that serves. Any other one still has data of an earlier cluster.
        self.serving: list[Host] = []
        # The snapshots and the store, by their paths from a host's folder.
        self.stored: dict[str, Contents] = {}
        # The revisions that the store's last writer has shipped.
        self.restorable: list[int] = []

    def note(self, text: str) -> None:
        self.cluster.log.write(f"{time.strftime('%T')} {text}\n")

    def meet(self, situation: str) -> None:
        self.met[situation] += 1
        self.note(f"# {situation}")

    def chance(self, probability: float) -> bool:
        return not self.is_plain and self.draw.random() < probability

    def happens(self, probability: float, situation: str) -> bool:
        is_drawn = self.chance(probability)
        if is_drawn:
            self.meet(situation)
        return is_drawn

    def note_contents(self) -> None:
        for name, contents in ({host.name: host.contents for host in self.hosts} | self.stored).items():
            self.note(f"# {name} has the writes {[numbers(history) for history in contents.histories]}, of era {contents.era}")

    def set_up(self, flags: list[str]) -> None:
        tls = None
        flags = [*flags, "bcrypt-cost=4", f"initial-cluster-token={TOKEN}"]
        if self.is_auto:
            flags.append("initial-cluster-state=auto")
        if self.has_secret:
            tls = self.make_secret()
            self.cluster.scheme = "https"
            flags.append(f"quorate-secret-file={self.directory}/secret")

        self.hosts = [Host(member, tls) for member in self.cluster.plan(3, *flags)]
        for host in self.hosts:
            host.member.set(f"data-dir={host.folder}/data")
            if self.has_wal_dir:
                host.member.set(f"wal-dir={host.folder}/wal")

        self.bootstrap(self.hosts)

    def make_secret(self) -> ssl.SSLContext:
        self.cluster.must(["quorate", "secret", "new", "--output=secret"])
        self.cluster.must(["quorate", "secret", "issue", "--secret-file=secret", "--output=app"])

        tls = ssl.create_default_context(cafile=self.directory / "app/ca.crt")
        tls.load_cert_chain(self.directory / "app/tls.crt", self.directory / "app/tls.key")
        return tls

    def bootstrap(self, hosts: list[Host]) -> None:
        for host in hosts:
            host.wipe()
        self.launch(hosts)

        if self.has_users:
            hosts[0].client.enable_users()

    def launch(self, hosts: list[Host]) -> None:
        self.cluster.launch(*(host.name for host in hosts))
        self.serving = list(hosts)

    def running(self) -> list[Host]:
        return [host for host in self.hosts if host.is_running]

    def stop_all(self) -> None:
        for host in self.hosts:
            host.member.kill()

    def host(self, word: str) -> Host:
        """Finds a host by its name or one of its URLs."""
        return next(host for host in self.hosts if word in (host.name, host.member.url, host.member.peer_url))

    def connection(self, host: Host) -> str:
        return f"--endpoints {host.member.url}{self.login_flags}"

    def catch_up(self, host: Host) -> None:
        """Checks that the host serves the ledger's history, and records that it has it."""
        found = self.ledger.identify(host.client.keys())
        assert found == self.ledger.history, f"{host.name} has the writes {numbers(found)}, not {numbers(self.ledger.history)}"
        host.contents = self.ledger.contents()

    def download(self, host: Host, file: str) -> None:
        self.catch_up(host)
        self.cluster.must(["etcdctl", *self.connection(host).split(), "--dial-timeout=20s", "snapshot", "save", file])

    def save_snapshot(self) -> None:
        file = f"after-{self.ledger.history[-1].number}-era-{self.ledger.era}.db"
        self.download(self.draw.choice(self.serving), file)
        self.stored[f"../{file}"] = self.ledger.contents()
