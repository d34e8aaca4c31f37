"""`quorate move` under faults, beside Go etcd and backups, and under Kubernetes."""

import base64
import contextlib
import http.client
import itertools
import json
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

import pytest
from harness import oracle
from harness.api_server import ApiServer
from harness.host import Host
from kit import PATIENCE, Failure, until
from kit.cluster import Cluster
from kit.keys import encoded
from kit.ledger import Ledger

pytestmark = pytest.mark.tools

KEYS, CALLS_AT_ONCE = 300, 4
COPIED = b"a value of the first copy"
# What the tool sends at each step of a move.
STEPS = [b'"copying"', b'"arriving"', COPIED, b'"fenced"', b'"arrived"', b'"moved"', b'"deleting"', b'"finished"']


@pytest.fixture
def pair(host, programs):
    """Starts a source and a target of the given size."""
    def start(size: int, *flags: str) -> list[Cluster]:
        clusters = [Cluster(programs.server("ours"), host.directory / name, number) for number, name in [(1, "source"), (2, "target")]]
        for cluster in clusters:
            host.cleanup.callback(cluster.close)
            cluster.start(size, *flags)
        return clusters
    return start


def urls(cluster: Cluster) -> str:
    return ",".join(member.url for member in cluster.members.values())


def call(host: str, path: str, request: dict) -> dict:
    with contextlib.closing(http.client.HTTPConnection(host, 2379, timeout=10)) as connection:
        connection.request("POST", f"/v3/{path}", json.dumps(request))
        response = connection.getresponse()
        body = response.read()
    if response.status != 200:
        raise Failure(body.decode())
    return json.loads(body)


def listing(host: str, prefix: str, **options: object) -> dict:
    return call(host, "kv/range", {"key": encoded(prefix), "range_end": encoded(prefix[:-1] + "0"), **options})


def fill(cluster: Cluster, prefix: str) -> None:
    for first in range(0, KEYS, 100):
        puts = [{"request_put": {"key": encoded(f"{prefix}old/{n}"), "value": encoded(COPIED)}} for n in range(first, first + 100)]
        call(cluster["m1"].host, "kv/txn", {"success": puts})


def move(source: Cluster, target: Cluster, prefix: str, *flags: str) -> subprocess.CompletedProcess[str]:
    return source.run(["quorate", "move", prefix, f"--endpoints={urls(source)}", f"--to={urls(target)}", *flags])


