"""A release in its own namespace, and the clients that watch it."""

import base64
import contextlib
import http.client
import json
import os
import signal
import subprocess
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml
from harness import ROOT
from kit import Failure, until
from kit.ledger import go_client

# The fixture `chart` puts these three into the current directory.
CHART = "quorate.tgz"
RENAMED_CHART = "etcd.tgz"
UNPACKED_CHART = Path("quorate")

TAG = yaml.safe_load((ROOT / "packaging/helm/Chart.yaml").read_text())["appVersion"]
IMAGE = "image.repository=localhost/quorate"
ONE = "replicaCount=1"
PARENTS = ROOT / "tests/kubernetes/parents"
PATIENCE = 300
MEMBERS = {"matchLabels": {"app.kubernetes.io/name": "etcd"}}


def run(*command: str | Path, text: str | None = None, check: bool = True) -> str:
    """Returns the output. Without `check`, it includes the errors."""
    done = subprocess.run(command, input=text or "", capture_output=True, text=True, timeout=2 * PATIENCE, check=False)
    if check and done.returncode != 0:
        raise Failure(f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}")
    return done.stdout if check else done.stdout + done.stderr


def expect(part: str, text: str) -> None:
    """Unlike a bare assertion, this shows the whole text."""
    assert part in text, text


def fetch(url: str, body: bytes | None = None) -> str:
    """Returns the body of any response, or nothing."""
    try:
        with urllib.request.urlopen(url, body, timeout=5) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except (OSError, http.client.HTTPException):
        return ""


def flags(*values: str) -> list[str]:
    return [value if value.startswith("-") else f"--set={value}" for value in values]


