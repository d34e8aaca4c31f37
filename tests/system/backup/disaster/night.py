"""The kinds of disasters, each with the tool that brings a cluster back."""

import time

from kit import until

from . import terminal
from .join import Joins
from .restore import NothingLeft, Restore
from .site import STORE, TOKEN, Host, Site

# These follow a loss of hosts, and print their steps. A seed ends with one of them.
GUIDED = ["restore"] * 5 + ["restore --use", "restore --to-revision", "restore from survivors"]
UNGUIDED = ["etcdutl"] * 4 + ["--force-new-cluster", "empty hosts"] * 2
# Two hosts with different pasts can send the operator to each other for ever. After this many turns, it takes --force.
REPEATS_MAX = 2


class Night:
    def __init__(self, site: Site, *, is_last: bool) -> None:
        self.site = site
        self.is_last = is_last

        at_hand = [name for name in site.stored if not site.chance(0.15)]
        self.at_hand = site.draw.sample(at_hand, len(at_hand))
        sources = "".join(f" --from {name}" for name in self.at_hand)
        self.plain_line = f"quorate restore {site.directory_flags}{sources}{site.tls_flags}"

    def run(self, kind: str) -> None:
        self.site.note_contents()
        if kind == "etcdutl":
            self.go_back_with_etcdutl()
        elif kind == "--force-new-cluster":
            self.force_new_cluster()
        elif kind == "empty hosts":
            self.come_back_empty()
        else:
            self.restore(kind)

    def restore(self, kind: str) -> None:
        site = self.site
        self.end_quorum()

        empty = [host for host in site.hosts if not any(host.folder.iterdir())]
        if site.is_auto and empty and site.happens(0.5, "empty host waits"):
            empty[0].member.start()

        try:
            steps = Restore(site, *self.first_command(kind), self.plain_line).run()
        except NothingLeft:
            site.meet("nothing left")
            self.come_back_empty()
        else:
            self.join_others(steps, may_old_data_start=True)

    def end_quorum(self) -> None:
        """Checks the refusal beside a quorum, and then stops members until no leader is left."""
        site = self.site
        running = [host for host in site.serving if host.is_running]
        if len(running) >= 2:
            site.meet("refused beside a quorum")
            asked = next(host for host in running if host.contents.era is not None)
            asked.client.header()

            host = site.draw.choice(site.hosts)
            said = terminal.run(site, host, f"{self.plain_line} --endpoints {asked.member.url}")
            assert ("in use" if host.is_running else "still has a quorum") in said, f"no refusal beside a quorum: {said}"
            for host in site.draw.sample(running, len(running) - 1):
                host.member.kill()

        survivors = [host for host in running if host.is_running]
        until("no leader is left", lambda: not any(host.client.metric("etcd_server_has_leader") for host in survivors))

    def first_command(self, kind: str) -> tuple[Host, str]:
        """Falls back to a plain restore if the disaster has left nothing for `kind`."""
        site = self.site
        host = site.draw.choice(site.hosts)
        intact = [host for host in site.serving if host.contents.writes and not host.contents.is_damaged]

        line = self.plain_line
        if kind == "restore from survivors" and intact:
            host = site.draw.choice([host for host in intact if host.is_running] or intact)
            line = f"quorate restore {site.directory_flags}{site.tls_flags}"
        elif kind == "restore --to-revision" and STORE in self.at_hand and site.restorable:
            line += f" --to-revision {site.draw.choice(site.restorable)}"
        elif kind == "restore --use" and self.at_hand:
            line += f" --use {self.at_hand[0]}"
        else:
            kind = "restore"

        site.meet(kind)
        return host, line

    def join_others(self, steps: str, *, may_old_data_start: bool) -> None:
        for repeats in range(REPEATS_MAX + 1):
            joins = Joins(self.site, steps, may_leave_out=not self.is_last, may_repeat=repeats < REPEATS_MAX)
            preferred = joins.run(may_old_data_start=may_old_data_start)
            if not preferred:
                return

            self.site.stop_all()
            self.site.note_contents()
            steps = Restore(self.site, preferred, self.plain_line, self.plain_line).run()

    def manual_steps(self, first: Host) -> str:
        """etcd's own tools print no steps, so these come from docs/restore.md."""
        connection = self.site.connection(first)
        return f"  quorate restore {self.site.directory_flags} --join --peer-urls URL {connection}\n  quorate doctor {connection}"

    def reachable_hosts(self) -> list[Host]:
        """Two static members are a quorum, so the third host can stay down with its old data."""
        site = self.site
        is_one_out = not (site.is_auto or self.is_last) and site.happens(0.5, "host left out until the next disaster")
        return site.draw.sample(site.hosts, 2 if is_one_out else 3)

    def come_back_empty(self) -> None:
        self.site.meet("empty hosts")
        self.site.stop_all()
        self.site.bootstrap(self.reachable_hosts())
        self.site.ledger.go_on_from(())

    def go_back_with_etcdutl(self) -> None:
        site = self.site
        site.meet("etcdutl")
        site.stop_all()
        snapshot = site.draw.choice([name for name in site.stored if name != STORE])

        has_new_token = site.happens(0.4, "etcdutl with a new token")
        token = f"new-{site.ledger.era}" if has_new_token else TOKEN
        line = f"etcdutl snapshot restore {snapshot} {site.directory_flags} --initial-cluster-token {token}"
        if site.happens(0.4, "etcdutl with a bump"):
            line += " --bump-revision 1000000000 --mark-compacted"

        hosts = [site.draw.choice(site.hosts)] if site.is_auto else self.reachable_hosts()
        for host in hosts:
            host.wipe()
            url = host.member.peer_url
            members = f"{host.name}={url}" if site.is_auto else site.cluster.initial()
            terminal.run(site, host, f"{line} --name {host.name} --initial-advertise-peer-urls {url} --initial-cluster {members}")

        # The later writes are undone on purpose, but no command has printed their loss.
        site.ledger.undone |= set(site.ledger.history)
        site.ledger.go_on_from(site.stored[snapshot].histories[0])
        site.launch(hosts)

        if site.is_auto:
            # A second restore with the same token can repeat the cluster ID, and raft would then mix both logs.
            self.grow_from(hosts[0], may_old_data_start=has_new_token or site.met["etcdutl"] == 1)

    def force_new_cluster(self) -> None:
        site = self.site
        site.meet("--force-new-cluster")

        # As in Go etcd, the flag may drop what was committed in the last 100 ms before a kill.
        time.sleep(1)
        site.stop_all()
        host = site.draw.choice(site.serving)

        # The member ignores the flag at its second start in a row, unless this file is deleted.
        (host.folder / "data/member/force-new-cluster-used").unlink(missing_ok=True)
        host.member.set("force-new-cluster=true")
        site.launch([host])
        del host.member.flags["force-new-cluster"]

        site.ledger.go_on_from(site.ledger.history)
        self.grow_from(host, may_old_data_start=False)

    def grow_from(self, first: Host, *, may_old_data_start: bool) -> None:
        self.site.catch_up(first)
        for host in self.site.hosts:
            if host is not first and self.site.chance(0.6):
                host.wipe()

        self.join_others(self.manual_steps(first), may_old_data_start=may_old_data_start)