@dataclass
class Witness:
    """A client that writes and lists a prefix at every member of both clusters in turn."""

    clusters: list[Cluster]
    prefix: str
    # For each cluster, the start, the end and the revision of each call that has succeeded.
    served: list[list[tuple[float, float, int]]] = field(default_factory=lambda: [[], []])
    partial: list[dict] = field(default_factory=list)
    # The target is an ordinary cluster before a move and after an abort. So it is called only if its rule is newer than this.
    rule_floor: int = 0
    calling: threading.Semaphore = field(default_factory=lambda: threading.Semaphore(CALLS_AT_ONCE))

    def request(self, side: int, host: str, operation: dict) -> dict:
        if side:
            rules = call(host, "kv/range", {"key": encoded(f"quorate/moves/in/{self.prefix}")}).get("kvs", [])
            # A rule takes effect once it names its own create revision.
            if not any(int(rule["mod_revision"]) > self.rule_floor and json.loads(base64.b64decode(rule["value"])).get("created") for rule in rules):
                raise Failure("the target has no move")
        return call(host, "kv/txn", {"success": [operation]})

    def call(self, number: int) -> None:
        side = number % 2
        members = list(self.clusters[side].members.values())
        host = members[number // 2 % len(members)].host
        old = {"key": encoded(f"{self.prefix}old/"), "range_end": encoded(f"{self.prefix}old0"), "count_only": True, "serializable": True}
        with self.calling:
            with contextlib.suppress(Failure):
                found = self.request(side, host, {"request_range": old})["responses"][0]["response_range"]
                if int(found.get("count", 0)) != KEYS:
                    self.partial.append(found)
            begun = time.monotonic()
            done = self.request(side, host, {"request_put": {"key": encoded(f"{self.prefix}new/{number}"), "value": encoded("v")}})
        self.served[side].append((begun, time.monotonic(), int(done["header"]["revision"])))

    @contextlib.contextmanager
    def aborting(self) -> Iterator[None]:
        for _ in range(CALLS_AT_ONCE):
            self.calling.acquire()
        self.rule_floor = 1 << 60
        self.calling.release(CALLS_AT_ONCE)
        yield
        rules = listing(self.clusters[1]["m1"].host, "quorate/")
        has_arrived = any(row["key"] == encoded(f"quorate/moves/in/{self.prefix}") and b"arrived" in base64.b64decode(row["value"])
                          for row in rules.get("kvs", []))
        self.rule_floor = 0 if has_arrived else int(rules["header"]["revision"])

    @contextlib.contextmanager
    def watching(self, ends_at: int) -> Iterator[Witness]:
        """Checks the promises of the switch. In the end, the cluster `ends_at` must serve."""
        with Ledger(self.call).writing(0.005, CALLS_AT_ONCE) as ledger:
            until("the source has taken a write", lambda: self.served[0])
            yield self
            ended = time.monotonic()
            until("the prefix is served", lambda: any(begun > ended for begun, _, _ in self.served[ends_at]))

        before, after = self.served
        assert bool(after) == bool(ends_at) and not self.partial
        if after:
            assert max(begun for begun, _, _ in before) < min(ended for _, ended, _ in after), "both clusters took writes"
            assert max(revision for _, _, revision in before) < min(revision for _, _, revision in after)
        rows = listing(self.clusters[ends_at]["m1"].host, f"{self.prefix}new/", keys_only=True)["kvs"]
        assert not ledger.lost(int(base64.b64decode(row["key"]).rpartition(b"/")[2]) for row in rows)


class Trap:
    """Stands between the tool and the members, and acts when the tool first sends a marker."""

    def __init__(self, host: Host, clusters: list[Cluster]) -> None:
        self.armed: list[tuple[bytes, bool, Callable[[], object]]] = []
        self.urls = [urls(cluster).replace(":2379", ":3379") for cluster in clusters]
        for member in itertools.chain(*(cluster.members.values() for cluster in clusters)):
            listener = host.cleanup.enter_context(socket.create_server((member.host, 3379)))
            host.cleanup.callback(listener.shutdown, socket.SHUT_RDWR)
            threading.Thread(target=self.accept, args=(listener, member.host), daemon=True).start()

    def accept(self, listener: socket.socket, host: str) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.connect, args=(listener.accept()[0], host), daemon=True).start()

    def connect(self, tool: socket.socket, host: str) -> None:
        with tool, contextlib.suppress(OSError), socket.create_connection((host, 2379)) as member:
            for side in (tool, member):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            answering = threading.Lock()
            responses = threading.Thread(target=self.answer, args=(member, tool, answering), daemon=True)
            responses.start()
            while data := tool.recv(1 << 20):
                if not (self.armed and self.armed[0][0] in data):
                    member.sendall(data)
                    continue
                _, is_delivered, act = self.armed.pop()
                with answering:
                    if is_delivered:
                        member.sendall(data)
                        time.sleep(0.2)
                    act()
                break
            member.shutdown(socket.SHUT_RDWR)
            responses.join()

    @staticmethod
    def answer(member: socket.socket, tool: socket.socket, answering: threading.Lock) -> None:
        with contextlib.suppress(OSError):
            while data := member.recv(1 << 20):
                with answering:
                    tool.sendall(data)
            tool.shutdown(socket.SHUT_RDWR)

    def start(self, source: Cluster, prefix: str, *flags: str) -> subprocess.Popen:
        line = f"exec quorate move {prefix} --endpoints={self.urls[0]} --to={self.urls[1]} {' '.join(flags)}"
        return source.spawn(line, source.directory / f"move-{prefix.strip('/')}{''.join(flags)}.log")


