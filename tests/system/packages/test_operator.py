"""Follows the manual through the life of one static cluster.

The steps come from the pages. The test adds only the reader's own values, the steps that a page gives in words, and checks.
"""

import json
import re

import pytest
from backup import stores
from harness import oracle, tool
from kit import until
from kit.ledger import go_client

from . import package
from .reader import GATEWAY, Block, Machine, Section, create_network

pytestmark = pytest.mark.packaging

SETTINGS = "/etc/default/etcd"
BACKUP_SETTINGS = "/etc/default/quorate-backup"
# A busy machine must cause neither an election nor a timeout.
MEMBER_PATIENCE = Block("ETCD_HEARTBEAT_INTERVAL=300\nETCD_ELECTION_TIMEOUT=3000\n")
CLIENT_PATIENCE = "export ETCDCTL_DIAL_TIMEOUT=30s ETCDCTL_COMMAND_TIMEOUT=30s"

@pytest.mark.timeout(2400)
def test_pages(host, programs):
    """On hosts with the package, the manual's commands set up TLS, users and a backup, replace a member, and go back to Go etcd."""
    architecture = host.run("dpkg", "--print-architecture").stdout.strip()
    create_network(host)
    stores.Garage(host.directory)
    first, second, third, successor = machines = [Machine(host, number) for number in range(1, 5)]
    for machine in machines:
        machine.upload(package(programs, f"*_{architecture}.deb"), "quorate_VERSION_amd64.deb")
        machine.run(CLIENT_PATIENCE)

    members = [first, second, third]
    deploy(members, successor)
    add_users(members)
    start_backup(members)
    rotate_secret(members)
    check_data(members, "deployed")

    replace(third, successor, first)
    members = [first, second, successor]
    check_data(members, "replaced")
    check_backup(members)
    verify_daily(third, first)

    roll_back_to_copy(members)
    check_data(members, "copy")
    check_backup(members)
    return_from_copy(members)

    minor = int(host.run("dpkg-deb", "--field", tool("debs/etcd-server.deb"), "Version").stdout.split(".")[1])
    for target in range(6, minor - 1, -1):
        downgrade(members, target)
    roll_back_to_package(members)
    check_data(members, "package")

    prepare_migration(members, minor)
    migrate(members, members, minor)
    # dpkg now knows the replaced etcd-server, and its settings file is diverted.
    roll_back_to_package([second])
    migrate([second], members, minor)
    finish_migration(members)
    check_data(members, "migrated")
    check_backup(members)
    assert first.run("etcdctl get --prefix config/ --print-value-only").split() == ["copy", "deployed", "migrated", "package", "replaced"]

    back_up_to_directory(first)

@pytest.mark.timeout(2400)
def test_last_release(host, programs, native):
    """Under load, the manual's steps upgrade a cluster of the last release and roll it back. No write is lost, and the backup has them all."""
    earlier, later = package(programs, native, "previous"), package(programs, native)
    create_network(host)
    stores.Garage(host.directory)
    members = [Machine(host, number) for number in range(1, 4)]
    for member in members:
        member.upload(earlier, "quorate_VERSION_amd64.deb")
        member.run(CLIENT_PATIENCE)
    deploy(members)
    add_users(members)
    start_backup(members)

    secret, tls = host.directory / "secret", host.directory / "tls"
    secret.write_text(members[0].run("cat /etc/etcd/secret"))
    host.run("quorate", "secret", "issue", "--secret-file", secret, "--user=root", "--output", tls)
    endpoints = ",".join(f"https://{member.address}:2379" for member in members)
    for member in members:
        member.upload(later, "quorate_VERSION_amd64.deb")
        member.upload(earlier, "quorate_OLD-VERSION_amd64.deb")

    health, settings = Section("upgrade.md", "Prepare").blocks
    check_health, save = health.text.splitlines()
    consult(members[0], Block(check_health))
    members[0].run(save)
    for member in members:
        member.run(settings)

    ask, install = Section("upgrade.md", "Upgrade the Debian package").blocks
    # While the command waits, it prints why.
    ask = Block(ask.text, "…" + ask.output)
    go_back = Section("upgrade.md", "Go back to an earlier version").quote("apt install --allow-downgrades ./quorate_OLD-VERSION_amd64.deb")
    for stage, command, deb in [("upgraded", install, later), ("rolled-back", go_back, earlier)]:
        version = host.run("dpkg-deb", "--field", deb, "Version").stdout.strip().replace("~", "-")
        with go_client(f"--endpoints={endpoints}", f"--tls={tls}", f"--round={stage}", "--interval=10ms") as tally:
            for member in sorted(members, key=leads):
                member.run(ask.replace("m2", f"m{members.index(member) + 1}"))
                member.run(command.replace("apt install", "apt install -y"))
                report = check_upgraded(member, version)
            assert report.count(f"-quorate.{version}") == len(members), report
        print(f"{stage}: {tally.failed} failed calls, the slowest {tally.slowest_ms} ms")
        assert tally.failed == 0
        check_data(members, stage)
        check_backup(members)

