"""Runs the scripts of tests/packaging. Each one that installs a package gets a throwaway machine with systemd."""

import pytest
from harness import tool
from kit import certificates

from . import SCRIPTS, SYSTEM_PATH, package

pytestmark = pytest.mark.packaging


@pytest.mark.timeout(2400)
def test_operation(host, machine, programs):
    """The image, the tarball and the units serve, restart and back up; the runbook and the Compose file keep the data."""
    hosts = ["10.1.0.1", "10.1.0.2", "10.1.0.3", "127.0.0.1"]
    certificates.issue(host.directory / "member.pem", hosts, authority=host.directory / "ca.pem", common_name="member")
    debs = [tool(f"debs/{name}.deb") for name in ["etcd-server", "libnss-myhostname"]]
    host.run(SCRIPTS / "run.sh", programs / "packages", host.directory, *debs, env=SYSTEM_PATH)


def test_upgrade(machine, programs, native):
    """An upgrade of the package restarts a running member, also without a quorum, and heeds masks and policy-rc.d."""
    machine("upgrade.sh", package(programs, native))


def test_from_last_release(machine, programs, native):
    """The member keeps its data when apt upgrades the last release's package, and when it goes back."""
    machine("from-earlier.sh", package(programs, native, "previous"), package(programs, native))


def test_purge(machine, programs, native):
    """Data, user, settings and the enabled unit stay when the distribution's etcd-server is replaced and purged."""
    machine("purge.sh", tool("debs/etcd-server.deb"), package(programs, native))


def test_aws_scripts(host):
    """Over a mock of AWS, the scripts found a cluster beside a warm pool, and release only one voter at a time."""
    # As process 1, the script reaps the stopped members, for whose end the mock of systemctl waits.
    host.run("unshare", "--pid", "--fork", "--mount-proc", SCRIPTS / "aws.sh", cwd=host.directory)
