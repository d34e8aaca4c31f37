"""Runs the examples in docs/ and rehearsals/, and checks the links, commands, messages and metrics that the pages name.

The `sh` blocks of a page run in one shell, in a fresh folder that
holds only the sample configuration file. Each page has its own network and process namespace, which needs root.
tests/conformance/docs/README.md has the rules for blocks.
"""

import os
import pathlib
import re
import shutil
import subprocess
from collections.abc import Iterator

from . import scaffolding

ROOT = pathlib.Path(__file__).resolve().parents[3]
FOLDERS = (ROOT / "docs", ROOT / "docs/reference", ROOT / "tests/conformance/docs/rehearsals")
# The pages outside docs/ and the root whose links are checked.
OTHER_PAGES = (
    "packaging/*.md", "packaging/*/*.md", "bench/*.md", "core/*/*.md", "lib/*/*.md", "net/*/*.md", "tools/*/*.md",
    "tests/*.md", "tests/*/*.md", "tests/conformance/docs/*.md",
)
PAGE_SECONDS_MAX = 180
# `set -e` ignores the status of `! command`, so such lines are run through `must_fail`.
PREPARE = """set -euo pipefail
ip link set lo up
must_fail() { if "$@"; then echo "this command should have failed"; exit 1; fi; }
"""
# A call at the start of a line, of a pipe's stage or of a substitution: the program, its leading options, and the rest.
CALL = r"(?:^|[|(]|^ *\$ |\btimeout \d+) *(etcd|etcdctl|etcdutl|quorate)((?: --\S+ [^-\s]\S*)*)( [^|)]*|$)"
LABELS = ("grpc_method", "grpc_code")
# Some metrics appear only with a peer, a certificate, a refusal by a limit, or an alarm. A value above the quota raises the alarm.
SCRAPE = """
for n in 1 2; do
    etcd --name $n --initial-cluster 1=https://127.0.0.1:2380,2=https://127.0.0.2:2380 --quota-backend-bytes 500000 \\
        --initial-advertise-peer-urls https://127.0.0.$n:2380 --listen-peer-urls https://127.0.0.$n:2380 --peer-auto-tls \\
        --advertise-client-urls http://127.0.0.$n:2379 --listen-client-urls http://127.0.0.$n:2379 --initial-cluster-state auto 2>$n.log &
done
until etcdctl get a; do sleep 1; done
quorate limit set b 1KiB
head -c 2000 /dev/zero | must_fail etcdctl put b
head -c 600000 /dev/zero | must_fail etcdctl put a
until curl -s http://127.0.0.1:2379/metrics >metrics && grep -q round_trip metrics; do sleep 1; done
quorate backup run --data-dir 1.etcd --to backups --listen-metrics 127.0.0.1:2382 2>backup.log &
until curl -s http://127.0.0.1:2382/metrics >>metrics; do sleep 1; done
"""


def label(page):
    return f"{page.parent.name}/{page.name}"


def blocks(page):
    """Yields each `sh` block with its expected output, or with None."""
    found = re.findall(r"^```(\w+)\n(.*?)^```", page, re.M | re.S)
    for at, (kind, text) in enumerate(found):
        if kind == "sh":
            follows = found[at + 1] if at + 1 < len(found) else ("", "")
            yield re.sub(r"^! ", "must_fail ", text, flags=re.M), follows[1] if follows[0] == "text" else None


def scripts(path):
    """Returns a page's `sh` blocks as the test runs them. A rehearsal contains its own scaffolding."""
    texts = [text for text, _ in blocks(path.read_text())]
    return scaffolding.add(path.stem, texts) if path.parent == ROOT / "docs" else texts


def run(script, programs, directory):
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    shutil.copy(ROOT / "docs/etcd.conf.yaml", directory)
    environment = {"PATH": f"{programs}:{os.environ['PATH']}", "HOME": str(directory), "LC_ALL": "C.UTF-8"}
    command = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c", PREPARE + script]
    with open(directory / "shell.log", "w") as log:
        try:
            return subprocess.run(
                command, cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, timeout=PAGE_SECONDS_MAX
            ).returncode
        except subprocess.TimeoutExpired:
            return f"not done after {PAGE_SECONDS_MAX} s"


def check_page(path, programs, directory):
    steps = list(blocks(path.read_text()))
    script = "".join(f"{{\n{text}}} >out.{n} 2>&1\necho {n} >done\n" for n, text in enumerate(scripts(path)))
    code = run(scaffolding.PREPARE + script, programs, directory)
    if code != 0:
        done = directory / "done"
        at = int(done.read_text()) + 1 if done.exists() else 0
        out = directory / f"out.{at}"
        printed = (directory / "shell.log").read_text() + (out.read_text() if out.exists() else "")
        return [f"{label(path)}: exit code {code} in\n{steps[at][0]}which printed\n{printed[-2000:]}"]
    failures = []
    for n, (text, expected) in enumerate(steps):
        printed = (directory / f"out.{n}").read_text()
        if expected is not None:
            pattern = ".*".join(re.escape(part) for part in expected.strip().split("…"))
            if not re.fullmatch(pattern, printed.strip(), re.S):
                failures.append(f"{label(path)}: expected\n{expected}of\n{text}which printed\n{printed}")
    return failures


def check_metrics(programs, directory):
    names = set()
    for path in [*(ROOT / "docs/monitoring").iterdir(), *(ROOT / "packaging/helm/alerts").iterdir()]:
        names |= set(re.findall(r"\b(?:etcd|grpc|process|quorate)_[a-z_]+\b", path.read_text()))
    code = run(SCRAPE, programs, directory)
    if code != 0:
        return [f"no metrics: {code}"]
    served = set(re.findall(r"^(\w+)", (directory / "metrics").read_text(), re.M))
    missing = sorted(name for name in names if name not in served and name not in LABELS)
    return [f"alerts or dashboard use metrics that are not served: {', '.join(missing)}"] if missing else []


