"""Clusters with a secret and a root password."""

import contextlib
import hashlib
import http.client
import json
import os
import random
import shutil
import socket
import ssl
import subprocess
import threading
import time
from pathlib import Path

import pytest
from harness import ROOT, oracle
from harness.api_server import ApiServer
from kit import PATIENCE, Exact, certificates, until
from kit.cluster import Member
from kit.ledger import go_client

pytestmark = pytest.mark.tools

DAY = 86_400
PASSWORD = "open sesame:$é"
# libfaketime cannot be loaded into the shipped programs, because they are static.
with_fake_clock = pytest.mark.parametrize("server", ["checked"])


@pytest.fixture
def server():
    return "ours"


def new_secret(cluster, name):
    cluster.must(["quorate", "secret", "new", "--output", name])
    return (cluster.directory / name).read_text()


def write(path, text):
    path.with_suffix(".tmp").write_text(text)
    path.with_suffix(".tmp").replace(path)


def give(member, text):
    write(member.data.with_suffix(".secret"), text)
    member.set(f"quorate-secret-file={member.data.with_suffix('.secret')}")


def plan(cluster, *flags):
    """Plans three members, each with its own copy of the file `secret`. Returns the secret."""
    cluster.scheme, cluster.connection = "https", ["--secret-file=secret"]
    secret = new_secret(cluster, "secret")
    for member in cluster.plan(3, *flags):
        give(member, secret)
    return secret


def issue(cluster, name, *flags, source="secret"):
    """Returns the flags for etcdctl and curl."""
    cluster.must(["quorate", "secret", "issue", "--secret-file", source, "--output", name, *flags])
    return ["--cacert", f"{name}/ca.crt", "--cert", f"{name}/tls.crt", "--key", f"{name}/tls.key"]


def context(cluster, pair=None):
    """Accepts any server, so that only the server can refuse."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    made.check_hostname, made.verify_mode = False, ssl.CERT_NONE
    if pair:
        made.load_cert_chain(cluster.directory / f"{pair}.crt", cluster.directory / f"{pair}.key")
    return made


def connect(cluster, name, port, pair=None):
    return http.client.HTTPSConnection(cluster[name].host, port, context=context(cluster, pair), timeout=20)


def answers(connection):
    try:
        connection.request("GET", "/version")
        return b"etcdserver" in connection.getresponse().read()
    except (OSError, http.client.HTTPException):
        return False


def shown(cluster, name):
    connection = connect(cluster, name, 2379)
    connection.connect()
    return connection.sock.getpeercert(binary_form=True)


def all_findings(cluster):
    report = json.loads(cluster.run(["quorate", "doctor", *cluster.flags(), "-w", "json"]).stdout)
    return {one["id"]: one for one in report["findings"]}


def findings(cluster):
    return {name: one["message"] for name, one in all_findings(cluster).items() if "secret" in name or "certificate" in name}


def await_health(cluster):
    until("all members are healthy", lambda: cluster.try_ctl("endpoint", "health", "--cluster"))


def fake_clock(cluster):
    """Lets the file `clock` shift the members' wall clocks. Returns the prefix that does so for another command."""
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    variables = {"LD_PRELOAD": str(library), "FAKETIME_TIMESTAMP_FILE": str(cluster.directory / "clock"), "FAKETIME_NO_CACHE": "1",
                 "FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME_DISABLE_SHM": "1", "NO_FAKE_STAT": "1"}
    for member in cluster.members.values():
        member.variables = variables
    return ["env", f"PATH={cluster.program.parent}:{os.environ['PATH']}", *(f"{name}={value}" for name, value in variables.items())]


def shift(cluster, days):
    write(cluster.directory / "clock", f"{days * DAY:+.0f}")


@contextlib.contextmanager
def load(cluster, directory):
    """Each member has three of Go's clients, which cannot go to another. No call of theirs may fail."""
    with contextlib.ExitStack() as clients:
        tallies = [clients.enter_context(go_client("-tls", cluster.directory / directory, "-endpoints", member.url, "-round", f"{name}-{n}"))
                   for name, member in cluster.members.items() for n in range(3)]
        yield
    assert not any(tally.failed for tally in tallies), tallies


