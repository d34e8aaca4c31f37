"""Causes that the doctor must name in place of their symptom, and the ways that lead to a cluster."""

import contextlib
import os
import resource
import signal
import socket
import time

import pytest
from kit import certificates, until
from kit.cluster import Member
from kit.link import link

from .patient import Diagnosis, Patient

pytestmark = pytest.mark.tools


def blames(cluster: Patient, finding: str, part: str) -> Diagnosis:
    found = cluster.await_finding(finding, 2)
    assert part in found.text.splitlines()[0] and "Restart m" not in found.text and "Start m" not in found.text, found
    return found


def test_foreign_certificates(cluster: Patient) -> None:
    """The doctor names a peer's certificate from another CA, or for another host."""
    member, own = cluster.plan_tls(3)[2], cluster.directory / "own.crt"
    cluster.issue(own, 100)
    member.set(f"peer-cert-file={own}", f"peer-key-file={own.with_suffix('.key')}")
    cluster.launch()
    for signer, host, parts in [(None, member.host, ["unknown authority", "another CA"]),
                                (cluster.directory / "ca.crt", "192.0.2.1", ["192.0.2.1", "another host"])]:
        member.kill()
        certificates.issue(own, [host], authority=signer, common_name="other")
        member.start()
        until("the doctor names the flaw", lambda parts=parts: parts[cluster.is_go] in cluster.doctor().text)
        blames(cluster, "peer-certificate", "m3")
        cluster.issue(own, 100)
        cluster.await_health()


def test_all_expired(cluster: Patient) -> None:
    """When all certificates have expired, the doctor says to fix that first."""
    cluster.plan_tls(3)
    cluster.launch()
    cluster.issue(cluster.certificate, 0)
    time.sleep(2)
    assert "Fix certificate-expiry first" in blames(cluster, "certificate-expiry", "has expired").text
    cluster.issue(cluster.certificate, 100)
    cluster.await_health()


def test_other_cluster(cluster: Patient) -> None:
    """The doctor notices that another cluster answers at a member's address."""
    cluster.start(3)
    member = cluster["m3"]
    # With the old member's peer URL, Quorate would notice that it has lost its data, and exit.
    other = "http://localhost:2380"
    member.set(f"data-dir={member.data}.empty", f"initial-cluster=m3={other}", f"initial-advertise-peer-urls={other}")
    member.restart()
    blames(cluster, "other-cluster", "at the address of m3")
    if not cluster.is_go:
        until("m3 knows it too", lambda: cluster.doctor(at="m3").findings() == ["other-cluster"])
    member.set(f"data-dir={member.data}", f"initial-advertise-peer-urls={member.peer_url}")
    member.restart()
    cluster.await_health()


def test_moved_member(cluster: Patient) -> None:
    """The doctor notices a changed peer URL, and its fix works."""
    cluster.start(3)
    member, url = cluster["m3"], f"http://{cluster['m3'].host}:2390"
    member.set(f"listen-peer-urls={url}", f"initial-advertise-peer-urls={url}")
    member.restart()
    cluster.cure("stale-peer-url", 2)


def test_voter_never_started(cluster: Patient) -> None:
    """The doctor names an added voter that has never started as the cause of a lost quorum."""
    cluster.start(1)
    added = cluster.members["m2"] = Member(cluster, 2)
    cluster.ctl("member", "add", "m2", f"--peer-urls={added.peer_url}")
    blames(cluster, "voter-never-started", added.peer_url)
    added.set(f"initial-cluster={cluster.initial()}", "initial-cluster-state=existing")
    cluster.launch("m2")
    cluster.await_health("--accept=even-voters")


def test_hung_disk(cluster: Patient) -> None:
    """The doctor names the member whose disk hangs."""
    cluster.start(3)
    hang = cluster.spawn(f"exec strace -f -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_enter=100s -p {cluster['m3'].pid()}",
                         cluster.directory / "strace.log")
    blames(cluster, "disk-hung", "m3")
    os.killpg(hang.pid, signal.SIGKILL)
    cluster.await_health()


def test_few_descriptors(cluster: Patient) -> None:
    """The doctor notices that a member runs out of file descriptors."""
    cluster.start(1)
    resource.prlimit(cluster["m1"].pid(), resource.RLIMIT_NOFILE, (300, 300))
    with contextlib.ExitStack() as clients:
        for _ in range(150):
            clients.enter_context(socket.create_connection((cluster["m1"].host, 2379)))
        blames(cluster, "descriptors", "of its 300")
    cluster.await_health()


def sees_death(cluster: Patient, endpoints: str, answering: int, may_not_know: bool = False) -> str:
    """Returns the green report."""
    def report(code: int, part: str) -> str | None:
        done = cluster.run(["quorate", "doctor", endpoints])
        return done.stdout if done.returncode == code and part in done.stdout else None

    cluster.ctl("put", "/a/b", "c")
    green = until("the doctor is green", lambda: report(0, f"No findings. {answering} of 3 "))
    assert " /a/\n" in cluster.must(["quorate", "usage", f"--endpoints={endpoints}"])
    cluster["m3"].kill()
    until("the doctor sees the death", lambda: report(2, "member-down") or may_not_know and report(1, "member-unknown"))
    cluster.launch("m3")
    return green


def test_two_ports(cluster: Patient) -> None:
    """The doctor sees a member die when gRPC and HTTP have separate ports."""
    for member in cluster.plan(3):
        member.set(f"listen-client-http-urls=http://{member.host}:2382")
    cluster.launch()
    sees_death(cluster, cluster["m1"].url, 3)
    assert "metrics (m2, m3)" in sees_death(cluster, f"{cluster['m1'].url},{cluster['m1'].host}:2382", 3)


def test_one_door(cluster: Patient) -> None:
    """The doctor sees a member die through a forwarded port, a balancer or a proxy, when no advertised URL is reachable."""
    members, host = cluster.plan(3), cluster["m1"].host
    for member in members:
        member.set(f"advertise-client-urls=http://{member.host}:9")
    cluster.launch()
    sees_death(cluster, cluster["m1"].url, 1)
    with link(f"{host}:4000", [f"{it.host}:2379" for it in members]):
        assert "m1, m2, m3 have the same keys" in sees_death(cluster, f"{host}:4000", 3)
    cluster.spawn(f"exec {cluster.program} grpc-proxy start --listen-addr={host}:4001 --endpoints={','.join(it.url for it in members)}",
                  cluster.directory / "proxy.log")
    # A proxy serves the metrics of one member, which may be the dead one.
    sees_death(cluster, f"{host}:4001", 3, may_not_know=True)
