"""etcd's own test suites. Each test has its own process, because a timeout would make the rest of its package skip."""

import re
import shlex
import subprocess
import tempfile

import pytest
from harness import TARGET, oracle, skips

# The longest tests take two minutes with Go etcd. A test of `robustness` runs many scenarios.
TEST_SECONDS_MAX = 300
ROBUSTNESS_SECONDS_MAX = 1500
GATE_ROUNDS = 2
WEEKLY_ROUNDS = 20

NEED_FAILPOINTS = {
    # These tests skip on a server without failpoints, so the gate notices when one is missing here.
    "TestDefragNoSpace", "TestHTTPHealthHandler", "TestHTTPLivezReadyzHandler", "TestIssue20271",
    "TestLeaseRevoke_ClientSwitchToOtherMember", "TestLeaseRevoke_IgnoreOldLeader", "TestRecoverSnapshotBackend",
    "TestReproduce17780", "TestResumeCompactionOnTombstone", "TestSnapDBDirSyncErrorRecovery", "TestSnapDBReceiveCrashWindow",
    # These tests set GOFAIL_FAILPOINTS, and would pass without their fault.
    "TestCtlV3ConsistentMemberList", "TestCtlV3LinearizableRead", "TestCtlV3SerializableRead",
}
NEED_QUIET = {
    # A watch response may be 150 ms late, while ten readers keep the cores busy.
    "TestWatchDelayForEvent", "TestWatchDelayForManualProgressNotification", "TestWatchDelayForPeriodicProgressNotification",
    # An event must arrive within 100 ms.
    "TestDeleteEventDrop_Issue18089", "TestResumeCompactionOnTombstone",
    # A lock, an election or the leadership must change hands within about a second.
    "TestCtlV3Elect", "TestCtlV3Lock", "TestGracefulShutdown",
    # The test allows 40 s for 100 bcrypt hashes and 400 runs of etcdctl with TLS.
    "TestCtlV3AuthCertCNWithWithConcurrentOperation",
}
# One test looks up the host's own address, so it needs a default route. Both ends of the link are in the case's network.
NETWORK = """
ip link add eth0 type veth peer name beyond
ip address add 10.0.0.1/24 dev eth0
ip link set eth0 up
ip link set beyond up
ip route add default via 10.0.0.2
"""


def cases(suite):
    """Asks the suite's program for its tests. Without an answer, each group that would lose tests gets one case that fails."""
    try:
        listing = subprocess.check_output([TARGET / f"oracle/{suite}.test", "-test.list", "^Test"], text=True)
    except (OSError, subprocess.CalledProcessError):
        listing = ""

    if names := re.findall(r"^Test\w+$", listing, re.MULTILINE):
        return [pytest.param(name, marks=pytest.mark.quiet if name in NEED_QUIET else pytest.mark.e2e) for name in names]
    groups = [pytest.mark.e2e, pytest.mark.quiet] if suite.startswith("e2e") else [pytest.mark.e2e]
    return [pytest.param(f"unlisted-{group.name}", marks=group) for group in groups]


def cause(output):
    """Go prints a test's errors in the same form as its log, so only some can be found. The others leave the name of their subtest."""
    for pattern in [r"---> Test failed: (.*)", r"\tError: +\t(.*(?:\n +\t +\t.*)?)", r"^(panic: .*)", r"^ +--- (FAIL: .*)"]:
        if found := re.search(pattern, output, re.MULTILINE):
            return " ".join(found[1].split())
    return "the test has not passed"