def test_vectors(cluster):
    """OpenSSL derives the same keys from a secret, and accepts the certificates in its strict mode."""
    lines = (ROOT / "net/tls/golden/secret.txt").read_text().splitlines()
    known = dict(line.split() for line in lines[1:])
    body, checksum = known["secret"].rsplit("-", 1)

    def openssl(line, given=b""):
        return subprocess.run(["openssl", *line.split()], input=given, capture_output=True, check=True, cwd=cluster.directory).stdout

    def derive(info):
        options = ["digest:SHA256", "salt:quorate1", f"hexkey:{body[-64:]}", f"hexinfo:{info.encode().hex()}"]
        return openssl(f"kdf -binary -keylen 32 -kdfopt {' -kdfopt '.join(options)} HKDF")

    assert openssl("sha256 -binary", body.encode())[:4].hex() == checksum
    assert derive("fingerprint")[:8].hex() == known["fingerprint"]
    write(cluster.directory / "secret", known["secret"])
    for name in "ab":
        issue(cluster, name, "--member", "a.example")
    for port, authority, leaf in [("client", "ca", "tls"), ("peer", "peer-ca", "peer")]:
        # SEC 1's encoding of a private key on P-256.
        key = bytes.fromhex("30310201010420") + derive(f"{port} ca 0") + bytes.fromhex("a00a06082a8648ce3d030107")
        public = openssl("pkey -inform DER -pubout -outform DER", key)
        assert (public.hex(), hashlib.sha256(public).hexdigest()[:40]) == (known[f"{port}-public-key"], known[f"{port}-key-id"])
        assert public in openssl(f"x509 -in a/{authority}.crt -outform DER")
        openssl(f"verify -x509_strict -purpose sslserver -verify_hostname a.example -CAfile a/{authority}.crt b/{leaf}.crt")


def test_one_flag(cluster):
    """With a secret, the default URLs become https, also for a member that has run without one."""
    secret = new_secret(cluster, "secret")
    for flags, line in [([], "put key kept"), (["--quorate-secret-file=secret"], "--secret-file=secret get key"),
                        (["--quorate-secret-file=secret", "--name=fresh"], "--secret-file=secret endpoint health --cluster")]:
        member = Exact(cluster.program, flags, cluster.log, directory=cluster.directory)
        assert member.is_ready(PATIENCE)
        cluster.must(["etcdctl", *line.split()])
        member.kill()
    for variables in [{"ETCD_QUORATE_SECRET_FILE": ""}, {"ETCD_QUORATE_SECRET": secret}]:
        member = Exact(cluster.program, [], cluster.log, variables, cluster.directory)
        assert not member.is_ready(PATIENCE) and member.exit_code() == 1


def test_founding(cluster):
    """Members with a secret found a cluster and replace a lost host, but admit no host with another secret."""
    peers = cluster.directory / "peers"
    secret = plan(cluster)
    cluster.members["m4"] = Member(cluster, 4)
    for member in cluster.members.values():
        member.flags = {name: value for name, value in member.flags.items() if "advertise" not in name and name != "initial-cluster"}
        member.set("initial-cluster-state=auto", "quorate-cluster-size=3", f"quorate-peers-file={peers}", "quorate-replace-after=3s")
    write(peers, "\n".join(cluster[name].peer_url for name in ["m1", "m2", "m3"]))
    cluster.launch("m1", "m2", "m3")
    cluster.ctl("put", "key", "kept")
    issue(cluster, "app")
    assert answers(connect(cluster, "m1", 2379, "app/tls"))
    assert not any(answers(connect(cluster, "m1", port, pair)) for port, pair in [(2380, "app/tls"), (2380, None), (2379, None)])
    issue(cluster, "brief", "--user", "alice", "--days", "3")
    with contextlib.closing(connect(cluster, "m2", 2379, "brief/tls")) as client:
        assert answers(client) and "the user alice at m2 expires within" in findings(cluster)["certificate-expiry"]
    issue(cluster, "brief", "--user", "alice")
    assert answers(connect(cluster, "m2", 2379, "brief/tls"))
    assert "for the other port" not in cluster["m2"].log.read_text()

    cluster["m3"].kill()
    write(peers, "\n".join(cluster[name].peer_url for name in ["m1", "m2", "m4"]))
    give(cluster["m4"], new_secret(cluster, "other"))
    cluster["m4"].start()
    until("the stranger says why it waits", lambda: "has another secret" in cluster["m4"].log.read_text())
    assert not cluster["m4"].running.is_ready(6) and cluster["m4"].host not in cluster.ctl("member", "list")
    give(cluster["m4"], secret)
    until("it has the lost host's place", lambda: "kept" in cluster.run(["etcdctl", *cluster.flags("m4"), "get", "key"]).stdout)
    assert "m3" not in cluster.ctl("member", "list") and not findings(cluster)


