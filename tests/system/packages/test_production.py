"""Follows docs/production.md word for word, and then loses disks and a host."""

import pytest
from backup import stores

from . import package
from .reader import GATEWAY, Block, Machine, Section, create_network

pytestmark = pytest.mark.packaging

COMMANDS_MAX = 10
DATA = "/var/lib/etcd/default"

def set_up(workstation, members):
    """Returns the commands that it has run, each only once. The hosts have the package."""
    write, copy, start, bootstrap, doctor = blocks = Section("production.md", "Start the cluster").blocks
    write = write.replace("KEY_ID=…", f"KEY_ID={stores.KEY_ID}").replace("ACCESS_KEY=…", f"ACCESS_KEY={stores.SECRET}")
    printed = workstation.run(write.replace("eu-central-1", f"us-east-1 AWS_ENDPOINT_URL=http://{GATEWAY}:{stores.PORT}"))
    commands = [line for block in blocks for line in block.text.splitlines()]
    commands = [command for line in commands for command in line.split(" && ")]
    assert all(command in printed.replace("'", "") for command in commands[2:]), printed

    _, archive, _ = copy.text.split()
    workstation.run(f"cp --preserve=mode {archive} host.tar")
    workstation.send("host.tar", *members)
    for member in members:
        member.run(start)
    members[0].run(bootstrap)
    members[0].wait_for(doctor)
    return commands

def wipe(member):
    member.run(f"systemctl stop etcd; rm -r {DATA}")

def restore(workstation, member, *stopped):
    """The other members are empty, running or `stopped`."""
    command, start, doctor = Section("restore.md", "Restore a cluster").blocks
    joining = Section("restore.md", "Join a stopped member")
    [join] = joining.blocks
    workstation.send("backup.key", member)
    member.run(command.replace("backup.key", "backup.key --yes"))
    member.run(start)
    for other in stopped:
        process = other.start(join.replace("--join", "--join --yes"))
        assert any("Start m1 now" in line for line in process.stdout)
        other.run(joining.quote("systemctl start etcd"))
        assert other.finish(process)[0] == 0
    member.wait_for(doctor)

def replace_host(workstation, lost, new, *others):
    unpack, relist, start = Section("auto.md", "Replace a lost host").blocks
    [at_once] = Section("members.md", "Replace a member").blocks
    lost.run("systemctl stop quorate-backup etcd")
    workstation.send("host.tar", new)
    new.run(unpack)
    for machine in [new, *others]:
        machine.run(relist.replace("10.0.0.4", new.address))
    new.run(start)
    others[0].run(at_once.replace("10.0.0.4", new.address))

@pytest.mark.timeout(1200)
def test_production(host, programs, native):
    """Ten commands set up TLS, logins and a backup. The cluster replaces a lost disk or host, and is restored after the loss of its quorum or of all disks."""
    create_network(host)
    stores.Garage(host.directory)
    *members, workstation, new = machines = [Machine(host, number) for number in range(1, 6)]
    for number, machine in enumerate(machines, 1):
        machine.upload(package(programs, native), "quorate.deb")
        machine.run("dpkg --install quorate.deb")
        # The default route leads into a second network, which the hosts do not share.
        machine.run(f"""ip link add public up type bridge; ip address add 192.168.{number}.2/24 dev public
                        ip route add default via 192.168.{number}.1 onlink dev public""")

    assert len(set_up(workstation, members)) <= COMMANDS_MAX
    first, second, third = members
    doctor = Section("production.md", "Start the cluster").blocks[-1]
    for block in Section("production.md", "Connect an application").blocks:
        first.run(block)
    first.run(Block("env -u ETCDCTL_SECRET_FILE etcdctl --cacert app/ca.crt get /app/greeting", "…user name is empty…"), status=1)
    second.run(Block("quorate cluster bootstrap", "…has data…"), status=1)

    workstation.run("cp production/off-host/{verifier.tar,backup.key} .")
    workstation.run(*Section("production.md", "Verify the backup daily").blocks)
    workstation.run(Block("journalctl -u quorate-backup-verify", "…verified…"))

    wipe(third)
    third.run(Block("quorate doctor", "…member-down…"), status=2)
    third.run("systemctl start etcd")
    third.wait_for(doctor)

    # The backup has ten seconds for a write.
    revision = first.run("etcdctl put /app/last word -w fields | sed -n 's/^\"Revision\" : //p'").strip()
    third.wait_for(Block("quorate doctor", f"…the backup of this cluster is current, and reaches revision {revision}\n…"))
    for member in members:
        wipe(member)
    for member in members:
        member.run("systemctl start etcd")
    for member in members:
        member.wait_for(Block("systemctl status etcd", "…quorate cluster bootstrap…"))
    first.run("etcdctl get /app/last --command-timeout 10s", status=1)

    second.run("systemctl stop etcd")
    second.run(Block("quorate restore --yes", "…is encrypted…--identity…"), status=1)
    restore(workstation, second)

    # The quorum is lost. One surviving member is stopped.
    wipe(third)
    first.run("systemctl stop etcd")
    third.run("systemctl start etcd")
    restore(workstation, second, first)

    replace_host(workstation, third, new, first, second)
    new.wait_for(doctor)
    first.run(Block("etcdctl --cacert app/ca.crt --cert app/tls.crt --key app/tls.key get /app/last --print-value-only", "word"))