@pytest.fixture
def go_test(host, request):
    def run(suite, name, seconds, *options, **settings):
        command = [oracle(f"{suite}.test"), "-test.run", f"^{name}$", "-test.timeout", f"{seconds}s", "-test.v", *options]
        variables = {
            "EXPECT_DEBUG": "true",
            # The members have connection threads, as on their users' hosts, whatever this machine's cores.
            "ETCD_QUORATE_FRONT_THREADS": 2,
            # Tests create Unix sockets in this directory, so its path must be short.
            "TMPDIR": host.cleanup.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)),
            "RESULTS_DIR": host.directory / "histories",
        }
        host.run("sh", "-ec", NETWORK)
        sources = oracle(f"sources/tests/{suite.removesuffix('-proxy')}")
        output = host.run(*command, env=variables | settings, cwd=sources, check=False).stdout

        # The exit code is no verdict, because it also reports servers that the test has stopped but not waited for.
        if f"\n--- SKIP: {name} " in output:
            pytest.skip(f"see {host.log}")
        if f"\n--- PASS: {name} " not in output:
            # `robustness` gives its verdicts in main_test.go.
            errors = re.findall(r"^(?: +\t| +main_test\.go:|panic: | *--- FAIL: ).*", output, re.MULTILINE)
            pytest.fail("\n".join([cause(output), *errors[:20], f"see {host.log}"]), pytrace=False)
        for subtest in re.findall(rf"^ +--- SKIP: {name}/(\S+)", output, re.MULTILINE):
            skips.subtest_skipped(request.node, subtest)

    return run


@pytest.fixture
def end_to_end(go_test, programs):
    def run(suite, name):
        folder = programs / ("checked" if name in NEED_FAILPOINTS else "bin")
        go_test(suite, name, TEST_SECONDS_MAX, "-bin-dir", folder, "-bin-last-release", programs.server("3.6"))

    return run


@pytest.mark.flaky(reruns=1)
@pytest.mark.parametrize("name", cases("common"))
def test_common(end_to_end, name):
    """etcd's suite `common` passes."""
    end_to_end("common", name)


@pytest.mark.flaky(reruns=1)
@pytest.mark.parametrize("name", cases("e2e"))
def test_e2e(end_to_end, name):
    """etcd's suite `e2e` passes."""
    end_to_end("e2e", name)


@pytest.mark.flaky(reruns=1)
@pytest.mark.parametrize("name", cases("common-proxy"))
def test_common_proxy(end_to_end, name):
    """etcd's suite `common` passes through the gRPC proxy."""
    end_to_end("common-proxy", name)


@pytest.mark.flaky(reruns=1)
@pytest.mark.parametrize("name", cases("e2e-proxy"))
def test_e2e_proxy(end_to_end, name):
    """etcd's suite `e2e` passes through the gRPC proxy."""
    end_to_end("e2e-proxy", name)


@pytest.mark.robustness
@pytest.mark.timeout(ROBUSTNESS_SECONDS_MAX + 60)
def test_robustness_regression(go_test, programs):
    """The scenarios of `robustness` that once found faults in Go etcd find none."""
    go_test("robustness", "TestRobustnessRegression", ROBUSTNESS_SECONDS_MAX, "-bin-dir", programs / "checked")


def beside_go(ours, folder):
    """Returns a folder whose `etcd` starts Go etcd as a cluster's third member, whose name ends in `-test-2`."""
    folder.mkdir()
    for name in ["etcdctl", "etcdutl"]:
        (folder / name).symlink_to(ours / name)
    (folder / "etcd").write_text(f"""#!/bin/bash
        [[ "$* " != *"-test-2 "* ]] || exec {shlex.quote(str(oracle("etcd-gofail")))} "$@"
        exec {shlex.quote(str(ours / "etcd"))} "$@"
    """)
    (folder / "etcd").chmod(0o755)
    return folder


@pytest.mark.timeout(ROBUSTNESS_SECONDS_MAX + 60)
@pytest.mark.parametrize("number", [
    pytest.param(number, marks=pytest.mark.robustness if number < GATE_ROUNDS else pytest.mark.fresh)
    for number in range(GATE_ROUNDS + WEEKLY_ROUNDS)
])
def test_robustness_exploratory(host, go_test, programs, number):
    """Histories stay linearizable under the random faults of `robustness`, in every second round beside a Go member.

    A round is random, so a retry would only hide a failure. The Go member has no failpoints, so its clusters get only the faults that
    need none. etcd 3.6 takes no part, because the suite would skip its clusters.
    """
    folder = beside_go(programs / "checked", host.directory / "bin") if number % 2 else programs / "checked"
    go_test("robustness", "TestRobustnessExploratory", ROBUSTNESS_SECONDS_MAX, "-bin-dir", folder)