def check_data(members, stage):
    """Each member runs as the package's user, starts at boot, and lets alice read a new key but not write it."""
    members[0].run(f"etcdctl put config/{stage} {stage}")
    alice = "env -u ETCDCTL_USER etcdctl --user alice:wonder"
    for member in members:
        assert member.run("ps -o user= -C etcd; systemctl is-enabled --quiet etcd").split() == ["etcd"]
        member.run(Block(f"{alice} get config/{stage} --print-value-only", stage))
        member.run(Block(f"{alice} put config/{stage} other", "…permission denied"), status=1)

def verification(location):
    """On a member's host, the command first names the settings that it uses."""
    [verify] = Section("backup.md", "Verify a backup").blocks
    return Block(verify.text, "…" + verify.output).replace("--from backups", f"--from {location}")

def check_backup(members):
    """Each member has a writer, and the backup restores the present revision."""
    revision = json.loads(members[0].run("etcdctl get config -w json"))["header"]["revision"]
    verify = verification("s3://backups/etcd")
    members[0].wait_for(verify.replace("restored … up to revision …", f"restored … up to revision {revision} at …"))
    for member in members:
        member.run("systemctl is-enabled quorate-backup")
        member.wait_for(Block("systemctl is-active quorate-backup"))

def check_cluster(member):
    [check] = Section("migrate.md", "Check the cluster after each member").blocks
    health, alarms, doctor = check.text.splitlines()
    assert member.wait_for(Block(health)).count("is healthy") == 3
    assert member.run(alarms) == ""
    assert not re.search("hash-mismatch|revision-mismatch|hashes-unknown", consult(member, Block(doctor)))

def consult(member, block):
    """Runs the doctor. It may warn, because the machines share a disk that can be slow."""
    return member.wait_for(Block(f"{block.text.strip()} || [ $? = 1 ]", block.output))

def runs_quorate(member):
    return "Quorate" in member.run("/proc/$(systemctl show --value --property MainPID etcd)/exe --version")

def status(member):
    return json.loads(member.run("etcdctl endpoint status -w json"))[0]["Status"]

def leads(member):
    found = status(member)
    return found["leader"] == found["header"]["member_id"]

def deploy(members, *spares):
    section = Section("static.md", "Start a cluster with systemd")
    install, create, install_secrets, settings, start, check, founded = section.blocks
    for machine in [*members, *spares]:
        machine.run(install)
    members[0].run(create)
    members[0].send("secret", *members[1:])
    members[0].send("password", *members[1:])

    for number, member in enumerate(members, 1):
        member.run(install_secrets)
        own = settings.replace("NAME=m1", f"NAME=m{number}").replace("_URLS=https://10.0.0.1", f"_URLS=https://{member.address}")
        own = own.replace("_URLS=http://10.0.0.1", f"_URLS=http://{member.address}")
        member.append(SETTINGS, own)
        member.append(SETTINGS, MEMBER_PATIENCE)

    for member, process in [(member, member.start(start)) for member in members]:
        assert member.finish(process)[0] == 0
    for member in members:
        assert member.run(check).count("is healthy") == 3
        member.append(SETTINGS, founded)

