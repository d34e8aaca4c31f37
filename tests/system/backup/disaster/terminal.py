"""Runs the operator's commands on a host, and reads the losses that they print."""

import os
import re
import signal

from kit import PATIENCE, Failure, until

from .client import PASSWORD
from .ledger import Contents, Write
from .site import Host, Site

QUESTION = re.compile(r"\[y/N\]|^Writing ", re.MULTILINE)
# The indented lines under an offered choice do not match, since they describe no decision.
GIVEN_UP = re.compile(r"^(?:The restore discards .*? in|The restored data lacks .*? of) (\S+?)[.,](?: |$)", re.MULTILINE)
DAMAGED = re.compile(r"^(\S+) is corrupted, and may have had later writes", re.MULTILINE)


def run(site: Site, host: Host, line: str, *, is_mistaken: bool = False) -> str:
    """Answers `y`, and starts the member when the command says so. A mistaken command is killed there instead."""
    password = f"ETCDCTL_PASSWORD={PASSWORD}" if re.search(r"--user root(?!:)", line) else ""
    output = site.directory / "output"
    command = site.cluster.spawn(f"cd {host.name}; echo y | TMPDIR={site.directory} ETCD_NAME={host.name} {password} {line}", output)

    try:
        until(line, lambda: command.poll() is not None or f"Start {host.name} now" in output.read_text())
        if command.poll() is None:
            if is_mistaken:
                os.killpg(command.pid, signal.SIGKILL)
            else:
                host.member.start()
        command.wait(PATIENCE)
    finally:
        site.note(f"{host.name}$ {line}\n{output.read_text()}")

    # Real hosts have their data at the same path. No path here needs its quotes, and without them each has one spelling.
    said = re.sub(r"/\S+/m\d/(data|wal)", r"\1", output.read_text())
    return re.sub(r"'(data/\S+)'", r"\1", said)


def dead_end(host: Host, said: str) -> Failure:
    return Failure(f"no way on at {host.name}: {said[said.find('Error') :].strip() or said}")


def printed(pattern: str, host: Host, said: str) -> str:
    """Returns the pattern's group, which the operator needs in order to go on."""
    found = re.search(pattern, said, re.MULTILINE)
    if not found:
        raise dead_end(host, said)
    return found[1]


def with_wrong(flag: str, site: Site, host: Host, line: str) -> str:
    """Spoils `--wal-dir` or `--peer-urls`."""
    without = re.sub(rf" {flag} \S+", "", line)
    if flag == "--peer-urls":
        return f"{without} --peer-urls {host.member.peer_url.replace(':2380', ':2390')}"
    return without if site.has_wal_dir else f"{line} --wal-dir wrong-wal"


def source_names(site: Site, host: Host) -> dict[str, Contents]:
    """All names that a command on this host can have for data."""
    running = {other.member.url: other.contents for other in site.running()}
    return {"data": host.contents, "data/member": host.contents} | host.asides | site.stored | running


def shown_losses(said: str, names: dict[str, Contents]) -> set[Write]:
    """Returns the writes of each source for which the command has printed a loss before its question."""
    before = QUESTION.split(said)[0]
    sources = [names[name] for name in GIVEN_UP.findall(before) if name in names]

    # A wrong --wal-dir makes intact data look damaged. That excuses no loss once the flag is corrected.
    sources += [names[name] for name in DAMAGED.findall(before) if name in names and names[name].is_damaged]
    return {write for source in sources for write in source.writes}


def check_damage_shown(source: Contents, said: str, names: dict[str, Contents]) -> None:
    """The ledger lists only the writes that can still be read. The loss of the others must be printed too."""
    is_shown = any(names.get(name) is source for name in DAMAGED.findall(QUESTION.split(said)[0]))
    assert is_shown or not source.is_damaged, "damaged data is given up without a word"


def record_aside(host: Host, said: str) -> None:
    if aside := re.search(r"The old data is in (\S+)\.$", said, re.MULTILINE):
        host.asides[aside[1]] = host.contents