def test_go_and_kubernetes(cluster):
    """Go etcd, its etcdctl, curl and Kubernetes work with the certificates of a secret."""
    write(cluster.directory / "password", PASSWORD)
    plan(cluster, "quorate-secret-hosts=balancer.example")
    go = cluster["m3"]
    del go.flags["quorate-secret-file"], go.flags["quorate-secret-hosts"]
    go.program, files = str(oracle("etcd")), cluster.directory / "go"
    issue(cluster, "go", "--member", go.host)
    for side, pair in [("", "tls"), ("peer-", "peer")]:
        go.set(f"{side}trusted-ca-file={files}/{side}ca.crt", f"{side}cert-file={files}/{pair}.crt", f"{side}key-file={files}/{pair}.key",
               f"{side}client-cert-auth=true")
    cluster["m1"].set(f"quorate-root-password-file={cluster.directory}/password")
    cluster.launch()
    await_health(cluster)
    root, nameless = issue(cluster, "root", "--user", "root"), issue(cluster, "nameless")
    login = json.dumps({"name": "root", "password": PASSWORD})
    for member in cluster.members.values():
        cluster.must([str(oracle("etcdctl")), "--endpoints", member.url, *root, "put", "key", member.name])
        assert "token" in cluster.must(["curl", "-sSf", *nameless, f"{member.url}/v3/auth/authenticate", "-d", login])
    cluster.must(["curl", "-sSf", *nameless, "--resolve", f"balancer.example:2379:{cluster['m1'].host}", "https://balancer.example:2379/health"])

    api = ApiServer(cluster.directory, [member.url for member in cluster.members.values()],
                    "--etcd-cafile=root/ca.crt", "--etcd-certfile=root/tls.crt", "--etcd-keyfile=root/tls.key")
    api.kubectl("create", "namespace", "books")
    api.end()
    assert "books" in cluster.ctl("get", "/registry/namespaces/books", "--keys-only")

    lurker = connect(cluster, "m1", 2379)
    assert answers(lurker)
    cluster.must([str(oracle("etcdctl")), "--endpoints", cluster["m1"].url, *root[:2], "--user", f"root:{PASSWORD}", "auth", "disable"])
    assert not answers(lurker), "an open connection outlives the need for a password"


@with_fake_clock
def test_rotation(cluster):
    """A secret is rotated under load without a failed call, and the old certificates lose their access."""
    old, new = plan(cluster), new_secret(cluster, "new")
    fake_clock(cluster)
    shift(cluster, -0.5)
    cluster.launch()
    write(cluster.directory / "secret", old + new)
    issue(cluster, "app")
    thief = issue(cluster, "stolen", "--member", "thief.example")
    cluster.spawn(f"etcdctl --endpoints {cluster['m1'].url} {' '.join(thief)} watch news", watched := cluster.directory / "watched")
    until("the thief watches", lambda: cluster.ctl("put", "news", "early") and "early" in watched.read_text())

    def roll(text, midway):
        for member in cluster.members.values():
            give(member, text)
            time.sleep(2)
            if member.name == "m1":
                assert midway in findings(cluster)["secret-rotation"]

    with load(cluster, "app"):
        before = shown(cluster, "m1")
        shift(cluster, 0.5)
        assert shown(cluster, "m1") != before, "a day has passed"
        roll(old + new, "; m2 signs")
        write(cluster.directory / "secret", new + old)
        issue(cluster, "app")
        roll(new + old, "; m2 signs")
        assert "every member signs" in findings(cluster)["secret-rotation"]
        give(cluster["m2"], "")
        assert "secret-file" in findings(cluster)
        peer = connect(cluster, "m1", 2380, "stolen/peer")
        assert answers(peer)
        give(cluster["m1"], new)
        until("the thief's busy connection to the peer port ends", lambda: not answers(peer), 20)
        roll(new, "and also trusts")
        time.sleep(8)
        cluster.ctl("put", "news", "late")
        assert not findings(cluster)
    assert "late" not in watched.read_text()
    for name, member in cluster.members.items():
        assert not answers(connect(cluster, name, 2379, "stolen/tls")) and not answers(connect(cluster, name, 2380, "stolen/peer"))
        assert "lost TCP streaming" not in member.log.read_text()
        text = member.log.read_text() + cluster.must(["curl", "-sSf", *issue(cluster, "app"), f"{member.url}/metrics", f"{member.url}/debug/vars"])
        assert old[9:30] not in text and new[9:30] not in text