def add_users(members):
    _, enable, log_in = Section("users.md", "Enable authentication").blocks
    # The cluster already has a root password, which a new file would not change.
    members[0].run("cp /etc/etcd/password password")
    members[0].send("password", *members[1:])
    for member in members:
        member.run(enable)
    for block in [log_in, *Section("users.md", "Add a user").blocks]:
        members[0].run(block)

def start_backup(members):
    keygen, settings, start, _ = Section("static.md", "Start a continuous backup").blocks
    read_log = Block("journalctl -u quorate-backup")
    settings = settings.replace("age1…", members[0].run(keygen).split()[-1])
    settings = settings.replace("KEY_ID=…", f"KEY_ID={stores.KEY_ID}").replace("ACCESS_KEY=…", f"ACCESS_KEY={stores.SECRET}")
    settings = settings.replace("eu-central-1", f"us-east-1\nAWS_ENDPOINT_URL=http://{GATEWAY}:{stores.PORT}")

    # The last writer gets the secret twice: as a flag, and as the variable of static.md.
    twice = settings.replace("BACKUP_ARGS=", "BACKUP_ARGS=--secret-file /etc/etcd/secret ")
    for member, own in zip(members, [settings, settings, twice], strict=True):
        member.append(BACKUP_SETTINGS, own)
        member.run(start)
        member.wait_for(Block(read_log.text, "…started the backup…"))
    until("a writer has stored the base", lambda: any("stored the base" in member.run(read_log) for member in members))
    members[0].run(f"export $(grep ^AWS_ {BACKUP_SETTINGS})")

def rotate_secret(members):
    create, add, check_added, issue, swap, check_swapped, remove, check_removed, clean = Section("secret.md", "Rotate the secret").blocks

    def everywhere(block):
        for member in members:
            member.run(block)

    first = members[0]
    everywhere("cd /etc/etcd")
    first.run(create)
    first.send("old", *members[1:])
    first.send("new", *members[1:])
    everywhere(add)
    first.wait_for(check_added, status=1)

    first.run(issue)
    everywhere(swap)
    everywhere("systemctl restart quorate-backup")
    first.wait_for(check_swapped, status=1)

    everywhere(remove)
    consult(first, check_removed)
    everywhere(clean)
    everywhere("cd")

def replace(old, new, healthy):
    retire, command, pack, unpack, start, start_writer = Section("static.md", "Replace a member").blocks
    old.run(retire)
    process = healthy.start(command)
    printed = ""
    while "Waiting for it to start" not in printed:
        line = process.stdout.readline()
        assert line, printed
        printed += line

    healthy.run(pack)
    healthy.send("settings.tar", new)
    new.run(unpack)
    new.run(f"sed -i /_URLS=/s/{healthy.address}/{new.address}/ {SETTINGS}")
    new.append(SETTINGS, Block("".join(re.findall(r"^ETCD_.*\n", printed, re.MULTILINE))))
    new.run(start)

    code, printed = healthy.finish(process)
    assert code == 0 and "promoted: it is now a voting member" in printed, printed
    new.run(start_writer)
    new.run(Section("static.md", "Start a cluster with systemd").blocks[-2])

def verify_daily(machine, member):
    enable = Section("static.md", "Start a continuous backup").blocks[-1]
    member.send("backup.key", machine)
    member.send(BACKUP_SETTINGS, machine)
    machine.run(enable)
    machine.wait_for(Block("journalctl -u quorate-backup-verify", "…verified; restored…"))

def check_upgraded(member, version):
    """Returns the doctor's report."""
    installed, doctor = Section("upgrade.md", "Check an upgraded member").blocks
    # The last release may follow another patch release of etcd.
    member.run(Block(installed.text, installed.output.splitlines()[0].replace("VERSION", version) + "…"))
    return consult(member, doctor)

