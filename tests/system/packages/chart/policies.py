"""Two client pods, which show whom the NetworkPolicies admit."""

from kit import until

from .release import Release, expect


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