@with_fake_clock
def test_years(cluster):
    """A cluster with a secret serves through three years, and after two more years without power."""
    plan(cluster)
    shifted = fake_clock(cluster)
    shift(cluster, 0)
    cluster.launch()
    lasting, brief = issue(cluster, "lasting", "--days", "3650"), issue(cluster, "brief")

    def check(day):
        for name, member in cluster.members.items():
            cluster.must([*shifted, "etcdctl", *cluster.flags(name), "put", "day", str(day)])
            cluster.must([*shifted, "curl", "-sSf", *lasting, f"{member.url}/health"])

    for day in range(0, 3 * 366 + 20, 20):
        shift(cluster, day)
        check(day)
    assert "expired certificate" in cluster.run([*shifted, "etcdctl", *brief, "--endpoints", cluster["m1"].url, "get", "day"]).stderr
    # It needs new connections, in both directions, with processes that are three years old.
    cluster["m3"].restart()
    check(day)
    for member in cluster.members.values():
        member.kill()
    shift(cluster, day + 2 * 366)
    cluster.launch()
    check(day)
    shift(cluster, 0)
    check(0)


@pytest.mark.parametrize("state", ["new", "auto"])
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_convert(cluster, scheme, state):
    """A cluster without TLS or with automatic TLS moves to a secret as the manual says, and takes writes after each restart."""
    cluster.scheme = scheme
    cluster.start(3, f"initial-cluster-state={state}", *(["auto-tls=true", "peer-auto-tls=true"] if scheme == "https" else []))
    secret = new_secret(cluster, "secret")

    def ctl(member, *words):
        secure = ["--secret-file=secret", "--insecure-skip-tls-verify"] if member.url.startswith("https") else []
        return until(f"{words} at {member.name}", lambda: cluster.run(["etcdctl", "--endpoints", member.url, *secure, *words]).stdout)

    def ids():
        return {line.split(", ")[2]: line.split(", ")[0] for line in ctl(cluster["m1"], "member", "list").splitlines()}

    def restart(member):
        member.restart()
        for one in cluster.members.values():
            ctl(one, "put", "key", "kept")

    before = ids()
    for member in cluster.members.values():
        give(member, secret)
        member.set("peer-auto-tls=true")
        restart(member)
    for member in cluster.members.values():
        if scheme == "http":
            ctl(member, "member", "update", before[member.name], "--peer-urls", member.peer_url.replace("http:", "https:"))
        member.url = member.url.replace("http:", "https:")
        member.flags = {name: value.replace("http:", "https:") for name, value in member.flags.items() if "auto-tls" not in name}
        restart(member)
    cluster.connection = ["--secret-file=secret"]
    await_health(cluster)
    assert ("has an http peer URL" in cluster["m1"].log.read_text()) == (scheme == "http")
    assert ids() == before and not any(answers(connect(cluster, name, port)) for name in cluster.members for port in (2379, 2380))


@pytest.mark.parametrize("victims", [3, 2])
@pytest.mark.parametrize("line", ["published local member", "added a user", "created a role", "granted a role", "enabled authentication"],
                         ids=lambda line: line.split()[0])
def test_killed_midway(host, cluster, line, victims):
    """No client gets in without the root password, even if members are killed while they set it up."""
    statuses = set()
    done = threading.Event()
    host.cleanup.callback(done.set)

    def knock(address):
        while not done.wait(0.005):
            with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(http.client.HTTPConnection(address, 2379, timeout=5)) as door:
                door.request("POST", "/v3/kv/range", '{"key": "YQ==", "serializable": true}')
                statuses.add(door.getresponse().status)

    members = cluster.plan(3)
    for member in members:
        member.variables = {"ETCD_ROOT_PASSWORD": PASSWORD, "ETCD_ROOT_PASWORD": PASSWORD}
        threading.Thread(target=knock, args=[member.host], daemon=True).start()
        member.start()
    cluster.connection = ["--user", f"root:{PASSWORD}"]
    assert any(line in members[0].log.read_text() or time.sleep(0.01) for _ in range(100 * PATIENCE)), line
    for member in random.Random(line).sample(members, victims):
        member.kill()
    cluster.launch(*(member.name for member in members if not member.running))
    await_health(cluster)
    assert all("sesame" not in member.log.read_text() for member in members)
    assert until("a client has got a response", statuses.copy) == {400}