def restart_leader(cluster: Cluster) -> None:
    def leader() -> object:
        statuses = {member: call(member.host, "maintenance/status", {}) for member in cluster.members.values()}
        return next((member for member, status in statuses.items() if status.get("leader") == status["header"]["member_id"]), None)

    until("a member leads", leader).restart()


@pytest.mark.parametrize("victim", ["tool", "tool-abort", "source", "target"])
def test_a_kill_at_every_step(host: Host, pair, victim: str) -> None:
    """The tool or a leader is killed just before and just after each step, and the two clusters never both serve."""
    clusters = source, target = pair(3)
    trap = Trap(host, clusters)
    for number, (marker, is_delivered) in enumerate(itertools.product(STEPS, [False, True])):
        prefix, step = f"/t{number}/", STEPS.index(marker)
        has_arrived = (step, is_delivered) >= (STEPS.index(b'"arrived"'), True)
        aborts = victim == "tool-abort" and not has_arrived
        fill(source, prefix)

        with Witness(clusters, prefix).watching(ends_at=int(not aborts)) as witness:
            flag = "--finish" if step >= STEPS.index(b'"deleting"') else "--yes"
            assert flag == "--yes" or move(source, target, prefix, "--yes").returncode == 0
            kills = {"source": lambda: restart_leader(source), "target": lambda: restart_leader(target)}
            trap.armed.append((marker, is_delivered, kills.get(victim, lambda: source.children[-1].kill())))
            code = trap.start(source, prefix, flag).wait(PATIENCE)
            assert not trap.armed and code == (0 if victim in kills else -9), f"{marker} {is_delivered}: exit code {code}"

            if victim == "tool-abort":
                with witness.aborting():
                    code = trap.start(source, prefix, "--abort").wait(PATIENCE)
                assert (code == 0) == (aborts and number > 1), f"{marker} {is_delivered}: exit code {code}"
            if not aborts:
                assert [trap.start(source, prefix, flag).wait(PATIENCE) for flag in ["--yes", "--finish"]] == [0, 0]

        other = target if aborts else source
        assert not [key for key in other.ctl("get", "/", "--prefix", "--keys-only").split() if key.startswith(prefix)]


def test_moves_at_once(host: Host, pair) -> None:
    """A second command moves or aborts the same prefix at each step of the first, while another prefix moves too."""
    clusters = source, target = pair(3)
    trap = Trap(host, clusters)
    for number, (marker, flag) in enumerate(itertools.product(STEPS[2:6], ["--yes", "--abort"])):
        prefix, other = f"/t{number}/", f"/u{number}/"
        aborts = flag == "--abort" and marker in STEPS[:4]
        fill(source, prefix)
        fill(source, other)
        with Witness(clusters, prefix).watching(ends_at=1) as witness, Witness(clusters, other).watching(ends_at=1):
            beside = source.spawn(f"quorate move {other} --yes --endpoints={urls(source)} --to={urls(target)}", source.directory / "beside.log")
            rivals: list[subprocess.CompletedProcess[str]] = []

            def rival(prefix=prefix, flag=flag, rivals=rivals, witness=witness) -> None:
                with witness.aborting() if flag == "--abort" else contextlib.nullcontext():
                    done = move(source, target, prefix, flag)
                rivals.append(done)

            trap.armed.append((marker, True, rival))
            trap.start(source, prefix, "--yes").wait(PATIENCE)
            until("the second command has ended", lambda rivals=rivals: rivals)
            assert (rivals[0].returncode == 0) == (flag == "--yes" or aborts), rivals[0].stderr
            assert beside.wait(PATIENCE) == 0
            assert trap.start(source, prefix, "--yes").wait(PATIENCE) == 0


