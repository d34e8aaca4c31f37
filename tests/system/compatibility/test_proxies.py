"""Faults of a member behind `etcd gateway` and `etcd grpc-proxy`, and the limits of a load balancer.

Go's client (tests/conformance/drill) writes, watches and holds a lease all the while. It fails if an acknowledged write is lost or
repeated, if its watch misses or repeats an event or falls silent, or if its lease expires.
"""

import contextlib
import json
import os
import re
import signal
import time

import pytest
from harness import tool
from kit import until
from kit.cluster import Cluster, Member
from kit.ledger import go_client

pytestmark = pytest.mark.parametrize("server", [pytest.param("ours", marks=pytest.mark.clients), pytest.param("go", marks=pytest.mark.control)])
PROXIES = ["gateway", "grpc-proxy"]
PROXY = "127.0.0.1:23790"
BALANCER = "127.0.0.1:8379"
# The TTL of the leases, in seconds. Renewals are a third of it apart, and pings need 13 s to give up a silent member.
TTL = 30


@pytest.fixture
def cluster(host, programs, server):
    return host.cleanup.enter_context(contextlib.closing(Cluster(programs.server(server), host.directory / "members", 1)))


def start_proxy(cluster, kind, endpoints, *flags):
    if kind == "gateway":
        flags = ["--retry-delay=1s", *flags]
    else:
        flags = [f"--advertise-client-url={PROXY}", "--resolver-prefix=proxies", f"--resolver-ttl={TTL}", *flags]
    line = f"exec {cluster.program} {kind} start --listen-addr={PROXY} --endpoints={','.join(endpoints)} {' '.join(flags)}"
    cluster.spawn(line, cluster.directory.with_name("proxy.log"))
    until("the proxy serves", lambda: ask(cluster, PROXY, "put", "started", "yes"))


def ask(cluster, endpoint, *words):
    """Returns the output of etcdctl, or an empty string if it fails."""
    done = cluster.run(["etcdctl", f"--endpoints={endpoint}", *words])
    return done.stdout if done.returncode == 0 else ""


def address(member):
    return member.url.removeprefix("http://")


@contextlib.contextmanager
def firewall(host, *rules):
    """Filters packets as they arrive, so that their sender gets no error from its own kernel."""
    host.run("nft", f"table ip faults {{ chain arriving {{ type filter hook input priority 0; {'; '.join(rules)}; }}; }}")
    yield
    host.run("nft", "delete table ip faults")


def outlast_leases():
    """Waits until every lease has expired whose renewals have stopped. An election extends a lease by a second."""
    time.sleep(TTL + 3)


def check_registration(cluster, member):
    """The proxy's own registration is there, and the proxy notices another."""
    until("the proxy is registered", lambda: PROXY in ask(cluster, member.url, "get", f"proxies/{PROXY}"))
    other = json.dumps({"Op": 0, "Addr": "127.0.0.1:23791", "Metadata": json.dumps({"name": "other"})})
    assert ask(cluster, member.url, "put", "proxies/127.0.0.1:23791", other)
    until("the proxy lists the other", lambda: "127.0.0.1:23791" in ask(cluster, PROXY, "member", "list"))


@pytest.mark.parametrize("fault", ["killed", "frozen", "cut-off", "power-cycled"])
@pytest.mark.parametrize("kind", PROXIES)
def test_lost_member(host, cluster, kind, fault):
    """Writes, a watch and a lease go on through each proxy when their member is killed, frozen, silently cut off, or loses power."""
    cluster.start(3)
    # The victim is a follower, because an election would extend the lease.
    status = json.loads(cluster.ctl("endpoint", "status", "-w", "json"))[0]["Status"]
    victim = cluster["m2" if status["leader"] == status["header"]["member_id"] else "m1"]
    others = [member for member in cluster.members.values() if member is not victim]
    # Only pings reveal a member that stays silent. A host that boots again resets a connection at TCP's next keep-alive probe.
    has_pings = fault in ("frozen", "cut-off")
    proxy_flags = ["--dial-keepalive-time=10s", "--dial-keepalive-timeout=3s"] if has_pings and kind == "grpc-proxy" else []
    client_flags = [f"-endpoints={PROXY}", "-interval=200ms", "-watch", f"-lease={TTL}", f"-pings={has_pings and kind == 'gateway'}"]
    silence = [f"ip daddr {victim.host} drop", f"ip saddr {victim.host} drop"]

    with contextlib.ExitStack() as client:
        # The other members refuse clients at first, so that all streams begin at the victim.
        with firewall(host, *(f"ip daddr {member.host} tcp dport 2379 reject with tcp reset" for member in others)):
            start_proxy(cluster, kind, map(address, [victim, *others]), *proxy_flags)
            client.enter_context(go_client(*client_flags))
        # The proxy finds the other members again. A gateway cannot tell that a member is frozen, so it must try them next.
        time.sleep(3)

        if fault == "killed":
            victim.kill()
        elif fault == "frozen":
            os.kill(victim.pid(), signal.SIGSTOP)
        elif fault == "cut-off":
            host.cleanup.enter_context(firewall(host, *silence))
            # The member's own connections to its peers come from another address, which the firewall lets pass.
            victim.kill()
        else:
            # A host without power loses its sockets too. Otherwise they would repeat their FIN once the firewall is gone.
            host.run("sysctl", "net.ipv4.tcp_orphan_retries=1")
            with firewall(host, *silence):
                victim.kill()
                until("the member's sockets are gone", lambda: not cluster.must(["ss", "-Htn", "src", victim.host]))
            victim.restart()
        outlast_leases()

    if kind == "grpc-proxy":
        check_registration(cluster, others[0])


