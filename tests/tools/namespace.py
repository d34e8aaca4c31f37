"""namespace.py SERVER DIRECTORY: a deleted namespace and a deleted definition come back by the printed commands alone, and stay.

All of Kubernetes' controllers run throughout.
"""

import json
import re
import subprocess
import sys
import time

from apiserver import ApiServer, running
from kit import PATIENCE, until
from undo import quorate, require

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


def shell(line: str) -> str:
    done = subprocess.run(["sh", "-c", line], capture_output=True, text=True, timeout=PATIENCE, check=False)
    print(line, done.stdout, done.stderr, sep="\n", flush=True)
    require(done.returncode == 0, f"exit code {done.returncode}")
    return done.stdout


def bring_back(key: str) -> None:
    lines = re.findall(r"^To bring [^:]*: (.*)", quorate("history", key), re.MULTILINE)
    require(lines, f"the history of {key} has no command")
    for line in lines:
        shell(line + shell(line).rpartition("To write this plan, add")[2])


def main() -> None:
    server, directory = sys.argv[1:]
    with running(server, directory) as api:
        api.start_controllers()
        fill(api)
        before = uids(api, "shop", KINDS) | uids(api, "default", DEFINITION)
        require(len(before) >= 1500 + WIDGETS, f"only {len(before)} objects")
        api.kubectl("delete", "namespace", "shop")
        api.kubectl("delete", "crd", DEFINITION)
        require(not uids(api, "shop", KINDS), "objects are left")
        bring_back("/registry/namespaces/shop")
        bring_back(f"/registry/apiextensions.k8s.io/customresourcedefinitions/{DEFINITION}")
        time.sleep(STAY_SECONDS)
        after = uids(api, "shop", KINDS) | uids(api, "default", DEFINITION)
        require(after == before, f"lost: {[before[it] for it in before.keys() - after]}; new: {[after[it] for it in after.keys() - before]}")
        api.kubectl("create", "configmap", "later", "-n", "shop")
    print(f"{len(before)} objects came back with their UIDs, and were there {STAY_SECONDS} s later")


if __name__ == "__main__":
    main()
