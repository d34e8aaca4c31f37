"""An upgrade admits no more than before, and lets out no less."""

import json

import migrations
from kit import until
from release import IMAGE, MEMBERS, TAG, Release, expect, flags

APPLICATION = {"podSelector": {"matchLabels": {"run": "application"}}}


def start_clients(r: Release) -> None:
    r.enforce("baseline")
    for name in ["application", "stranger"]:
        r.kubectl("run", name, "--image=localhost/pause:1", '--overrides={"spec": {"terminationGracePeriodSeconds": 1}}')
    r.kubectl("wait", "pod/application", "pod/stranger", "--for=condition=Ready", "--timeout=5m")


def reaches(r: Release, client: str, port: int) -> bool:
    address = r.get("pods/my-etcd-0")["status"]["podIP"]
    script = f"busybox timeout 3 wget -q -O - http://{address}:{port}/version; echo asked"
    output = r.kubectl("exec", client, "--", "sh", "-c", script)
    expect("asked", output)
    return "etcdserver" in output


def check_fence(r: Release) -> None:
    until("the application's access", lambda: reaches(r, "application", 2379))
    assert not reaches(r, "stranger", 2379) and not reaches(r, "stranger", 2380)


def fenced(r: Release) -> None:
    """An administrator's policy beside chart 8, which has none."""
    start_clients(r)
    r.add_policy("fence", {"podSelector": MEMBERS, "ingress": [{"from": [APPLICATION, {"podSelector": MEMBERS}]}]})
    migrations.install(r, 8, migrations.MILVUS, migrations.NO_HOOK, "replicaCount=1")
    check_fence(r)
    migrations.migrate(r, migrations.MILVUS, "replicaCount=1")
    check_fence(r)
    r.kubectl("delete", "networkpolicy", "fence")
    until("the stranger's access without the fence", lambda: reaches(r, "stranger", 2379))
    r.upgrade(f"--set-json=networkPolicy.clientsFrom={json.dumps([APPLICATION])}")
    check_fence(r)
    # The values of the fence are forgotten.
    migrations.migrate(r, migrations.MILVUS, "replicaCount=1")
    check_fence(r)


def inherited(r: Release) -> None:
    """Chart 12 admits only labelled clients, by a value that the operator forgets."""
    start_clients(r)
    r.kubectl("label", "pod/application", "my-etcd-client=true")
    values = [migrations.APISIX, "replicaCount=1", "networkPolicy.enabled=true"]
    migrations.install(r, 12, *values, "networkPolicy.allowExternal=false")
    specs = []
    for _ in range(2):
        migrations.migrate(r, *values)
        check_fence(r)
        specs.append(r.get("networkpolicies/my-etcd", "apis/networking.k8s.io/v1")["spec"])
    assert specs[0] == specs[1]
    r.refuses("would change what the NetworkPolicy allows", "--values=packaging/helm/examples/bitnami-12.yaml")


def earlier_chart(r: Release) -> None:
    """The chart that made a policy by default, and kept the password in the release."""
    start_clients(r)
    r.helm("install", "earlier/packaging/helm", *flags(IMAGE, f"image.tag={TAG}", "auth.peer.secureTransport=false"))
    r.login = [f"--user=root:{r.secret('etcd-root-password')}"]
    r.await_rollout()
    secret = r.get("secrets/my-etcd")["data"]
    with r.load("from the earlier chart"):
        r.upgrade()
    assert reaches(r, "stranger", 2379) and not reaches(r, "stranger", 2380)
    assert r.get("configmaps/my-etcd-settings")["data"]["ETCD_QUORATE_FOUNDING"] == "false"
    assert not r.get("jobs", "apis/batch/v1")["items"]
    # From here on, only the release's own policy lets clients and peers in.
    r.add_policy("deny", {"podSelector": {}, "policyTypes": ["Ingress"]})
    assert reaches(r, "application", 2379)
    with r.load("back to the earlier chart"):
        r.roll_back("1")
    assert r.get("secrets/my-etcd")["data"] == secret
    r.helm("upgrade", "packaging/helm", "--reuse-values", "--dry-run=server")
