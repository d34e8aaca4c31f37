"""Open connections after a reload of the CA file or the revocation list."""

import http.client
import json
import shutil
import ssl
import time

import pytest
from kit import certificates, until

pytestmark = pytest.mark.tools

PROXY_PORT, METRICS_PORT = 23790, 2381
UPGRADE = (b"GET /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
           b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")


@pytest.fixture
def server():
    return "ours"


def write(path, text):
    path.with_suffix(".tmp").write_text(text)
    path.with_suffix(".tmp").replace(path)


def issue(cluster, name, authority="ca"):
    certificates.issue(cluster.directory / f"{name}.crt", cluster.hosts(), authority=cluster.directory / f"{authority}.crt", common_name=name)


def trust(cluster, *authorities):
    write(cluster.directory / "trusted.crt", "".join((cluster.directory / f"{name}.crt").read_text() for name in authorities))


def revoke(cluster, *names):
    write(cluster.directory / "ca.conf", "[ca]\ndefault_ca=a\n[a]\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\ndefault_crl_days=1\n")
    write(cluster.directory / "index", "")
    write(cluster.directory / "number", "01\n")
    ca = ["openssl", "ca", "-config", "ca.conf", "-cert", "ca.crt", "-keyfile", "ca.key"]
    for name in names:
        cluster.must([*ca, "-revoke", f"{name}.crt"])
    write(cluster.directory / "list.crl", cluster.must([*ca, "-gencrl"]))


def plan(cluster, size):
    """Each member has its own peer certificate. Both ports trust the CAs `ca` and `other`."""
    folder = cluster.directory
    for member in cluster.plan_tls(size):
        issue(cluster, member.name)
        member.set(f"trusted-ca-file={folder}/trusted.crt", f"client-crl-file={folder}/list.crl",
                   f"peer-trusted-ca-file={folder}/trusted.crt", f"peer-crl-file={folder}/list.crl",
                   f"peer-cert-file={folder}/{member.name}.crt", f"peer-key-file={folder}/{member.name}.key")
    issue(cluster, "distrusted", "other")
    # The proxy refuses a certificate with a common name.
    certificates.issue(folder / "proxy.crt", authority=folder / "ca.crt")
    trust(cluster, "ca", "other")
    revoke(cluster)


def connect(cluster, name, port):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cluster.directory / "ca.crt")
    context.load_cert_chain(cluster.directory / f"{name}.crt", cluster.directory / f"{name}.key")
    connection = http.client.HTTPSConnection(cluster["m1"].host, port, context=context, timeout=20)
    connection.connect()
    connection.auto_open = False
    return connection


def answers(connection):
    try:
        connection.request("GET", "/health")
        connection.getresponse().read()
    except (OSError, http.client.HTTPException):
        return False
    return True


def watch_over_websocket(cluster, name):
    socket = connect(cluster, name, 2379).sock
    socket.sendall(UPGRADE)
    assert b" 101 " in socket.recv(4096)
    request = b'{"create_request":{"key":"bmV3cw=="}}'
    socket.sendall(bytes([0x81, 0x80 | len(request), 0, 0, 0, 0]) + request)
    assert b'"created"' in socket.recv(4096)
    return socket


def test_clients(cluster):
    """A revoked certificate and one of a removed CA lose their connections to every listener, with no handshake in between."""
    plan(cluster, 1)
    member, names = cluster["m1"], ["kept", "revoked", "distrusted"]
    member.set(f"listen-metrics-urls=https://{member.host}:{METRICS_PORT}")
    issue(cluster, "kept")
    issue(cluster, "revoked")
    cluster.launch()
    cluster.spawn(f"{cluster.program} grpc-proxy start --endpoints {member.url} --listen-addr {member.host}:{PROXY_PORT} --cacert ca.crt "
                  "--cert proxy.crt --key proxy.key --cert-file m1.crt --key-file m1.key --trusted-ca-file trusted.crt --client-crl-file list.crl",
                  cluster.directory / "proxy.log")

    cluster.ctl("put", "news", "early")
    watched = {(name, port): cluster.directory / f"{name}-{port}" for name in names for port in (2379, PROXY_PORT)}
    for (name, port), output in watched.items():
        flags = f"--endpoints https://{member.host}:{port} --dial-timeout 30s --cacert ca.crt --cert {name}.crt --key {name}.key"
        cluster.spawn(f"etcdctl {flags} watch news --rev 1", output)
    until("all watch", lambda: all("early" in output.read_text() for output in watched.values()))
    pages = {name: [connect(cluster, name, port) for port in (2379, METRICS_PORT, PROXY_PORT)] for name in names}
    assert all(answers(page) for name in names for page in pages[name])
    sockets = {name: watch_over_websocket(cluster, name) for name in names}

    revoke(cluster, "revoked")
    trust(cluster, "ca")
    for name in names[1:]:
        assert sockets[name].recv(4096) == b""
    until("no connection of theirs is left", lambda: cluster.must(["ss", "-Htn", "state", "established", f"sport = :{PROXY_PORT}"]).count("\n") == 2)

    cluster.ctl("put", "news", "late")
    assert b"bGF0ZQ==" in sockets["kept"].recv(4096)
    until("the kept watches go on", lambda: all("late" in watched["kept", port].read_text() for port in (2379, PROXY_PORT)))
    assert {name for (name, _), output in watched.items() if "late" in output.read_text()} == {"kept"}
    assert {name: [answers(page) for page in pages[name]] for name in names} == {name: [name == "kept"] * 3 for name in names}


