"""Brings the other hosts into a cluster of one: with `--join`, or by themselves under auto."""

import re
import time

from kit import until
from kit.keys import encoded

from . import terminal
from .ledger import PREFIX
from .site import Host, Site

# A host that has not joined after this long stays out, even if no member reports a rival.
SELF_JOIN_SECONDS = 45


class Joins:
    """`steps` is a text with the lines for `--join` and for the doctor."""

    def __init__(self, site: Site, steps: str, *, may_leave_out: bool, may_repeat: bool) -> None:
        self.site = site
        self.first = site.serving[0]
        self.steps = steps
        self.added_flags = site.tls_flags if "Add --secret-file" in steps else ""
        self.may_leave_out = may_leave_out
        self.may_repeat = may_repeat

    def run(self, *, may_old_data_start: bool) -> Host | None:
        """Returns a host on which the operator wants to repeat the restore."""
        site = self.site
        others = [host for host in site.draw.sample(site.hosts, 3) if host is not self.first]

        # Running hosts act at once, so the ledger must learn their outcome before anything else changes.
        automatic = [host for host in others if site.is_auto and host.is_running]
        automatic.sort(key=lambda host: bool(host.contents.histories))
        outside = [host for host in automatic if not self.joins_by_itself(host)]

        for host in outside + [host for host in others if host not in automatic]:
            if site.is_auto and host not in outside and self.is_started(host, may_old_data_start=may_old_data_start):
                host.member.start()
                if self.joins_by_itself(host):
                    continue
            if not self.bring_in(host):
                return host
        return None

    def is_started(self, host: Host, *, may_old_data_start: bool) -> bool:
        if host.contents.is_damaged:
            return False
        if not host.contents.histories:
            return True

        # Two old members would elect a leader, which tests/drills/cluster covers.
        is_alone = all(other in self.site.serving for other in self.site.running())
        return may_old_data_start and is_alone and self.site.happens(0.5, "lost host returns")

    def bring_in(self, host: Host) -> bool:
        site = self.site
        is_rival = site.is_auto and host.is_running

        if self.may_leave_out and host.contents.writes and site.happens(0.2, "host left out until the next disaster"):
            self.may_leave_out = False
            if not is_rival:
                host.member.kill()
            return True

        if is_rival and site.happens(0.5, "cluster keep") and self.keep_restored_cluster(host):
            return True
        return self.join_by_command(host)

    def is_listed(self, host: Host) -> bool:
        return host.member.peer_url in self.first.client.members()

    def admit(self, host: Host) -> None:
        until(f"{host.name} votes", lambda: self.first.client.members().get(host.member.peer_url))
        self.site.ledger.check_no_silent_loss(f"the joining host {host.name}", host.contents)

        self.site.catch_up(host)
        self.site.serving.append(host)

    def joins_by_itself(self, host: Host) -> bool:
        site = self.site
        deadline = time.monotonic() + SELF_JOIN_SECONDS

        def is_decided() -> bool:
            time.sleep(0.5)
            return self.is_listed(host) or self.first.client.metric("quorate_rival_clusters") > 0 or time.monotonic() > deadline

        if host.contents.histories:
            until(f"{host.name} joins or stays out", is_decided)
            if not self.is_listed(host) and self.stays_out(host):
                return False

        site.meet("old member joins by itself" if host.contents.histories else "empty host joins by itself")
        self.admit(host)
        return True

    def ask_doctor(self) -> str:
        """Many seeds share the machine, so a member may need longer than the default timeout."""
        line = terminal.printed(r"^ +(quorate doctor.*)", self.first, self.steps)
        return terminal.run(self.site, self.first, f"{line}{self.added_flags} --command-timeout 60s")

    def stays_out(self, host: Host) -> bool:
        """Checks the signs of a member that stays out. Returns false if it has joined meanwhile."""
        site = self.site
        report = self.ask_doctor()
        if "rival-cluster" in report and not re.search(rf"same data, on .*{host.name}", report):
            # That dispute is about another host, and this one has only just started.
            time.sleep(SELF_JOIN_SECONDS)
            report = self.ask_doctor()

        stale_read = host.client.try_call("kv/range", key=encoded(PREFIX), serializable=True)
        if self.is_listed(host):
            return False

        site.meet("member stays out")
        findings = "".join(re.findall(r"^(?:critical|warning).*(?:\n .*)*", report, re.MULTILINE))
        is_named = re.search(rf"\b({host.name}|{re.escape(host.member.host)})\b", findings)
        assert is_named, f"{host.name} stays out, and the doctor does not name it"

        # A host that was restored too leads a cluster of its own, which goes on serving.
        assert not stale_read or host.client.metric("etcd_server_is_leader"), f"{host.name} stays out, and serves stale reads"
        return True

    def keep_restored_cluster(self, host: Host) -> bool:
        """Returns false if the command advises `--join` instead."""
        site = self.site
        said = terminal.run(site, self.first, f"quorate cluster keep {site.connection(self.first)}")
        if "quorate restore --join" in said:
            return False

        # A count of zero says that nothing is lost.
        for names, count in re.findall(r"seen at (\S+);.*\n(?: +Revisions that only it has: (\d+))?", said):
            if host.name in names.split(",") and count != "0":
                site.ledger.give_up(host.contents.writes)

        if not self.is_listed(host):
            terminal.run(site, self.first, terminal.printed(r"To keep it: (.*)", self.first, said))
        self.admit(host)
        return True

    def join_line(self, host: Host) -> str:
        if own := re.search(rf"quorate restore .* --join {re.escape(host.identity)} .*", self.steps):
            return own[0]

        # The restored data does not list a host that was left out before. The steps say to correct the line.
        line = terminal.printed(r"(quorate restore .* --join .*)", self.first, self.steps)
        return re.sub(r"(--name \S+ )?--peer-urls \S+", host.identity, line)

    def accept_losses(self, host: Host, said: str) -> None:
        names = terminal.source_names(self.site, host)
        self.site.ledger.give_up(terminal.shown_losses(said, names))

        # A command that only corrects a learner's address replaces no data.
        if "Writing " in said:
            terminal.check_damage_shown(host.contents, said, names)
            terminal.record_aside(host, said)

    def join_by_command(self, host: Host) -> bool:
        """Returns false if the operator prefers this host's data."""
        site = self.site
        host.member.kill()
        line = self.join_line(host) + self.added_flags
        wrong_flag = site.draw.choice(["--wal-dir", "--peer-urls"]) if site.chance(0.2) else None

        # Each turn ends the loop, corrects the one mistake, or adds --force.
        while True:
            typed = terminal.with_wrong(wrong_flag, site, host, line) if wrong_flag else line
            said = terminal.run(site, host, typed, is_mistaken=bool(wrong_flag))

            if f"Start {host.name} now" in said:
                self.accept_losses(host, said)
                if not wrong_flag:
                    break
                site.meet(f"corrected {wrong_flag} in --join")
                wrong_flag = None
            elif "repeat the restore on this host" in said and "add --force" in said and "--force" not in line:
                # No member has confirmed the restored source, and this one is behind it.
                is_guess = "seems to be an earlier state" in said
                assert wrong_flag or is_guess or host.contents.era != site.ledger.era, f"an ordinary night needs --force on {host.name}"
                if self.may_repeat and site.happens(0.5, "restore repeated on a joining host"):
                    return False
                site.meet("--join --force")
                line += " --force"
            else:
                raise terminal.dead_end(host, said)

        terminal.printed("(it is now a voting member)", host, said)
        site.meet("--join")
        self.admit(host)
        return True
