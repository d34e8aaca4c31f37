"""Random upgrades, rollbacks and reinstallations by Helm 3, Helm 4, and a tool that only renders."""

import json
import random
from dataclasses import dataclass, replace

import pytest
from kit import Failure, until

from .. import package
from . import deployers, migrations, policies
from .release import CHART, PATIENCE, TAG, Release, expect, fetch, run

pytestmark = pytest.mark.chart

STEPS = 10
# The seed selects the tool and the start, so that nine seeds in a row have every pair.
TOOLS = ["helm3", "helm", "renderer"]
STARTS = ["bitnami", "released", "nothing"]
FENCE = "--set-json=networkPolicy.clientsFrom=" + json.dumps([{"podSelector": {"matchLabels": {"my-etcd-client": "true"}}}])
THEIR_FENCE = "networkPolicy.allowExternal=false"
PEER_STEPS = ["false", "prepare", "true"]


@dataclass(frozen=True)
class Revision:
    chart: str
    values: tuple[str, ...]
    peers: str = "true"
    is_raised: bool = True
    is_complete: bool = False
    number: int = 0

    def adding(self, *values: str, **changes) -> Revision:
        return replace(self, values=self.values + values, **changes)


class Sequence:
    def __init__(self, r: Release, seed: int) -> None:
        self.r, self.random = r, random.Random(seed)
        tool, self.start = TOOLS[seed % 3], STARTS[seed // 3 % 3]
        self.is_rendered = tool == "renderer"
        self.is_inferred = not self.is_rendered and seed % 2 == 0
        r.helm_program = "helm" if self.is_rendered else tool
        self.tool = deployers.Renderer(r) if self.is_rendered else deployers.Helm(r)
        self.history, self.keys, self.written = [], {}, 0
        r.say(f"{tool}, from {self.start}, with {'inferred' if self.is_inferred else 'complete'} values")

    def deploy(self, revision: Revision) -> None:
        self.now = replace(revision, number=self.tool.deploy(revision.chart, list(revision.values)))
        self.history.append(self.now)

    def install(self, released_chart: str) -> None:
        """Also sets `ours`, the revision that first has the chart under test."""
        r, image = self.r, tuple(migrations.OUR_IMAGE)
        policies.start_clients(r)
        r.kubectl("label", "pod/application", "my-etcd-client=true")
        deployers.make_secret(r, "my-etcd-peers")
        if self.start == "bitnami":
            values = (*migrations.their_values(12), migrations.PASSWORD, THEIR_FENCE)
            self.deploy(Revision(migrations.their_chart(12), values, peers="false", is_raised=False))
            r.await_rollout()
            migrations.enable_password(r)
            self.ours = replace(self.now, chart=CHART, values=image)
            if not self.is_inferred:
                deployers.copy_credentials(r)
                self.ours = self.ours.adding(deployers.example("bitnami-12"), THEIR_FENCE, is_complete=True)
            return

        values = (*image, FENCE)
        if self.is_inferred:
            values += ("auth.token.type=jwt",)
            self.ours = Revision(CHART, values)
        else:
            deployers.make_credentials(r)
            values += tuple(f"auth.{part}.existingSecret={deployers.CREDENTIALS}" for part in ["rbac", "secret"])
            self.ours = Revision(CHART, (deployers.example("new"), *image), is_complete=True)
        self.deploy(self.ours if self.start == "nothing" else Revision(released_chart, values))
        r.login = r.login or [f"--user=root:{r.secret('etcd-root-password')}"]
        r.await_record()

    def upgrade(self) -> None:
        now = self.now
        if now.chart != CHART:
            if self.start == "bitnami" and not self.is_inferred:
                deployers.keep_secrets(self.r)
            return self.deploy(self.ours)

        tag = [value for value in now.values if value.startswith("image.tag=")][-1]
        choices = {"another image": now.adding(f"image.tag={TAG if tag.endswith('next') else 'next'}")}
        if not now.is_raised:
            choices["the latest version"] = now.adding("clusterVersion=latest", is_raised=True)
        if now.peers != "true":
            peers = PEER_STEPS[PEER_STEPS.index(now.peers) + 1]
            secret = ["auth.secret.existingSecret=my-etcd-peers"] if now.is_complete and peers == "prepare" else []
            choices[f"peers {peers}"] = now.adding(f"auth.peer.secureTransport={peers}", *secret, peers=peers)
        if not now.is_complete and not self.r.get(f"secrets/{deployers.CREDENTIALS}").get("data"):
            choices["the values of the notes"] = None
        what = self.random.choice(list(choices))
        self.r.say(what)
        return self.deploy(choices[what] or self.complete())

    def complete(self) -> Revision:
        # Only an upgrade prints the values.
        self.sync()
        notes = run(self.r.helm_program, "get", "notes", "my", "--namespace", self.r.namespace)
        return self.now.adding(deployers.follow_notes(self.r, notes, f"values-{self.written}.yaml"), is_complete=True)

    def sync(self) -> None:
        if self.now.chart == CHART:
            self.deploy(self.now)
        else:
            self.upgrade()

    def roll_back(self) -> None:
        r, now = self.r, self.now
        target = self.random.choice([one for one in self.history if one is not now] or [now])
        before = r.pod_ids(2)
        r.say(f"to revision {target.number}")
        self.tool.roll_back(target.number)
        if (now.is_raised and not target.is_raised) or {now.peers, target.peers} == {"false", "true"}:
            r.say("the manual lists this rollback, so its way out follows")
            until("the end of the last pod", lambda: r.pod_ids(2) not in [before, [""]], PATIENCE)
            until("its start", lambda: r.get("pods/my-etcd-2")["status"]["phase"] == "Running", PATIENCE)
            self.write()
            self.tool.roll_back(now.number)
            r.delete_pods("my-etcd-2", "--ignore-not-found")
        else:
            self.now = target

    def reinstall(self) -> None:
        r = self.r
        if self.now.chart != CHART:
            self.upgrade()
            r.await_rollout()
        # Only the installed release knows what it has inherited from Bitnami's chart.
        is_inherited = self.start == "bitnami" and not self.now.is_complete
        if is_inherited:
            r.kubectl("delete", "secret", deployers.CREDENTIALS, "--ignore-not-found")
        again = self.complete() if is_inherited else self.now

        self.tool.uninstall()
        self.history.clear()
        until("the end of the pods", lambda: not any(r.pod_ids(0, 1, 2)), PATIENCE)
        if is_inherited:
            try:
                self.deploy(self.now)
            except Failure as refusal:
                expect("claims exist without their StatefulSet", str(refusal))
            assert not self.history and "spec" not in r.get("services/my-etcd")
        self.deploy(again)

    def delete_pod(self) -> None:
        self.r.delete_pods(f"my-etcd-{self.random.randrange(3)}", "--grace-period=1")

    def write(self) -> None:
        self.r.ctl("put", f"written/{self.written}", "here")
        self.written += 1

    def check_keys(self) -> None:
        """Each key that a pod mounts exists, and is unchanged. This runs during the rollout, so it covers the old pods too."""
        template = self.r.get("statefulsets/my-etcd", "apis/apps/v1")["spec"]["template"]
        for spec in (pod["spec"] for pod in [template, *self.r.get("pods?labelSelector=apps.kubernetes.io/pod-index")["items"]]):
            refs = [env["valueFrom"]["secretKeyRef"] for env in spec["containers"][0]["env"] if "secretKeyRef" in env.get("valueFrom", {})]
            mounted = [(ref["name"], ref["key"]) for ref in refs]
            for volume in spec["volumes"]:
                sources = [source["secret"] for source in volume.get("projected", {}).get("sources", []) if "secret" in source]
                for source in sources + ([volume["secret"]] if "secret" in volume else []):
                    name = source.get("name") or source["secretName"]
                    keys = [item["key"] for item in source.get("items", [])] or self.r.get(f"secrets/{name}")["data"]
                    mounted += [(name, key) for key in keys]
            for name, key in mounted:
                value = self.r.secret(key, name).strip()
                # After a rollback to plain peers, the operator may begin again with another secret.
                assert self.keys.setdefault((name, key) if key == "quorate-secret" else key, value) == value, (name, key)

    def check(self, pods_before: list[str]) -> None:
        r = self.r
        self.check_keys()
        r.await_rollout()
        for pod, before in enumerate(pods_before):
            if r.pod_ids(pod) == [before]:
                r.restart(pod)

        policies.check_fence(r)
        expect("user name is empty", until("an answer", lambda: fetch(r.url(0, 2379) + "/v3/kv/range", b'{"key": "YQ=="}')))
        assert r.ctl("get", "--prefix", "written/").count("here") == self.written
        self.write()


@pytest.mark.seeds(9)
def test_sequence(seed: int, r: Release, programs) -> None:
    """After each of ten random deployment steps, every pod restarts, the password works, no stranger gets in, and no write is lost."""
    sequence = Sequence(r, seed)
    sequence.install(str(package(programs, "quorate-*.tgz", "previous")))
    sequence.check([])

    weights = {sequence.upgrade: 4, sequence.roll_back: 3, sequence.sync: 1, sequence.reinstall: 1, sequence.delete_pod: 1}
    for step in [sequence.upgrade, *sequence.random.choices(list(weights), list(weights.values()), k=STEPS - 1)]:
        r.say(step.__name__)
        before = r.pod_ids(0, 1, 2)
        step()
        sequence.check(before)