def test_proxy_distrusts_member(cluster):
    """The proxy leaves a member whose CA is removed from the proxy's CA file."""
    plan(cluster, 1)
    member = cluster["m1"]
    cluster.launch()
    shutil.copy(cluster.directory / "ca.crt", cluster.directory / "members.crt")
    cluster.spawn(f"{cluster.program} grpc-proxy start --endpoints {member.url} --listen-addr 127.0.0.1:{PROXY_PORT} --cacert members.crt "
                  "--cert proxy.crt --key proxy.key", cluster.directory / "proxy.log")
    through = ["etcdctl", f"--endpoints=127.0.0.1:{PROXY_PORT}"]
    until("the proxy forwards", lambda: cluster.run([*through, "put", "news", "early"]).returncode == 0)
    cluster.spawn(f"{' '.join(through)} watch news --rev 1", watched := cluster.directory / "watched")
    until("the watch runs", lambda: "early" in watched.read_text())

    shutil.copy(cluster.directory / "other.crt", cluster.directory / "members.crt")
    until("the proxy forwards no more", lambda: cluster.run([*through, "put", "other", "x"]).returncode != 0)
    time.sleep(3)
    cluster.ctl("put", "news", "late")
    time.sleep(1)
    assert "late" not in watched.read_text()

    shutil.copy(cluster.directory / "ca.crt", cluster.directory / "members.crt")
    until("the watch resumes", lambda: "late" in watched.read_text())


def test_revoked_member(cluster):
    """A revoked member gets no data over the connections of either direction, although it does not know the list."""
    plan(cluster, 3)
    del cluster["m3"].flags["peer-crl-file"]
    cluster.launch()
    revoke(cluster, "m3")

    def leader(name):
        return json.loads(cluster.must(["etcdctl", *cluster.flags(name), "endpoint", "status", "-w", "json"]))[0]["Status"].get("leader")

    until("m3 is cut off", lambda: not leader("m3"))
    until("the others write", lambda: cluster.try_ctl("put", "news", "late"))
    assert not cluster.must(["etcdctl", *cluster.flags("m3"), "get", "news", "--consistency=s"])

    (cluster.directory / "m3.key").unlink()
    issue(cluster, "m3")
    until("m3 is back", lambda: "late" in cluster.must(["etcdctl", *cluster.flags("m3"), "get", "news", "--consistency=s"]))


def test_replaced_ca(cluster):
    """The peers move their streams to certificates of the new CA by themselves, so removing the old CA breaks none."""
    plan(cluster, 3)
    shutil.copy(cluster.directory / "trusted.crt", cluster.directory / "both.crt")
    for member in cluster.members.values():
        member.set(f"trusted-ca-file={cluster.directory}/both.crt")
    cluster.launch()

    shutil.copy(cluster.directory / "m1.crt", cluster.directory / "old.crt")
    shutil.copy(cluster.directory / "m1.key", cluster.directory / "old.key")
    old = connect(cluster, "old", 2380)
    for name in cluster.members:
        issue(cluster, name, "other")
    # The members look at their files once a second.
    time.sleep(3)

    trust(cluster, "other")
    until("a connection of the old CA ends", lambda: not answers(old))
    time.sleep(8)
    cluster.ctl("put", "news", "late")
    for member in cluster.members.values():
        assert "lost TCP streaming" not in member.log.read_text()