def assert_equal_hashes(cluster: Cluster) -> None:
    cluster.ctl("put", "after", "the swap")
    for member in cluster.members.values():
        until(f"{member.name} is current", lambda member=member: cluster.run(["etcdctl", f"--endpoints={member.url}", "get", "k"]).returncode == 0)
    hashes = [one["HashKV"] for one in json.loads(cluster.ctl("endpoint", "hashkv", "--cluster", "-w", "json"))]
    assert len(hashes) == len(cluster.members) and len({(one["hash"], one["header"]["revision"]) for one in hashes}) == 1, hashes


@pytest.mark.parametrize("ending", ["switch", "abort"])
def test_the_way_back_to_go(pair, ending: str) -> None:
    """After a move or an abort, Go etcd replaces a member and joins as a new one, with equal hashes."""
    clusters = source, target = pair(3)
    fill(source, "/t/")
    with Witness(clusters, "/t/").watching(ends_at=int(ending == "switch")) as witness:
        move(source, target, "/t/")
        with witness.aborting():
            assert move(source, target, "/t/", "--yes" if ending == "switch" else "--abort").returncode == 0

    for cluster in clusters:
        cluster["m3"].program = oracle("etcd")
        cluster["m3"].restart()
        assert_equal_hashes(cluster)

        new = cluster.members["m4"] = type(cluster["m1"])(cluster, 4)
        new.program = oracle("etcd")
        new.set(f"initial-cluster={cluster.initial()}", "initial-cluster-state=existing")
        until("the member is added", lambda cluster=cluster, new=new: cluster.try_ctl("member", "add", "m4", f"--peer-urls={new.peer_url}"))
        cluster.launch("m4")
        assert_equal_hashes(cluster)
    fill(target, "/u/")
    assert "it is Go etcd" in move(target, source, "/u/", "--yes").stderr


def test_backups_of_a_move(host: Host, pair) -> None:
    """The backups of both clusters restore to each stage of a move."""
    clusters = source, target = pair(1)
    for cluster in clusters:
        cluster.ctl("put", "first", "key")
        cluster.spawn(f"exec quorate backup run --to store --data-dir m1 --endpoints {urls(cluster)}", cluster.directory / "backup.log")
        until("the backup has a base", lambda cluster=cluster: list(cluster.directory.glob("store/*/base-*")))
    fill(source, "/t/")

    states = []
    for flags in [None, [], ["--yes"], ["--finish"]]:
        if flags is not None:
            move(source, target, "/t/", *flags)
        states += [(cluster, call(cluster["m1"].host, "kv/range", {"key": "AA==", "range_end": "AA=="})) for cluster in clusters]
    assert len({state["header"]["revision"] for _, state in states}) >= 7

    for number, (cluster, state) in enumerate(states):
        cluster.ctl("put", "later", "key")
        restore = ["quorate", "backup", "restore", "--from=store", f"--to-revision={state['header']['revision']}", f"--output={number}.db"]
        until("the backup has the revision", lambda cluster=cluster, restore=restore: cluster.run(restore).returncode == 0)
        copy = Cluster(cluster.program, host.directory / f"copy-{number}", 3)
        with contextlib.closing(copy):
            [member] = copy.plan(1)
            copy.must(["etcdutl", "snapshot", "restore", str(cluster.directory / f"{number}.db"), f"--data-dir={member.data}", "--name=m1",
                       f"--initial-cluster={copy.initial()}", f"--initial-advertise-peer-urls={member.peer_url}"])
            copy.launch()
            assert call(member.host, "kv/range", {"key": "AA==", "range_end": "AA=="})["kvs"] == state["kvs"]