@pytest.mark.parametrize("kind", PROXIES)
def test_replaced_member(host, cluster, kind):
    """Writes, a watch, a lease and the registration follow a member's replacement under a new address, through each proxy."""
    cluster.start(1)
    old, new = cluster["m1"], Member(cluster, 2)
    old_id = cluster.ctl("member", "list").partition(",")[0]
    hosts = host.directory / "hosts"
    hosts.write_text(f"{old.host} etcd.test\n")
    host.run("mount", "--bind", hosts, "/etc/hosts")
    if kind == "gateway":
        start_proxy(cluster, kind, ["etcd.test:2379"])
    else:
        start_proxy(cluster, kind, [old.url], "--endpoints-auto-sync-interval=1s")

    with go_client(f"-endpoints={PROXY}", "-interval=200ms", "-watch", f"-lease={TTL}"):
        added = cluster.ctl("member", "add", new.name, f"--peer-urls={new.peer_url}", "--learner")
        cluster.members[new.name] = new
        new.set(f"initial-cluster={cluster.initial()}", "initial-cluster-state=existing")
        cluster.launch(new.name)
        until("the new member votes", lambda: cluster.try_ctl("member", "promote", added.split()[1]))
        if kind == "gateway":
            hosts.write_text(f"{new.host} etcd.test\n")
        # The gRPC proxy syncs several times, and Go's resolver forgets the hosts file after five seconds.
        time.sleep(6)

        def is_removed():
            ask(cluster, new.url, "member", "remove", old_id)
            return len(ask(cluster, new.url, "member", "list").splitlines()) == 1

        until("the old member is removed", is_removed)
        old.kill()
        outlast_leases()

    if kind == "grpc-proxy":
        check_registration(cluster, new)


def start_nginx(cluster, endpoints):
    """Starts nginx with its default limits. When a request ends, the access log gets its path and its number on its connection."""
    directory = cluster.directory.parent
    temporary = " ".join(f"{kind}_temp_path {cluster.directory};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    (directory / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid nginx.pid; error_log stderr info; events {{}}
        http {{
            log_format numbers '$uri $connection_requests'; access_log requests.log numbers; {temporary}
            upstream etcd {{ {" ".join(f"server {endpoint};" for endpoint in endpoints)} }}
            server {{ listen {BALANCER} http2; location / {{ grpc_pass grpc://etcd; }} }}
        }}""")
    cluster.spawn(f"exec {tool('nginx/usr/sbin/nginx')} -p {directory} -c nginx.conf -e stderr", directory / "nginx.log")
    until("nginx serves", lambda: ask(cluster, BALANCER, "put", "started", "yes"))


@pytest.mark.parametrize("path", ["nginx", "proxy-nginx", "nginx-proxy"])
def test_balancer(host, cluster, path):
    """No request fails, and watches and leases go on, at nginx's limits of 60 idle seconds, 128 streams and 1,000 requests.

    `path` names the hops from the clients to the members.
    """
    cluster.start(3)
    endpoints = [address(member) for member in cluster.members.values()]
    for hop in reversed(path.split("-")):
        if hop == "nginx":
            start_nginx(cluster, endpoints)
        else:
            start_proxy(cluster, "grpc-proxy", endpoints)
        endpoints = [BALANCER if hop == "nginx" else PROXY]
    etcdctl = f"{cluster.program.with_name('etcdctl')} --endpoints={endpoints[0]} --dial-timeout=30s"

    def put_all(prefix, count, value):
        for first in range(0, count, 100):
            cluster.ctl("txn", text="\n" + "".join(f"put {prefix}{n} {value}-{n}\n" for n in range(first, first + 100)) + "\n\n")

    # There are more watches than nginx allows streams.
    watches = 200
    commands, events = host.directory / "watches", host.directory / "events.log"
    commands.write_text("".join(f"watch --rev=1 idle/{n}\n" for n in range(watches)))
    cluster.spawn(f"tail -n +1 -f {commands} | {etcdctl} watch --interactive", events)
    lease = cluster.ctl("lease", "grant", str(TTL)).split()[1]
    renewer = cluster.spawn(f"exec {etcdctl} lease keep-alive {lease}", host.directory / "renewals.log")

    def check_events(value):
        put_all("idle/", watches, value)
        until(f"each watch has the value {value}", lambda: len(set(re.findall(rf"{value}-\d+", events.read_text()))) == watches)

    check_events("before")
    until("nginx ends an idle stream", lambda: "/etcdserverpb.Watch/Watch" in (host.directory / "requests.log").read_text())
    check_events("after")

    def count_goaways():
        return (host.directory / "requests.log").read_text().split().count("1000")

    with go_client(f"-endpoints={endpoints[0]}", "-interval=2s", "-burst=300", "-watch", f"-lease={TTL}") as tally:
        until("nginx ends two connections", lambda: count_goaways() >= 2)
    assert tally.failed == 0

    # The mirror makes a request for each key, on one connection.
    put_all("source/", 1100, "value")
    mirror = cluster.spawn(f"exec {etcdctl} make-mirror --prefix=source/ --dest-prefix=copy/ {endpoints[0]}", host.directory / "mirror.log")
    until("the mirror has all keys", lambda: mirror.poll() or cluster.ctl("get", "--prefix", "--keys-only", "copy/").count("copy/") == 1100)

    assert (mirror.poll(), renewer.poll()) == (None, None)
    assert {kv["version"] for kv in json.loads(cluster.ctl("get", "--prefix", "copy/", "-w", "json"))["kvs"]} == {1}
    assert len(re.findall(r"(before|after)-\d+", events.read_text())) == 2 * watches
    assert "remaining" in cluster.ctl("lease", "timetolive", lease)