def test_another_password(cluster):
    """A member whose root has another password is alive, but neither ready nor open."""
    cluster.start(1)
    cluster.ctl("user", "add", "root:theirs")
    member = cluster["m1"]
    member.kill()
    member.variables = {"ETCD_ROOT_PASSWORD": PASSWORD}
    member.set(f"listen-metrics-urls=http://{member.host}:2381")
    member.start()
    until("it says why", lambda: "exists with another password" in member.log.read_text())
    assert "not enabled yet" in cluster.must(["curl", "-s", f"http://{member.host}:2381/readyz"])
    cluster.must(["curl", "-sf", f"http://{member.host}:2381/livez"])
    assert not cluster.try_ctl("--command-timeout=1s", "get", "key")


def test_beside_a_file(cluster):
    """Our flags and variables count beside a configuration file, and a misplaced key stops a member, also one with data."""
    new_secret(cluster, "secret")
    write(cluster.directory / "password", f"{PASSWORD} ")
    write(cluster.directory / "yaml", "quorate-repairs-per-hour: 7\nclient-transport-security: {quorate-secret-file: secret}")

    def start(*flags):
        variables = {"ETCD_QUORATE_CLUSTER_VERSION_MAX": "3.5", "ETCD_QUORATE_REPAIRS_PER_HOUR": "8", "ETCD_ROOT_PASSWORD_FILE": "password"}
        return Exact(cluster.program, ["--config-file=yaml", *flags], cluster.log, variables, cluster.directory)

    assert not start().is_ready(PATIENCE)
    member = start("--quorate-secret-file=secret")
    assert member.is_ready(PATIENCE) and ", 3.5." in cluster.must(["etcdctl", "--secret-file=secret", "endpoint", "status"])
    member.kill()
    assert not start().is_ready(PATIENCE)

    write(cluster.directory / "yaml", "quorate-repairs-per-hour: 7")
    member = start()
    assert member.is_ready(PATIENCE) and ", 3.5." in cluster.must(["etcdctl", f"--user=root:{PASSWORD} ", "endpoint", "status"])
    member.kill()
    for part in ["would not be enforced", "set quorate-secret-file at the top level", "overrides its flag or variable", "ends with white space"]:
        assert part in Path(cluster.log.name).read_text(), part


def test_growing(cluster):
    """Changes of members and reservations work at a follower, for a user who is known by a certificate."""
    write(cluster.directory / "password", PASSWORD)
    secret = plan(cluster, f"quorate-root-password-file={cluster.directory}/password", "strict-reconfig-check=false")
    cluster.launch()
    assert socket.gethostname().encode() in shown(cluster, "m1")
    statuses = {name: json.loads(cluster.must(["etcdctl", *cluster.flags(name), "endpoint", "status", "-w=json"]))[0]["Status"] for name in cluster.members}
    follower = cluster.flags(next(name for name, it in statuses.items() if it["leader"] != it["header"]["member_id"]))
    until("a stop is reserved", lambda: cluster.run(["quorate", "member", "stoppable", "--dry-run", *follower]).returncode == 0)
    member = cluster.members["m4"] = Member(cluster, 4)
    add = ["etcdctl", *follower, "member", "add", "m4", "--learner", "--peer-urls"]
    assert "use https://" in cluster.run([*add, member.peer_url.replace("https:", "http:")]).stderr
    added = cluster.must([*add, member.peer_url]).split()[1]
    give(member, secret)
    member.set("initial-cluster-state=existing", f"initial-cluster={cluster['m1'].flags['initial-cluster']},m4={member.peer_url}")
    member.start()
    until("the learner votes", lambda: "promoted" in cluster.run(["etcdctl", *follower, "member", "promote", added]).stdout)


