"""On a member's host, the tools take what no flag gives from /etc/default/etcd."""

import os
from pathlib import Path

import pytest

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

    members.kill(0)
    SETTINGS.write_text(settings)
    printed = restore()
    assert NOTICE in printed and "intact, chosen" in printed
    printed = restore("--copy", "--peer-urls=http://127.0.0.1:1")
    assert NOTICE not in printed and "give the member's --data-dir" in printed
