"""The programs of both architectures, from packages that were built on amd64. The foreign ones run under qemu-user."""

import filecmp
import json
import os
import platform
import shlex

import pytest
from harness import ROOT

from . import package

pytestmark = pytest.mark.arm64

PROCESSORS = {"arm64": "aarch64", "amd64": "x86_64"}
RECORDED = ROOT / "tests/recorded"


def unpack(host, programs, architecture):
    """Returns a folder with the Debian package's programs, ready to run on this machine."""
    tree = host.directory / architecture
    host.run("dpkg-deb", "--extract", package(programs, f"*_{architecture}.deb"), tree)
    folder = tree / "usr/bin"
    if PROCESSORS[architecture] != platform.machine():
        for name in ["etcd", "etcdctl", "etcdutl"]:
            command = shlex.join([f"qemu-{PROCESSORS[architecture]}", "-0", name, str(folder / "quorate")])
            (folder / name).unlink()
            (folder / name).write_text(f'#!/bin/bash\nexec {command} "$@"\n')
            (folder / name).chmod(0o755)
    return folder


def test_same_program(host, programs):
    """The image and the Debian package for arm64 hold the same program, which reports that architecture."""
    arm = unpack(host, programs, "arm64")
    image = host.directory / "image"
    host.run("skopeo", "--override-arch=arm64", "copy", f"oci-archive:{package(programs, '*-image.tar')}", f"dir:{image}")
    layer = json.loads((image / "manifest.json").read_text())["layers"][0]["digest"].removeprefix("sha256:")
    host.run("tar", "-xf", layer, "usr/local/bin", cwd=image)

    for folder in [image / "usr/local/bin", programs / "packages/bin-arm64"]:
        assert filecmp.cmp(folder / "quorate", arm / "quorate", shallow=False)
    assert "Go OS/Arch: linux/arm64" in host.run(arm / "etcd", "--version").stdout.splitlines()


@pytest.mark.parametrize("script", sorted(RECORDED.glob("scripts/*")), ids=lambda script: script.stem)
def test_responses(host, programs, script):
    """The arm64 member gives the responses that were recorded from Go etcd."""
    host.run("recorded", "--server", unpack(host, programs, "arm64") / "etcd", "--dir", host.directory, script)


@pytest.mark.parametrize("script", ["back-and-forth", "upgrade", "restore"])
@pytest.mark.parametrize(("first", "second"), [("arm64", "amd64"), ("amd64", "arm64")])
def test_exchange(host, programs, first, second, script):
    """Each architecture continues on the other's data and snapshots."""
    other = unpack(host, programs, second)
    kill = ["--kill"] if script == "upgrade" else []
    host.run("recorded", "--server", unpack(host, programs, first) / "etcd", "--other", other / "etcd", "--etcdutl", other / "etcdutl",
             "--dir", host.directory, *kill, RECORDED / f"exchange/{script}.txt")


def test_mixed_cluster(host, programs):
    """Each member of an amd64 cluster in turn continues as arm64, and all keep the same data."""
    arm = unpack(host, programs, "arm64")
    amd = unpack(host, programs, "amd64")
    host.add_path(amd)
    members = host.members(amd / "etcd", "--members", 3, "--tls")
    os.environ.update(ETCDCTL_COMMAND_TIMEOUT="1m", ETCDCTL_DIAL_TIMEOUT="1m")

    for number in range(3):
        members.stop(number)
        members.start(number, program=arm / "etcd")
        # With another member down, the write needs both architectures.
        members.stop((number + 1) % 3)
        host.run(arm / "etcdctl", "put", f"key-{number}", "value")
        members.start((number + 1) % 3)

        assert members.are_healthy()
        hashes = [one["HashKV"]["hash"] for one in json.loads(members.ctl("endpoint", "hashkv", "-w", "json").stdout)]
        assert hashes == hashes[:1] * 3
        members.kill(number)
        members.start(number)
    assert json.loads(members.ctl("get", "key-", "--prefix", "-w", "json").stdout)["count"] == 3