@with_fake_clock
def test_doctor_on_access(cluster):
    """The doctor tells a client's expired certificate from a member's wrong clock, and counts clients during a rotation."""
    write(cluster.directory / "password", PASSWORD)
    secret = plan(cluster, f"quorate-root-password-file={cluster.directory}/password")
    shifted = fake_clock(cluster)
    cluster["m1"].variables = cluster["m2"].variables = {}
    cluster["m1"].set(f"listen-client-urls={cluster['m1'].url},http://0.0.0.0:2389")
    shift(cluster, -3)
    cluster.must([*shifted, "quorate", "secret", "issue", "--secret-file=secret", "--output=app", "--user=root", "--days=1"])
    shift(cluster, 0)
    cluster.launch()
    assert "open-client-port" not in all_findings(cluster)

    assert not answers(connect(cluster, "m2", 2379, "app/tls"))
    assert "the user root at m2 has expired" in findings(cluster)["certificate-expiry"]
    for days, severity in [("1", "warning"), ("365", None)]:
        issue(cluster, "app", "--user=root", "--days", days)
        assert answers(connect(cluster, "m2", 2379, "app/tls"))
        assert all_findings(cluster).get("certificate-expiry", {}).get("severity") == severity

    for days, part in [(0.01, "14 minutes ahead"), (-0.01, "14 minutes behind"), (5, "ahead"), (-5, "behind"), (-500, "behind")]:
        shift(cluster, days)
        found = all_findings(cluster)
        assert part in found["wrong-clock"]["message"] and found["wrong-clock"]["members"] == ["m3"], found
        assert not any("certificate" in name for name in found), found
    shift(cluster, 0)

    both = secret + new_secret(cluster, "new")
    for member in cluster.members.values():
        give(member, both)
    with contextlib.closing(connect(cluster, "m1", 2379)) as client:
        assert answers(client) and ", 1 without a certificate" in findings(cluster)["secret-rotation"]


def test_from_own_ca(cluster):
    """A cluster with its own CA moves to a secret as the manual says, and takes writes after each restart."""
    cluster.scheme, here = "https", cluster.directory
    members = cluster.plan(3)
    certificates.issue(here / "own.crt", cluster.hosts(), common_name="own", rsa=True)
    for side in ["", "peer-"]:
        shutil.copy(here / "own.crt", here / f"{side}ca.crt")
        for member in members:
            member.set(f"{side}trusted-ca-file={here}/{side}ca.crt", f"{side}cert-file={here}/own.crt", f"{side}key-file={here}/own.key")
    cluster.connection = ["--cacert=ca.crt", "--cert=own.crt", "--key=own.key"]
    cluster.launch()

    def restart(member):
        member.restart()
        for name in cluster.members:
            until(f"a write at {name}", lambda name=name: cluster.run(["etcdctl", *cluster.flags(name), "put", "key", "kept"]).stdout)

    secret = new_secret(cluster, "secret")
    for member in members:
        issue(cluster, f"{member.name}-files", "--member", member.host)
    for file in ["ca.crt", "peer-ca.crt"]:
        write(here / file, (here / file).read_text() + (here / "m1-files" / file).read_text())
    cluster.connection = ["--cacert=ca.crt", *issue(cluster, "app")[2:]]
    for member in members:
        member.set(f"peer-cert-file={here}/{member.name}-files/peer.crt", f"peer-key-file={here}/{member.name}-files/peer.key")
        restart(member)
    for member in members:
        member.flags = {name: value for name, value in member.flags.items() if not name.endswith("-file")}
        give(member, secret)
        restart(member)
    assert not any(answers(connect(cluster, name, port, "own")) for name in cluster.members for port in (2379, 2380))


def test_writer_follows_rotation(cluster):
    """The backup's writer leaves the old secret without a restart, as soon as the new one signs."""
    old, new = plan(cluster), new_secret(cluster, "new")
    cluster.launch()
    first = cluster["m1"]
    log = cluster.directory / "writer"
    cluster.spawn(f"quorate backup run --data-dir {first.data} --to store --secret-file secret --endpoints {first.url}", log)
    until("the writer has a base", lambda: "stored the base" in log.read_text())

    for text in old + new, new + old:
        for member in cluster.members.values():
            give(member, text)
        time.sleep(2)
    write(cluster.directory / "secret", new + old)
    until("no client uses the old secret", lambda: " 0 with " in findings(cluster)["secret-rotation"])
