#!/usr/bin/env python3
"""Prints a CycloneDX 1.5 software bill of materials (SBOM) for the packaged program.

    sbom.py TARGET-TRIPLE [DEBIAN-PACKAGE...]

It lists the crates that are linked into the program, Rust's standard library, and the named Debian packages in their
installed versions. Build dependencies, procedural macros and test dependencies are not part of the program and are left
out. The output is deterministic: it is sorted, dated SOURCE_DATE_EPOCH, and its serial number is a hash of the content.
"""

import json
import os
import pathlib
import platform
import re
import subprocess
import sys
import time
import tomllib
import urllib.parse
import uuid

ROOT = pathlib.Path(__file__).resolve().parents[1]


def output(*command):
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def component(ecosystem, name, version, licence=""):
    purl = f"pkg:{ecosystem}/{name}@{urllib.parse.quote(version, safe=':')}"
    result = {"type": "library", "bom-ref": purl, "purl": purl, "name": name, "version": version}
    if licence:
        # Old crates write "MIT/Apache-2.0", which is not an SPDX expression.
        result["licenses"] = [{"expression": re.sub(r"\s*/\s*", " OR ", licence)}]
    return result


def crates(triple):
    """Returns the crates and their direct dependencies, both by reference. The program itself comes first."""
    locked = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    checksums = {(crate["name"], crate["version"]): crate.get("checksum") for crate in locked}
    # `cargo metadata` would add the features that only the workspace's tests enable.
    tree = output(
        "cargo", "tree", "--locked", "--package=quorate", f"--target={triple}", "--edges=normal,no-proc-macro",
        "--color=never", "--prefix=depth", "--format=|{l}|{p}",
    )
    components, dependencies, ancestors = {}, {}, []
    for line in tree.splitlines():
        depth, licence, name, version = re.match(r"(\d+)\|(.*?)\|(\S+) v(\S+)", line).groups()
        checksum = checksums[name, version]
        # The workspace's crates are unpublished. A scanner must not mistake them for published crates of the same name.
        crate = component("cargo" if checksum else "generic/quorate", name, version, licence)
        if checksum:
            crate["hashes"] = [{"alg": "SHA-256", "content": checksum}]
        reference = crate["bom-ref"]
        components[reference] = crate
        dependencies.setdefault(reference, set())
        ancestors[int(depth):] = [reference]
        if len(ancestors) > 1:
            dependencies[ancestors[-2]].add(reference)
    return components, dependencies


def system_components(packages):
    yield component("generic", "rust-std", output("rustc", "--version").split()[1], "MIT OR Apache-2.0")
    distribution = platform.freedesktop_os_release()["ID"]
    for package in packages:
        version = output("dpkg-query", "--show", "--showformat=${Version}\n", package).split()[0]
        yield component(f"deb/{distribution}", package, version)


def main(triple, *packages):
    components, dependencies = crates(triple)
    program = components.pop(next(iter(components))) | {"type": "application"}
    for part in system_components(packages):
        components[part["bom-ref"]] = part
        dependencies[program["bom-ref"]].add(part["bom-ref"])
    date = time.gmtime(int(os.environ["SOURCE_DATE_EPOCH"]))
    bom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", date), "component": program},
        "components": [components[reference] for reference in sorted(components)],
        "dependencies": [{"ref": ref, "dependsOn": sorted(dependencies[ref])} for ref in sorted(dependencies)],
    }
    bom["serialNumber"] = uuid.uuid5(uuid.NAMESPACE_URL, json.dumps(bom)).urn
    print(json.dumps(bom, indent=1))


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    main(*sys.argv[1:])
