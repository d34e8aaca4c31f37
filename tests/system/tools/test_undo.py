"""`quorate undo` brings back ConfigMaps that were deleted through a real kube-apiserver."""

import json
import signal
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import pytest
from harness.api_server import ApiServer
from harness.host import Host
from kit import PATIENCE, until

# Several API servers at once would starve each other on two cores.
pytestmark = [pytest.mark.tools, pytest.mark.xdist_group("api-server")]

COUNT = 500
NAMESPACE = "shop"
PREFIX = f"/registry/configmaps/{NAMESPACE}/"
URL = f"/api/v1/namespaces/{NAMESPACE}/configmaps"


def quorate(*words: str, code: int = 0) -> str:
    """Returns both outputs."""
    command = ["quorate", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert done.returncode == code, f"{' '.join(command)}: exit code {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def listed(api: ApiServer) -> dict[str, tuple[str, dict]]:
    """Returns the UID and the data of each ConfigMap."""
    items = json.loads(api.kubectl("get", "configmaps", "-n", NAMESPACE, "-o", "json"))["items"]
    return {item["metadata"]["name"]: (item["metadata"]["uid"], item["data"]) for item in items}


def create(api: ApiServer) -> None:
    api.kubectl("create", "namespace", NAMESPACE)
    items = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"map-{n:03}"}, "data": {"colour": f"shade-{n}"}}
             for n in range(COUNT)]
    api.kubectl("create", "-n", NAMESPACE, "--validate=false", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))


def delete(api: ApiServer) -> None:
    api.kubectl("delete", "--raw", URL)
    assert listed(api) == {}, "ConfigMaps are left"


def revision() -> int:
    return json.loads(quorate("ls", PREFIX, "--limit=1", "-w", "json"))["revision"]


def undo(api: ApiServer, expected: dict, *flags: str) -> None:
    plan = quorate("undo", PREFIX, "--diff", *flags)
    assert f"Restore {COUNT} keys" in plan and "+   colour: shade-0\n" in plan and "Warning" not in plan, plan
    assert listed(api) == {}, "the plan has written"
    report = json.loads(quorate("undo", PREFIX, "--apply", "-w", "json", *flags))
    assert report["applied"]["written"] == COUNT, report
    assert listed(api) == expected, "kubectl lists other ConfigMaps than before"
    # This list comes from the API server's cache, which only its watch can have filled.
    until("the cache has the ConfigMaps", lambda: len(json.loads(api.kubectl("get", "--raw", f"{URL}?resourceVersion=0"))["items"]) == COUNT)
    check_reconnect(api)
    assert "nothing to write" in quorate("undo", PREFIX, *flags), "a second run would write"


def check_reconnect(api: ApiServer) -> None:
    """A watcher that has lost its connection after one of the restored objects gets the later ones."""
    seen, *later = [item["metadata"] for item in json.loads(api.kubectl("get", "--raw", URL))["items"][-10:]]
    events = api.kubectl("get", "--raw", f"{URL}?watch=1&timeoutSeconds=5&resourceVersion={seen['resourceVersion']}")
    names = [json.loads(line)["object"]["metadata"].get("name") for line in events.splitlines()]
    assert names == [it["name"] for it in later], f"after {seen['name']}, a watcher gets {names}"


def from_history(api: ApiServer) -> None:
    expected, before = listed(api), revision()
    assert len(expected) == COUNT, f"{len(expected)} ConfigMaps were created"
    assert f"{COUNT}  {PREFIX}\n" in quorate("ls", "/registry/configmaps"), "ls does not count the ConfigMaps"
    delete(api)
    changes = json.loads(quorate("history", f"{PREFIX}map-007", "-w", "json"))["changes"]
    assert [change["kind"] for change in changes] == ["created", "deleted"], changes
    undo(api, expected, f"--to-revision={before}")


def from_backup(host: Host, api: ApiServer, store: Path) -> None:
    writer = subprocess.Popen(["quorate", "backup", "run", f"--data-dir={api.directory}/members/m0", f"--to={store}", "--write-only"])
    listing = ["quorate", "backup", "list", f"--from={store}"]
    until("a chain", lambda: "restorable" in subprocess.run(listing, capture_output=True, text=True, check=False).stdout)
    # This change is only in the backup's log. It also shows that the API server can update a restored object.
    api.kubectl("patch", "configmap", "map-007", "-n", NAMESPACE, "-p", '{"data": {"colour": "red"}}')
    history = quorate("history", f"{PREFIX}map-007")
    assert "-   colour: shade-7\n    +   colour: red\n" in history, history
    expected, before = listed(api), revision()
    moment = until("the backup has the change", lambda: moment_with(store, before))
    delete(api)
    writer.send_signal(signal.SIGTERM)
    writer.wait(PATIENCE)
    compaction = revision()
    host.run("etcdctl", "compaction", str(compaction), "--physical")
    assert "--from" in quorate("undo", PREFIX, f"--to-revision={before}", code=1), "the error does not point to a backup"
    assert f"before revision {compaction} has been compacted" in quorate("history", f"{PREFIX}map-007"), "history names no compaction"
    undo(api, expected, f"--from={store}", f"--to-time={moment}")


def moment_with(store: Path, wanted: int) -> str | None:
    """Returns the present time, if the backup already has the revision."""
    plan = subprocess.run(["quorate", "undo", PREFIX, f"--from={store}", f"--to-revision={wanted}"], capture_output=True, timeout=PATIENCE, check=False)
    return datetime.now(UTC).isoformat() if plan.returncode == 0 else None


def test_config_maps(host: Host, api: ApiServer) -> None:
    """500 deleted ConfigMaps come back from the history, and from a backup after a compaction. Kubernetes' watchers see them."""
    create(api)
    from_history(api)
    from_backup(host, api, host.directory / "store")
