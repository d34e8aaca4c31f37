"""Enforces the NetworkPolicies with nftables, since all pods share one bridge.

As with a real plugin, a node always reaches its pods, and rules follow a new pod with a short delay. Unlike most, it also cuts open connections.
It knows `matchLabels` and numbered ports, and exits at anything else.
"""

import json
import queue
import subprocess
import threading
import urllib.request
from collections.abc import Iterator

PATHS = {"pods": "api/v1/pods", "policies": "apis/networking.k8s.io/v1/networkpolicies"}
WATCH_SECONDS = 86400
# For each direction: the address of the selected pod, that of the other side, and the field that lists the latter.
DIRECTIONS = {"Ingress": ("daddr", "saddr", "from"), "Egress": ("saddr", "daddr", "to")}


def watch(kind: str, events: queue.Queue) -> None:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:8001/{PATHS[kind]}?watch=1&timeoutSeconds={WATCH_SECONDS}") as lines:
            for line in lines:
                events.put((kind, json.loads(line)))
    finally:
        events.put(None)


def matches(selector: dict, labels: dict) -> bool:
    assert set(selector) <= {"matchLabels"}, selector
    return selector.get("matchLabels", {}).items() <= labels.items()


def addresses(pods: list[dict], namespace: str, peer: dict) -> list[str]:
    assert "ipBlock" not in peer, peer
    name = "kubernetes.io/metadata.name"
    namespaces = peer.get("namespaceSelector", {"matchLabels": {name: namespace}})
    return [pod["status"]["podIP"] for pod in pods
            if matches(namespaces, {name: pod["metadata"]["namespace"]}) and matches(peer.get("podSelector", {}), pod["metadata"].get("labels", {}))]


def grants(policy: dict, direction: str, pods: list[dict]) -> Iterator[str]:
    _, other, field = DIRECTIONS[direction]
    for rule in policy["spec"].get(direction.lower(), []):
        peers = [f"ip {other} {address}" for peer in rule.get(field, []) for address in addresses(pods, policy["metadata"]["namespace"], peer)]
        ports = [f"{port['protocol'].lower()} dport {int(port['port'])}" for port in rule.get("ports", [])]
        yield from (f"{peer} {port}" for peer in (peers if field in rule else [""]) for port in ports or [""])


def chain(direction: str, hook: str, policies: list[dict], pods: list[dict]) -> str:
    accepted, dropped = ["ct direction reply accept"], []
    for policy in (one for one in policies if direction in one["spec"]["policyTypes"]):
        for address in addresses(pods, policy["metadata"]["namespace"], policy["spec"]):
            own = f"ip {DIRECTIONS[direction][0]} {address}"
            accepted += [f"{own} {grant} accept" for grant in grants(policy, direction, pods)]
            dropped.append(f"{own} drop")
    return "\n".join([f"chain {direction}_{hook} {{ type filter hook {hook} priority 0", *accepted, *dropped, "}\n"])


def main() -> None:
    events, known, applied = queue.Queue(), {kind: {} for kind in PATHS}, ""
    for kind in PATHS:
        threading.Thread(target=watch, args=[kind, events], daemon=True).start()
    for kind, event in iter(events.get, None):
        uid = event["object"]["metadata"]["uid"]
        known[kind][uid] = event["object"]
        if event["type"] == "DELETED":
            del known[kind][uid]
        pods = [pod for pod in known["pods"].values() if pod["status"].get("podIP") and not pod["spec"].get("hostNetwork")]
        # DNS and the API server are on the first node itself.
        hooks = [("Ingress", "forward"), ("Egress", "forward"), ("Egress", "input")]
        chains = "".join(chain(direction, hook, list(known["policies"].values()), pods) for direction, hook in hooks)
        if chains != applied and events.empty():
            script = f"table ip policies\ndelete table ip policies\ntable ip policies {{\n{chains}}}\n"
            subprocess.run(["nft", "--file", "-"], input=script, text=True, check=True)
            applied = chains


main()
