#!/usr/bin/env python3
"""Checks that contract/flags-earlier.tsv has every flag in the help of earlier releases of Go etcd. The Cargo tests check
our programs against that table.

  earlier.py GO-ETCD...
"""

import re
import subprocess
import sys
from pathlib import Path

CONTRACT = Path(__file__).resolve().parents[3] / "contract/flags-earlier.tsv"
COMMANDS = {"etcd": [], "gateway": ["gateway", "start"], "grpc-proxy": ["grpc-proxy", "start"]}


def output(*command: str) -> str:
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=True).stdout


def main() -> None:
    rows = [line.split("\t") for line in CONTRACT.read_text().splitlines() if not line.startswith("#")]
    known = {(command, flag, release) for command, flag, _, _, releases in rows for release in releases.split()}
    found = set()
    for program in sys.argv[1:]:
        release = output(program, "--version").split()[2].rpartition(".")[0]
        for command, words in COMMANDS.items():
            flags = re.findall(r"^ +--([a-z0-9-]+)", output(program, *words, "--help"), re.MULTILINE)
            if not flags:
                sys.exit(f"{command} of {program} lists no flags")
            found |= {(command, flag, release) for flag in flags}
    if found - known:
        sys.exit(f"missing from {CONTRACT.name}: {sorted(found - known)}")
    print(f"the table has all {len(found)} flags in the help of {len(sys.argv) - 1} releases")


main()
