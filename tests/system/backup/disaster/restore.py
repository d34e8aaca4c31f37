"""The operator on the first host, from the first command to a member that serves.

The operator is careless: it picks any host and any offered choice, and relies on the refusals.
"""

import re
import time
from dataclasses import replace

from kit import Failure

from . import terminal
from .ledger import Contents, History, is_ordinary, numbers
from .site import STORE, Host, Site

# More commands than this mean that the refusals form a loop.
COMMANDS_MAX = 14
CHOICE = re.compile(r"--(use|to-revision|chain) ")
SUCCESS = re.compile(r"Restored revision")
CHOSEN = r"^(\S+) .*, chosen"


class NothingLeft(Exception):
    """Every host has refused for lack of data, and rightly so."""


class Restore:
    """`line` is the first command. `plain_line` is the night's `quorate restore` without any choice."""

    def __init__(self, site: Site, host: Host, line: str, plain_line: str) -> None:
        self.site = site
        self.host = host
        self.line = line
        self.plain_line = plain_line
        self.untried = list(site.hosts)

        self.wrong_flag = site.draw.choice(["--wal-dir", "--peer-urls", "--use"]) if site.chance(0.35) else None
        # The data that hosts had before a mistaken command. The corrected one still has to account for it.
        self.before_mistake: dict[Host, Contents] = {}
        self.has_gone_back = False

    def run(self) -> str:
        """Returns the output of the command that has restored `self.host`."""
        for _ in range(COMMANDS_MAX):
            self.host.member.kill()
            names = terminal.source_names(self.site, self.host)
            typed = self.spoiled_line()
            said = terminal.run(self.site, self.host, typed)

            if not SUCCESS.search(said):
                self.follow_refusal(said, is_mistaken=typed != self.line)
            elif typed != self.line:
                self.correct(said, names)
            else:
                self.start_and_judge(said, names)
                return said

        raise Failure("the printed steps go round in circles")

    def stored(self) -> dict[str, Contents]:
        return {name: self.site.stored[name] for name in re.findall(r"--from (\S+)", self.line)}

    def survivors(self, said: str) -> dict[str, Contents]:
        """A running member that the command has not found is judged when it joins."""
        running = {host.member.url: host.contents for host in self.site.running() if f"\n{host.member.url} " in said}
        return {"data": self.before_mistake.get(self.host, self.host.contents)} | running

    def spoiled_line(self) -> str:
        if not self.wrong_flag:
            return self.line
        if self.wrong_flag != "--use":
            return terminal.with_wrong(self.wrong_flag, self.site, self.host, self.line)

        others = [name for name in self.stored() if f"--use {name}" not in self.line]
        if not others or "--to-revision" in self.line:
            return self.line
        return re.sub(r" --use \S+", "", self.line) + f" --use {self.site.draw.choice(others)}"

    def correct(self, said: str, names: dict[str, Contents]) -> None:
        host = self.host
        self.site.meet(f"corrected {self.wrong_flag}")
        self.before_mistake[host] = host.contents
        terminal.record_aside(host, said)

        # This result never serves, so the drill cannot read how far it reaches.
        chosen = names[terminal.printed(CHOSEN, host, said)]
        prefixes = tuple(history[:end] for history in chosen.histories for end in range(len(history) + 1))
        host.contents = replace(chosen, histories=prefixes, is_damaged=False)

        if self.wrong_flag == "--peer-urls":
            self.line += f" --peer-urls {host.member.peer_url}"
        self.has_gone_back = self.wrong_flag == "--use"
        self.wrong_flag = None

    def follow_refusal(self, said: str, *, is_mistaken: bool) -> None:
        site = self.site
        if elsewhere := re.search(r"on the member (m\d)\b.* run on its host:\n +(.*)", said):
            site.meet("sent to a survivor's host")
            self.host = site.host(elsewhere[1])
            # A member with users tells its directories only to root.
            line = re.sub(r"--data-dir DIR\b", site.directory_flags, elsewhere[2])
            self.line = line.replace("--use DIR", "--use data")
        elif offers := re.findall(r"^ +(--(?:use|chain) \S+)", said, re.MULTILINE):
            self.choose(offers, said, is_mistaken=is_mistaken)
        elif "are a majority" in said:
            self.overrule_majority(said)
        elif "try again in a few seconds" in said:
            time.sleep(2)
        elif occupied := re.search(r"(?:runs|running|answers|listens) at (\S+:2380)|(\S+:2379) does not report", said):
            self.stop_occupant(site.host(occupied[1] or occupied[2]), said)
        elif "Add its name and peer URLs" in said:
            self.line += f" {self.host.identity}"
        elif "no source has intact data" in said:
            self.try_next_host(said)
        else:
            raise terminal.dead_end(self.host, said)

    def choose(self, offers: list[str], said: str, *, is_mistaken: bool) -> None:
        offer = self.site.draw.choice(offers)
        flag = offer.split()[0]
        self.site.meet(f"asked for {flag}")

        if flag == "--use" and not (is_mistaken or self.has_gone_back or CHOICE.search(self.line)):
            # A source that is a whole compaction behind a file or a backup cannot be told from one of another past.
            is_far_behind = re.search(r"The restored data lacks .*? of data|cannot tell whether one source", said)
            assert is_far_behind or not self.is_ordinary(said), "an ordinary night needs --use"
        self.line += f" {offer}"

    def is_ordinary(self, said: str) -> bool:
        return is_ordinary(list(self.survivors(said).values()), list(self.stored().values()))

    def overrule_majority(self, said: str) -> None:
        self.site.meet("refused beside a majority")
        if "(1 of 1 " in said:
            self.line += " --use data"
        else:
            survivors = [contents for contents in self.survivors(said).values() if contents.histories]
            assert len(survivors) >= 2, "one survivor counts as a majority"

            # Raft would mix two pasts whose members have the same IDs, if the operator started them as advised.
            # A running member shows only the end of its log, so the refusal must warn of that.
            pasts = sorted((contents.writes for contents in survivors if contents.era is not None), key=len)
            is_one_past = all(past <= pasts[-1] for past in pasts)
            assert is_one_past or "may have diverged" in said, "survivors with different pasts count as a majority"
        self.site.stop_all()

    def stop_occupant(self, occupant: Host, said: str) -> None:
        self.site.meet("told to stop a process")
        is_unidentified = any(part in said for part in ["may be running", "unidentified process", "may not be lost"])
        assert not is_unidentified, f"the process on {occupant.name} is not recognized, and needs --force"
        occupant.member.kill()

    def try_next_host(self, said: str) -> None:
        for name, source in (self.survivors(said) | self.stored()).items():
            assert not source.writes, f"the restore finds no data, though {name} has some"

        self.untried = [host for host in self.untried if host is not self.host]
        if not self.untried:
            raise NothingLeft
        self.host = self.untried[0]

    def start_and_judge(self, said: str, names: dict[str, Contents]) -> None:
        site = self.site
        ledger = site.ledger
        sources = self.survivors(said) | self.stored()
        is_asked = bool(CHOICE.search(self.line))
        if not is_asked and self.is_ordinary(said):
            site.meet("ordinary night")

        terminal.record_aside(self.host, said)
        site.launch([self.host])
        result = ledger.identify(self.host.client.keys())
        site.note(f"# the result has the writes {numbers(result)}")
        assert int(self.host.client.header()["revision"]) > 10**9, "the revision was not raised"

        # After a mistake, `--use data` still means the old data, unless none of that could be read.
        self.check_flags_obeyed(result, names | sources if sources["data"].histories else names)
        if not is_asked:
            ledger.check_unasked(result, sources)

        is_one_era = all(source.era == ledger.era for source in sources.values() if source.histories)
        ledger.go_on_from(result, is_same_era=is_one_era and not is_asked)
        ledger.give_up(terminal.shown_losses(said, names))
        if "those on all hosts" in said:
            later = [history for host in site.hosts for history in host.contents.histories if history[: len(result)] == result]
            ledger.give_up({write for history in later for write in history})
        for name, source in sources.items():
            ledger.check_no_silent_loss(name, source)
            terminal.check_damage_shown(source, said, names)
        if any(source.writes - set(result) for source in sources.values()):
            site.meet("printed loss in a restore")

        # A host whose mistaken result was not corrected in place must account for its old data when it joins.
        for host, contents in self.before_mistake.items():
            host.contents = contents
        self.host.contents = ledger.contents()

        if disarm := re.search(r"etcdctl alarm disarm.*", said):
            terminal.run(site, self.host, disarm[0])

    def check_flags_obeyed(self, result: History, names: dict[str, Contents]) -> None:
        if revision := re.search(r"--to-revision (\d+)", self.line):
            revisions = self.site.ledger.revisions
            wanted = [
                tuple(write for write in history if revisions.get(write, 0) <= int(revision[1]))
                for history in names[STORE].histories
            ]
            assert result in wanted, f"{revision[0]} has given the writes {numbers(result)}"
        elif used := re.findall(r"--use (\S+)", self.line):
            assert result in names[used[-1]].histories, f"--use {used[-1]} has given the writes {numbers(result)}"

        assert self.host.client.members().get(self.host.member.peer_url), "the restored member has a wrong peer URL"
