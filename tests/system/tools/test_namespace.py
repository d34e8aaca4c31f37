"""`quorate undo` beside all of Kubernetes' controllers, the garbage collector among them."""

import json
import re
import subprocess
import time

import pytest
from harness.api_server import ApiServer
from harness.host import Host
from kit import PATIENCE, until

# Several API servers at once would starve each other on two cores.
pytestmark = [pytest.mark.tools, pytest.mark.xdist_group("api-server")]

DEPLOYMENTS, REPLICAS, MAPS, WIDGETS = 50, 4, 1200, 100
KINDS = "deployments,replicasets,pods,configmaps,services,serviceaccounts"
DEFINITION = "widgets.example.com"
STAY_SECONDS = 60


def create(api: ApiServer, namespace: str, items: list[dict]) -> list[dict]:
    text = api.kubectl("create", "-n", namespace, "--validate=false", "-o", "jsonpath={.metadata}{'\\n'}", "-f", "-",
                       stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    return [json.loads(line) for line in text.splitlines()]


def uids(api: ApiServer, namespace: str, kinds: str) -> dict[str, str]:
    items = json.loads(api.kubectl("get", kinds, "-n", namespace, "-o", "json"))["items"]
    return {it["metadata"]["uid"]: f"{it['kind']}/{it['metadata']['name']}" for it in items if "deletionTimestamp" not in it["metadata"]}


def deployment(name: str) -> dict:
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": "main", "image": "none"}]}}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name},
            "spec": {"replicas": REPLICAS, "selector": {"matchLabels": {"app": name}}, "template": template}}


def fill(api: ApiServer) -> None:
    api.kubectl("create", "namespace", "shop")
    api.kubectl("create", "service", "clusterip", "web", "--tcp=80", "-n", "shop")
    owners = [{"apiVersion": "apps/v1", "kind": "Deployment", "name": it["name"], "uid": it["uid"]}
              for it in create(api, "shop", [deployment(f"web-{n}") for n in range(DEPLOYMENTS)])]
    # Half of the ConfigMaps have an owner, whose key comes after theirs.
    create(api, "shop", [{"apiVersion": "v1", "kind": "ConfigMap",
                          "metadata": {"name": f"map-{n}", "ownerReferences": [owners[n // 2 % DEPLOYMENTS]] * (n % 2)}} for n in range(MAPS)])
    until("the pods exist", lambda: len(uids(api, "shop", "pods")) == DEPLOYMENTS * REPLICAS)
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    create(api, "default", [{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": DEFINITION},
                             "spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
                                      "versions": [version]}}])
    until("the definition is served", lambda: api.get("/apis/example.com/v1/widgets"))
    create(api, "default", [{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": f"w{n}"}} for n in range(WIDGETS)])


def bring_back(host: Host, key: str) -> None:
    lines = re.findall(r"^To bring [^:]*: (.*)", host.run("quorate", "history", key).stdout, re.MULTILINE)
    assert lines, f"the history of {key} has no command"
    for line in lines:
        plan = subprocess.check_output(["sh", "-c", line], text=True, timeout=PATIENCE)
        host.run("sh", "-c", line + plan.rpartition("To write this plan, add")[2])


def test_namespace(host: Host, api: ApiServer) -> None:
    """A deleted namespace and a deleted definition come back with their 1,600 objects by the printed commands alone, and stay."""
    api.start_controllers()
    fill(api)
    before = uids(api, "shop", KINDS) | uids(api, "default", DEFINITION)
    assert len(before) >= 1500 + WIDGETS, f"only {len(before)} objects"
    api.kubectl("delete", "namespace", "shop")
    api.kubectl("delete", "crd", DEFINITION)
    assert not uids(api, "shop", KINDS), "objects are left"
    bring_back(host, "/registry/namespaces/shop")
    bring_back(host, f"/registry/apiextensions.k8s.io/customresourcedefinitions/{DEFINITION}")
    time.sleep(STAY_SECONDS)
    after = uids(api, "shop", KINDS) | uids(api, "default", DEFINITION)
    assert after == before, f"lost: {[before[it] for it in before.keys() - after]}; new: {[after[it] for it in after.keys() - before]}"
    api.kubectl("create", "configmap", "later", "-n", "shop")