class Informer:
    """Lists and watches one resource as client-go's reflector does: it resumes its watch, and lists again only when told to."""

    def __init__(self, api: ApiServer, path: str) -> None:
        self.api, self.path, self.version = api, path, None
        self.objects: dict[str, str] = {}
        self.is_running = True
        threading.Thread(target=self.run, daemon=True).start()

    @staticmethod
    def versions(items: list[dict]) -> dict[str, str]:
        return {item["metadata"]["uid"]: item["metadata"]["resourceVersion"] for item in items}

    def run(self) -> None:
        while self.is_running:
            try:
                self.follow()
            except (OSError, http.client.HTTPException, ValueError):
                time.sleep(0.2)

    def follow(self) -> None:
        if self.version is None:
            with self.api.open(self.path) as answer:
                listed = json.load(answer)
            self.objects, self.version = self.versions(listed["items"]), listed["metadata"]["resourceVersion"]
        with self.api.open(f"{self.path}?watch=1&allowWatchBookmarks=1&resourceVersion={self.version}") as stream:
            for event in map(json.loads, stream):
                if event["type"] == "ERROR":
                    self.version = None if event["object"]["code"] == 410 else self.version
                    raise ValueError(event)
                self.version = event["object"]["metadata"]["resourceVersion"]
                if event["type"] == "DELETED":
                    del self.objects[event["object"]["metadata"]["uid"]]
                elif event["type"] != "BOOKMARK":
                    self.objects |= self.versions([event["object"]])

    def is_current(self) -> bool:
        return self.objects == self.versions(self.api.items(self.path))


@pytest.mark.xdist_group("api-server")
def test_kubernetes(host: Host, programs, pair) -> None:
    """A tenant moves under load, and its events are split off. Only its API server restarts, and nothing is lost."""
    first, second = pair(1)
    third = host.cleanup.enter_context(contextlib.closing(Cluster(programs.server("ours"), host.directory / "events", 3)))
    third.start(1)
    own = "--etcd-prefix=/tenants/shop/registry"
    api = ApiServer(host.directory, [urls(first)], own)
    api.start_controllers()
    controllers = api.processes.pop()
    namespace = "/api/v1/namespaces/default"
    informers = [Informer(api, f"{namespace}/{resource}") for resource in ["configmaps", "events", "pods"]]
    host.cleanup.callback(lambda: [setattr(informer, "is_running", False) for informer in informers])

    api.put(f"{namespace}/configmaps", "POST", {"metadata": {"name": "waiting", "finalizers": ["books.example/hold"]}})
    api.kubectl("delete", "configmap", "waiting", "--wait=false")

    def deploy(name: str) -> None:
        api.kubectl("create", "deployment", name, "--image=none", "--replicas=3")
        until(f"the controllers create the pods of {name}", lambda: len(api.kubectl("get", "pods", "-l", f"app={name}", "-o", "name").split()) == 3, 180)

    def creating(resource: str, body: dict) -> Ledger:
        return Ledger(lambda n: api.open(f"{namespace}/{resource}", "POST", {"metadata": {"name": f"n{n}"}, **body}).close())

    maps, events = creating("configmaps", {}), creating("events", {"involvedObject": {"namespace": "default"}})
    with maps.writing(0.05), events.writing(0.05):
        deploy("before")
        assert move(first, second, "/tenants/shop/", "--yes").returncode == 0
        until("the API server at the source is not ready", lambda: not api.is_ready())
        api.storage = [f"--etcd-servers={urls(second)}"]
        api.restart(own)
        deploy("moved")

        assert move(second, third, "/tenants/shop/registry/events/", "--yes").returncode == 0
        api.restart(own, f"--etcd-servers-overrides=/events#{urls(third)}")
        assert move(first, second, "/tenants/shop/", "--finish").returncode == 0
        assert move(second, third, "/tenants/shop/registry/events/", "--finish").returncode == 0
        deploy("split")

    assert controllers.poll() is None
    assert "deletionTimestamp" in api.get(f"{namespace}/configmaps/waiting")["metadata"]
    for ledger, resource in [(maps, "configmaps"), (events, "events")]:
        names = [item["metadata"]["name"] for item in api.items(f"{namespace}/{resource}")]
        assert not ledger.lost(int(name[1:]) for name in names if name[1:].isdigit())
        print(f"{resource}: {len(ledger.acknowledged)} acknowledged, {len(ledger.failed)} failed")
    for informer in informers:
        until(f"the informer of {informer.path} equals a list", informer.is_current)