class Release:
    def __init__(self, namespace: str, shared: Path) -> None:
        self.namespace, self.name = namespace, "my-etcd"
        self.helm_program = "helm"
        # The flags that etcdctl and the load need.
        self.login: list[str] = []
        self.tls: Path | None = None
        # The nodes keep their volumes and logs in this folder.
        self.shared = shared
        self.dir = Path.cwd() / namespace
        self.dir.mkdir()
        self.kubectl("create", "namespace", namespace)
        self.enforce("restricted")

    def say(self, text: str) -> None:
        print(f"{time.strftime('%T')} {text}")

    def enforce(self, level: str) -> None:
        self.kubectl("label", "--overwrite", "namespace", self.namespace, f"pod-security.kubernetes.io/enforce={level}")

    def kubectl(self, *words: str, text: str | None = None, check: bool = True) -> str:
        return run("kubectl", "--namespace", self.namespace, *words, text=text, check=check)

    def helm(self, verb: str, *words: str, check: bool = True) -> str:
        return run(self.helm_program, verb, "my", "--namespace", self.namespace, *words, check=check)

    def get(self, path: str, group: str = "api/v1") -> dict:
        return json.loads(fetch(f"http://127.0.0.1:8001/{group}/namespaces/{self.namespace}/{path}") or "{}")

    def secret(self, key: str, name: str = "") -> str:
        return base64.b64decode(self.get(f"secrets/{name or self.name}")["data"][key]).decode()

    def install(self, *values: str) -> str:
        notes = self.helm("install", CHART, *flags(IMAGE, *values))
        if "password=" in notes:
            self.login = [f"--user=root:{self.secret('etcd-root-password')}"]
        self.await_rollout()
        return notes

    def apply(self, *values: str) -> str:
        return self.helm("upgrade", CHART, "--reset-then-reuse-values", *flags(*values))

    def upgrade(self, *values: str) -> None:
        self.apply(*values)
        self.await_rollout()

    def roll_back(self, *revision: str) -> None:
        self.helm("rollback", *revision)
        self.await_rollout()

    def create(self, version: str, kind: str, name: str, **fields: dict) -> None:
        self.kubectl("create", "--filename=-", text=json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}))

    def add_policy(self, name: str, spec: dict) -> None:
        self.create("networking.k8s.io/v1", "NetworkPolicy", name, spec=spec)

    def deny_all(self) -> None:
        self.add_policy("deny", {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]})

    def refuses(self, part: str, *values: str) -> None:
        expect(part, self.helm("upgrade", CHART, "--reset-then-reuse-values", "--dry-run=server", *flags(*values), check=False))

    def await_rollout(self) -> None:
        def is_over() -> bool:
            found = self.get(f"statefulsets/{self.name}", "apis/apps/v1")
            status = found.get("status", {})
            return (bool(found) and status.get("observedGeneration") == found["metadata"]["generation"]
                    and status["currentRevision"] == status["updateRevision"]
                    and all(status.get(key, 0) == found["spec"]["replicas"] for key in ["replicas", "readyReplicas", "updatedReplicas"]))
        until("the rollout", is_over, PATIENCE)

    def url(self, pod: int, port: int) -> str:
        return f"http://{self.name}-{pod}.{self.name}-headless.{self.namespace}.svc.cluster.local:{port}"

    def endpoint(self) -> str:
        return f"--endpoints={'https' if self.tls else 'http'}://{self.name}.{self.namespace}.svc.cluster.local:2379"

    def ctl(self, *words: str) -> str:
        files = [f"--cacert={self.tls}/ca.crt", f"--cert={self.tls}/tls.crt", f"--key={self.tls}/tls.key"] if self.tls else []
        return run("etcdctl", self.endpoint(), *self.login, *files, "--dial-timeout=30s", "--command-timeout=30s", *words)

    def tool(self, pod: int, *words: str) -> str:
        return self.kubectl("exec", f"{self.name}-{pod}", "--", "quorate", *words, *self.login, check=False)

    def cluster_id(self) -> int:
        return json.loads(self.ctl("get", "any", "--write-out=json"))["header"]["cluster_id"]

    def is_ready(self, pod: int) -> bool:
        return fetch(self.url(pod, 2381) + "/readyz") == "ok\n"

    def await_log(self, pod: int, part: str, container: str = "etcd") -> None:
        url = f"http://127.0.0.1:8001/api/v1/namespaces/{self.namespace}/pods/{self.name}-{pod}/log?container={container}"
        until(part, lambda: part in fetch(url))

    def keep_logs(self) -> None:
        (self.dir / "pods").write_text(self.kubectl("get", "pods", check=False))
        (self.dir / "events").write_text(self.kubectl("events", check=False))
        for logs in [self.shared / "pod-logs", *self.shared.glob("node?/pod-logs")]:
            run("cp", "-r", *logs.glob(f"{self.namespace}_*"), self.dir, check=False)

    def await_record(self) -> None:
        until("the record of the founding", lambda: self.get(f"configmaps/{self.name}-founded").get("data"))

    def await_forbidden_founding(self, pod: int) -> None:
        until("a waiting pod", lambda: "--quorate-founding=false" in fetch(self.url(pod, 2381) + "/readyz"))

    def await_voters(self, count: int) -> None:
        def are_listed() -> bool:
            time.sleep(1)
            members = json.loads(self.ctl("member", "list", "--write-out=json"))["members"]
            return sorted((one.get("name", ""), "isLearner" in one) for one in members) == [(f"{self.name}-{n}", False) for n in range(count)]
        until(f"{count} voters", are_listed, PATIENCE)

    def pod_ids(self, *pods: int) -> list[str]:
        return [self.get(f"pods/{self.name}-{n}").get("metadata", {}).get("uid", "") for n in pods]

    def delete_pods(self, *words: str, seconds: int = PATIENCE) -> None:
        """Waits for the end of the pods by their IDs. kubectl may take a new pod of the same name for the old one, and wait for good."""

        def ids() -> dict[str, str]:
            pods = until("the list of pods", lambda: self.get("pods"))["items"]
            return {f"pod/{pod['metadata']['name']}": pod["metadata"]["uid"] for pod in pods}

        before = ids()
        names = self.kubectl("delete", "pods", "--wait=false", "--output=name", *words).split()
        deleted = {uid for name, uid in before.items() if name in names}
        until("the end of the pods", lambda: deleted.isdisjoint(ids().values()), seconds)

    def restart(self, pod: int) -> None:
        self.delete_pods(f"{self.name}-{pod}")
        until("the new pod", lambda: any(one["ready"] for one in self.container_states(pod)), PATIENCE)
        self.await_rollout()

    def container_states(self, pod: int) -> list[dict]:
        found = self.get(f"pods/{self.name}-{pod}")
        return found["status"].get("containerStatuses", []) if "spec" in found else []

    def lose_volumes(self, *pods: int) -> None:
        """Deletes the claims and kills the pods, so that no member can wait or say goodbye."""
        before = self.pod_ids(*pods)
        # The nodes kill the pods at different times, and a new pod must not meet a member that is about to die.
        for pid in filter(None, [member_process(self, n) for n in pods]):
            os.kill(pid, signal.SIGSTOP)
        self.kubectl("delete", "pvc", "--wait=false", *[f"data-{self.name}-{n}" for n in pods])
        self.delete_pods("--grace-period=1", *[f"{self.name}-{n}" for n in pods])
        until("new pods", lambda: not set(self.pod_ids(*pods)) & {*before, ""})

    def claim(self, name: str) -> Path:
        """Creates a claim, and returns its directory."""
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        self.create("v1", "PersistentVolumeClaim", name, spec=spec)
        return self.volume(name)

    def volume(self, name: str) -> Path:
        return self.shared / "volumes" / until("a volume", lambda: self.get(f"persistentvolumeclaims/{name}")["spec"].get("volumeName"))

    @contextlib.contextmanager
    def load(self, step: str, is_planned: bool = True, failed_max: int = 0, endpoints: str = "") -> Iterator[None]:
        """Go's client makes 40 calls a second through the Service. No write may be lost, and no call may fail in a planned step."""
        target = f"--endpoints={endpoints}" if endpoints else self.endpoint()
        with go_client(target, *self.login, f"--round={step}", "--interval=50ms", f"--tls={self.tls or ''}") as tally:
            begun = time.monotonic()
            yield
            took = time.monotonic() - begun
        self.say(f"{step}: {took:.0f} s, {tally.failed} failed calls, the slowest {tally.slowest_ms} ms")
        assert tally.failed <= failed_max or not is_planned, step

    @contextlib.contextmanager
    def never_open(self) -> Iterator[None]:
        """Asks every pod for a key without the password, ready or not."""
        ended, answers = threading.Event(), set()

        def ask(pod: int) -> None:
            while not ended.wait(0.1):
                answers.add(fetch(self.url(pod, 2379) + "/v3/kv/range", b'{"key": "YQ==", "serializable": true}'))
        with ThreadPoolExecutor(5) as pool:
            askers = pool.map(ask, range(5))
            try:
                yield
            finally:
                ended.set()
            list(askers)
        text = "".join(answers)
        expect("user name is empty", text)
        assert "header" not in text, "a member was open"


def member_process(r: Release, pod: int) -> int:
    marks = {f"NAMESPACE={r.namespace}".encode(), f"POD=my-etcd-{pod}".encode()}
    for pid in run("pgrep", "--exact", "etcd").split():
        try:
            if marks <= set(Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")):
                return int(pid)
        except OSError:
            continue
    return 0
