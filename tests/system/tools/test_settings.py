"""On a member's host, the tools take what no flag gives from /etc/default/etcd."""

import os
import shutil
from pathlib import Path

import pytest
from harness import ROOT

pytestmark = [pytest.mark.tools, pytest.mark.commit]

SETTINGS = Path("/etc/default/etcd")
NOTICE = f"Using the settings in {SETTINGS}."


@pytest.fixture
def members(host, programs):
    """Starts a member with TLS on another port than the default, and writes its settings."""
    for folder in ["/etc/default", "/var/lib"]:
        host.run("mount", "-t", "tmpfs", "none", folder)
    members = host.members(programs.server("ours"), "--tls", port=3379)
    members.ctl("put", "key", "value")

    taken = {name: os.environ.pop(f"ETCDCTL_{name}") for name in ["ENDPOINTS", "CACERT", "CERT", "KEY"]}
    [database] = host.directory.glob("members/**/member/snap/db")
    SETTINGS.write_text(f"""
        ETCD_DATA_DIR="{database.parents[2]}"
        ETCD_LISTEN_CLIENT_URLS={taken["ENDPOINTS"]}
        DAEMON_ARGS=--trusted-ca-file {taken["CACERT"]} --cert-file={taken["CERT"]} \\
            --key-file {taken["KEY"]}
    """.replace("\n", "\r\n"))
    return members


def test_connection(host, members):
    """A tool connects as the settings say, unless it is told another cluster."""
    printed = host.run("quorate", "show", "key").stdout
    assert NOTICE in printed and "value" in printed

    for other in [["quorate", "show", "key", "--endpoints=127.0.0.1:1"], ["env", "ETCDCTL_ENDPOINTS=127.0.0.1:1", "quorate", "show", "key"]]:
        done = host.run(*other, "--command-timeout=200ms", check=False)
        assert done.returncode != 0 and NOTICE not in done.stdout

    SETTINGS.unlink()
    SETTINGS.mkdir()
    assert "127.0.0.1:2379" in host.run("quorate", "show", "key", "--command-timeout=200ms", check=False).stdout


def test_restore(host, members):
    """A restore takes the directory of the settings only if no member on the host uses another, and a copy never does."""
    def restore(*flags):
        # Only this case's member runs on the host, as far as the command can see.
        return host.run("unshare", "--pid", "--fork", "--mount-proc", "quorate", "restore", "--dry-run", *flags, check=False).stdout

    settings = SETTINGS.read_text()
    SETTINGS.write_text("")
    assert "a member on this host uses" in host.run("quorate", "restore", "--dry-run", check=False).stdout
    Path("/var/lib/etcd/member/snap").mkdir(parents=True)
    Path("/var/lib/etcd/member/snap/db").touch()
    assert "a member on this host uses /var/lib/etcd\n" in restore()

    shutil.rmtree("/var/lib/etcd")
    host.run("mount", "-t", "tmpfs", "none", "/etc/systemd")
    Path("/etc/systemd/system").mkdir()
    unit = Path(shutil.copy(ROOT / "packaging/systemd/etcd-container.service", "/etc/systemd/system"))
    assert "etcd-container.service may give the member another directory" in restore()
    unit.unlink()

    # A backup location that is down does not block the restore of a member's own data.
    SETTINGS.with_name("quorate-backup").write_text("BACKUP_URL=s3://absent/etcd")
    members.kill(0)
    SETTINGS.write_text(settings)
    printed = restore()
    assert NOTICE in printed and "intact, chosen" in printed
    printed = restore("--copy", "--peer-urls=http://127.0.0.1:1")
    assert NOTICE not in printed and "give the member's --data-dir" in printed


@pytest.mark.usefixtures("members")
def test_incomplete_settings(host):
    """Neither a host that lacks its listed address nor a backup without credentials keeps a tool from the cluster."""
    with SETTINGS.open("a") as settings:
        settings.write("ETCD_INITIAL_CLUSTER_STATE=auto\nETCD_QUORATE_ADVERTISE_LISTED=true\nETCD_INITIAL_CLUSTER=a=https://192.0.2.1:1\n")
    assert NOTICE in host.run("quorate", "usage").stdout
    assert "is an address of this machine" in host.run("unshare", "--pid", "--fork", "--mount-proc", "quorate", "restore", check=False).stdout

    SETTINGS.write_text(SETTINGS.read_text().replace("LISTED=true", "LISTED=false"))
    SETTINGS.with_name("quorate-backup").write_text("BACKUP_URL=s3://absent/etcd")
    printed = host.run("quorate", "doctor", env={"HOME": host.directory}, check=False).stdout
    assert "The backup is not checked: no credentials" in printed and "1 of 1 member answered" in printed