def prose(path):
    return re.sub(r"^ *```.*?^ *```", "", path.read_text(), flags=re.M | re.S)


def check_link(path, link):
    name, _, anchor = link.partition("#")
    target = path.parent / name if name else path
    if not target.exists():
        yield f"{label(path)}: the link {link} leads to no file"
    elif anchor:
        headings = re.findall(r"^#+ (.*)", prose(target), re.M)
        if anchor not in (re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings):
            yield f"{label(path)}: the link {link} leads to no heading"


def check_links(path):
    for link in re.findall(r"\]\(([^):]+)\)", prose(path)):
        yield from check_link(path, link)


def check_readme_links(path: pathlib.Path) -> Iterator[str]:
    """The READMEs of code folders are for developers, and the site lacks them."""
    for link in re.findall(r"\]\(([^):#]*README\.md)", prose(path)):
        if (path.parent / link).resolve().parent not in (ROOT, ROOT / "docs"):
            yield f"{label(path)}: the link {link} leads to the README of a code folder"


def product_sources() -> dict[pathlib.Path, str]:
    """Returns the product's Rust by path, with the continued lines of its strings joined."""
    paths = (path for top in ("bin", "cli", "core", "lib", "net", "shell", "tools") for path in (ROOT / top).glob("*/src/**/*.rs"))
    return {path: re.sub(r"\\\n\s*", "", path.read_text()) for path in paths}


def check_citations() -> Iterator[str]:
    """Checks that each page and section exists that a message, a comment or an alert cites."""
    alerts = {path: path.read_text() for path in (ROOT / "packaging/helm/alerts").iterdir()}
    for path, text in (product_sources() | alerts).items():
        for citation in sorted(set(re.findall(r"(?<![\w/])docs/[a-z/-]+\.md(?:#[\w-]+)?", text))):
            if any(check_link(ROOT / "README.md", citation)):
                yield f"{path.relative_to(ROOT)}: the manual has no {citation}"


def help_texts(programs, *command):
    """Returns the help of a command and of all its subcommands, by command line."""
    result = subprocess.run([programs / command[0], *command[1:], "--help"], capture_output=True, text=True)
    text = result.stdout + result.stderr
    texts = {" ".join(command): text}
    for name in re.findall(r"^  ([a-z][a-z-]*) +[A-Z]", text, re.M):
        if name != "help":
            texts |= help_texts(programs, *command, name)
    return texts


def console_commands(path):
    """Yields the calls of the four programs in `console` blocks, with the options moved behind the subcommand."""
    for block in re.findall(r"^ *```console\n(.*?)^ *```", path.read_text(), re.M | re.S):
        for line in re.sub(r"\\\n\s*|#.*", "", block).splitlines():
            for program, options, rest in re.findall(CALL, line):
                yield f"{program}{rest}{options}"


def check_commands(path, helps):
    for span in [*re.findall(r"`([^`]+)`", prose(path)), *console_commands(path)]:
        words = span.split()
        if words[0] in helps:
            command = words.pop(0)
            while words and words[0][0].islower() and any(name.startswith(command + " ") for name in helps):
                command += " " + words.pop(0)
            text = helps.get(command)
        elif span.startswith("--"):
            text = "".join(helps.values())
        else:
            continue
        flags = re.findall(r"--[a-z][a-z0-9-]*\w(?![\w-])", span)
        if text is None or not all(re.search(flag + r"(?![\w-])", text) for flag in flags):
            yield f"{label(path)}: no help text has `{span}`"


def check_messages():
    """Checks that for each message of errors.md, one source file has all its fixed parts."""
    sources = product_sources().values()
    for cell in re.findall(r"^\| (`.*?) \|", prose(ROOT / "docs/errors.md"), re.M):
        for message in re.findall(r"`([^`]+)`", cell):
            if not any(all(part.strip() in source for part in message.split("…")) for source in sources):
                yield f"errors.md: no source file has `{message}`"


def check_prose(pages, programs):
    helps = {}
    unlisted = ("etcd gateway", "etcd grpc-proxy", "etcdctl snapshot status", "etcdctl snapshot restore", "quorate pod", "quorate backup seed")
    for command in ("etcd", "etcdctl", "etcdutl", "quorate", *unlisted):
        helps |= help_texts(programs, *command.split())
    # etcdctl lists its global flags only under `options`.
    options = subprocess.check_output([programs / "etcdctl", "options"], stderr=subprocess.STDOUT, text=True)
    helps |= {name: text + options for name, text in helps.items() if name.startswith(("etcdctl", "quorate"))}
    # A member accepts the flags of earlier releases, but its help omits them.
    earlier = re.findall(r"^etcd\t(\S+)", (ROOT / "contract/flags-earlier.tsv").read_text(), re.M)
    helps["etcd"] += "".join(f" --{name}" for name in earlier)
    helps["quorate"] += helps["etcd"]
    for path in [*pages, *ROOT.glob("*.md"), *(path for pattern in OTHER_PAGES for path in ROOT.glob(pattern))]:
        yield from check_links(path)
    for path in [*pages, ROOT / "SECURITY.md"]:
        # This page quotes the flags of other programs.
        if path.name != "performance.md":
            yield from check_commands(path, helps)
    for path in ROOT.glob("docs/**/*.md"):
        yield from check_readme_links(path)
    yield from check_citations()
    yield from check_messages()
