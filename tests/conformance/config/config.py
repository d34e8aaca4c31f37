#!/usr/bin/env python3
"""Starts two etcd programs with the same command lines, environments and configuration files, and compares the
outcomes: either the member starts, or it exits with a code and a reason.

  config.py --reference ETCD --server ETCD [--port P] [--dir D] [-- CASE...]

The cases come from the arguments or from cases.txt; allowed.txt lists the allowed differences. Exit code 1 if anything
else differs, or if an allowed difference has disappeared. Both programs run at once, on separate ports from P on. A
member is stopped as soon as it reports readiness.
"""

import argparse
import json
import os
import re
import shlex
import shutil
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../kit/python"))
from kit import Exact  # noqa: E402

HERE = os.path.dirname(os.path.abspath(__file__))
CASE_SECONDS_MAX = 30
PORTS_EACH = 4
VARIABLE = re.compile(r"(ETCD_[A-Z0-9_]+)=(.*)", re.S)


class Call:
    """One run of one program on one case."""

    def __init__(self, binary, case, directory, port):
        shutil.rmtree(directory, ignore_errors=True)
        os.makedirs(directory)
        urls = {name: f"http://127.0.0.1:{port + n}" for n, name in enumerate(["$C", "$P", "$M"])}
        self.directory, self.port = directory, port
        given, _, text = case.partition(" <<< ") if " <<< " in case else (case, "", "")
        bare = given.startswith("!")
        words = [self.fill(word, urls) for word in shlex.split(given.lstrip("!"))]
        variables = dict(VARIABLE.fullmatch(word).groups() for word in words if VARIABLE.fullmatch(word))
        arguments = [word for word in words if not VARIABLE.fullmatch(word)]
        if text:
            with open(os.path.join(directory, "file"), "w", encoding="utf-8") as file:
                base = "".join(f"{flag}: '{value}'\n" for flag, value in self.member(urls).items())
                text = text.replace("\\n", "\n").replace("\\t", "\t").replace("$B", base)
                file.write(self.fill(text, urls))
        elif not bare:
            named = {word.lstrip("-").partition("=")[0] for word in arguments if word.startswith("-")}
            for flag, value in self.member(urls).items():
                if flag not in named and "ETCD_" + flag.upper().replace("-", "_") not in variables:
                    arguments = [f"--{flag}={value}"] + arguments
        self.log = open(os.path.join(directory, "log"), "w+b")
        self.program = Exact(binary, arguments, self.log, variables | {"PATH": os.environ["PATH"]}, directory)

    def fill(self, text, urls):
        for name, value in (urls | {"$F": os.path.join(self.directory, "file"), "$D": self.directory}).items():
            text = text.replace(name, value)
        return text

    @staticmethod
    def member(urls):
        """Returns the settings that a member needs in order to start."""
        return {
            "name": "m",
            "data-dir": "data",
            "listen-client-urls": urls["$C"],
            "advertise-client-urls": urls["$C"],
            "listen-peer-urls": urls["$P"],
            "initial-advertise-peer-urls": urls["$P"],
            "initial-cluster": "m=" + urls["$P"],
        }

    def outcome(self):
        """Returns `starts`, or the exit code and the reason."""
        if self.program.is_ready(CASE_SECONDS_MAX):
            verdict = "starts"
        else:
            code = self.program.exit_code()
            verdict = "neither starts nor ends" if code is None else f"exit {code}: {self.reason()}"
        self.program.kill()
        self.log.close()
        return verdict

    def reason(self):
        """Returns the first non-JSON log line, else the last `error` field, else the last line's message."""
        self.log.seek(0)
        lines = self.log.read().decode(errors="replace").splitlines()
        text = ""
        for line in filter(str.strip, lines):
            try:
                fields = json.loads(line)
            except ValueError:
                text = line
                break
            if fields.get("level") in ("warn", "error", "fatal", "panic"):
                text = fields.get("error", fields["msg"])
        text = text.replace(self.directory, "$D")
        for n in range(PORTS_EACH):
            text = text.replace(str(self.port + n), f"PORT{n}")
        return text


class Rule:
    """A line of allowed.txt."""

    def __init__(self, line):
        case, outcome, self.reason = line.split("\t")
        self.case, self.outcome, self.used = re.compile(case), re.compile(outcome), False

    def excuses(self, case, ours):
        return self.case.search(case) and self.outcome.search(ours)


def table(name):
    with open(os.path.join(HERE, name), encoding="utf-8") as lines:
        return [line.rstrip("\n") for line in lines if line.strip() and not line.startswith("#")]


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--reference", required=True)
    parser.add_argument("--server", required=True)
    parser.add_argument("--port", type=int, default=21460)
    parser.add_argument("--dir", default="target/config")
    parser.add_argument("cases", nargs="*")
    options = parser.parse_args()
    sides = [("reference", os.path.abspath(options.reference)), ("ours", os.path.abspath(options.server))]
    cases, rules = options.cases or table("cases.txt"), [Rule(line) for line in table("allowed.txt")]
    found = excused = starts = 0
    begun = time.monotonic()
    for case in cases:
        calls = [Call(binary, case, os.path.join(os.path.abspath(options.dir), side), options.port + n * PORTS_EACH)
                 for n, (side, binary) in enumerate(sides)]
        theirs, ours = [call.outcome() for call in calls]
        starts += theirs == "starts"
        if options.cases:
            print(f"{case}\n  reference  {theirs}\n  ours       {ours}")
        if theirs == ours:
            continue
        used = [rule for rule in rules if rule.excuses(case, ours)]
        for rule in used:
            rule.used = True
        excused += bool(used)
        found += not used
        if not used and not options.cases:
            print(f"{case}\n  reference  {theirs}\n  ours       {ours}")
    for rule in rules if not options.cases else []:
        if not rule.used:
            found += 1
            print(f"config: allowed.txt: no such difference any more, delete it: {rule.reason}")
    print(f"config: {len(cases)} cases, {starts} start, {found} differences, {excused} allowed, "
          f"{time.monotonic() - begun:.0f} s")
    sys.exit(1 if found else 0)


main()