def issue_certificates(member):
    issue, settings = Section("migrate.md", "Roll back").blocks
    member.run(issue.replace("10.0.0.1", member.address))
    member.append(SETTINGS, settings)

def roll_back_to_copy(members):
    switch, _ = Section("migrate.md", "Run your copy of Go etcd").blocks
    for member in sorted(members, key=leads):
        member.upload(oracle("etcd"), "/opt/go-etcd/etcd")
        member.run(f"cp {SETTINGS} settings-with-secret")
        issue_certificates(member)
        member.run(switch)
        check_cluster(member)
        assert not runs_quorate(member)
        member.run(Block("systemctl show --value --property WatchdogUSec etcd", "0"))

def return_from_copy(members):
    _, switch = Section("migrate.md", "Run your copy of Go etcd").blocks
    for member in sorted(members, key=leads):
        member.run(f"cp settings-with-secret {SETTINGS}")
        member.run(switch)
        check_cluster(member)
        assert runs_quorate(member)

def downgrade(members, minor):
    save, enable, versions = Section("migrate.md", "Downgrade").blocks
    section = Section("migrate.md", "Downgrade to 3.5 or 3.4")
    [table] = section.blocks
    first, target = members[0], f"3.{minor}"
    first.run(save)
    first.run(enable.replace("3.6", target).replace("3.7", f"3.{minor + 1}"))
    versions = versions.replace("3.6", target).replace("10.0.0.3", members[2].address)
    first.wait_for(Block(versions.text, versions.output * len(members)))

    for member in members:
        member.append(SETTINGS, section.quote("ETCD_QUORATE_CLUSTER_VERSION_MAX=3.6").replace("3.6", target))
        member.run(section.quote("systemctl restart etcd"))
        check_cluster(member)
    until("the downgrade has ended", lambda: first.run(table).count("false │\n") == len(members))

def roll_back_to_package(members):
    install, start_writer = Section("migrate.md", "Install Debian's package again").blocks
    for member in sorted(members, key=leads):
        issue_certificates(member)
        # The machines reach no archive.
        member.upload(tool("debs/etcd-server.deb"), "etcd-server.deb")
        printed = member.run(install.replace("etcd-server", "./etcd-server.deb"))
        assert "removing quorate ends quorate-backup.service" in printed
        member.run(start_writer)
        check_cluster(member)
        assert not runs_quorate(member)

def prepare_migration(members, minor):
    health, save, doctor, keep = Section("migrate.md", "Prepare").blocks
    members[0].run(health)
    members[0].run(save)
    consult(members[0], doctor.replace("3.5", f"3.{minor}"))
    for member in members:
        member.run(f"sed -i /CLUSTER_VERSION_MAX/d {SETTINGS}")
        member.run(keep)

def migrate(remaining, members, minor):
    move, cap, install, version = Section("migrate.md", "Migrate").blocks
    for member in sorted(remaining, key=leads):
        if leads(member):
            target = status(next(filter(runs_quorate, members)))["header"]["member_id"]
            member.run(move.replace("10.0.0.3", members[2].address).replace("ID", f"{target:x}"))
        member.append(SETTINGS, cap.replace("3.5", f"3.{minor}"))
        member.run(install)
        member.run(version)
        check_cluster(member)
        assert runs_quorate(member)

def finish_migration(members):
    section = Section("migrate.md", "Finish the migration")
    [doctor] = section.blocks
    for member in members:
        member.run(f"sed -i /CLUSTER_VERSION_MAX/d {SETTINGS}")
        member.run(section.quote("systemctl restart etcd"))
        check_cluster(member)
    consult(members[0], doctor)

def back_up_to_directory(member):
    create, share = Section("backup.md", "A directory").blocks
    member.run(create)
    member.append(BACKUP_SETTINGS, Block("BACKUP_URL=/mnt/backup\n"))
    member.run("systemctl restart quorate-backup")
    member.wait_for(verification("/mnt/backup"))
    # The writer renames its files, which could make them vanish under chgrp.
    member.run("systemctl stop quorate-backup")
    member.run(share.replace("GROUP", "etcd"))
