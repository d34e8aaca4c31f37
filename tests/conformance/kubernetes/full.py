#!/usr/bin/env python3
"""Lets kube-apiserver fill three members to their quota with history.

  kit up --members 3 --tls -- full.py KUBERNETES PORT

KUBERNETES has `kube-apiserver` and `kube-controller-manager`. The API server listens on PORT. Its own compactor runs
throughout, but keeps more history than the quota holds.

1. With a short `--quorate-reclaim`, three quotas of updates are written, and none is refused.
2. With a long one, the alarm is raised. Writes go on within two minutes after the history has become old enough.
3. Without the flag, the alarm stays until `etcdctl compact` is run, and no other command is needed.
"""

import json
import os
import sys
import time
import urllib.error
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../kit/python"))
from kit import Failure, Members, until
from kubernetes import OBJECTS, ControlPlane

QUOTA_BYTES = 32 << 20
QUOTA_FLAG = f"--quota-backend-bytes={QUOTA_BYTES}"
# The first part writes at most 2 MB a second, so the history that must stay takes a fifth of the quota.
SHORT_SECONDS, SMALL_BYTES, PAUSE_SECONDS = 3, 100_000, 0.05
# The other parts write as fast as they can, and must fill the database sooner than this.
LONG_SECONDS, LARGE_BYTES = 40, 900_000
RECOVERY_SECONDS_MAX = 120
# Longer than the API server's interval between compactions.
STUCK_SECONDS = 25


def update(plane: ControlPlane, size: int) -> bool:
    """Replaces the content of one object. Returns false if the database is full."""
    body = {"metadata": {"name": "churn"}, "data": {"text": str(time.time_ns()).ljust(size, "x")}}
    try:
        plane.open(f"{OBJECTS}/churn", "PUT", body).close()
    except urllib.error.HTTPError as error:
        text = error.read().decode()
        if "database space exceeded" not in text:
            raise Failure(f"an update has failed: {text}") from error
        return False
    return True


def roll(members: Members, flags: list[str]) -> None:
    for n in range(3):
        members.stop(n)
        members.start(n, flags=[QUOTA_FLAG, *flags])
        until("all members are healthy again", members.are_healthy)


def restart(members: Members, plane: ControlPlane, flags: list[str]) -> None:
    roll(members, flags)
    plane.put(f"{OBJECTS}/churn", "PUT", {"metadata": {"name": "churn"}})


def fill(members: Members, plane: ControlPlane) -> None:
    until_refused = (update(plane, LARGE_BYTES) for _ in range(10 * QUOTA_BYTES // LARGE_BYTES))
    if all(until_refused):
        raise Failure("the database does not fill")
    until("the alarm is raised", lambda: "NOSPACE" in members.ctl("alarm", "list").stdout)


def wait_for_writes(plane: ControlPlane, seconds: float) -> float:
    """Returns the seconds until an update is accepted."""
    begun = time.monotonic()
    until("writes go on", lambda: update(plane, 1), seconds)
    return time.monotonic() - begun


def logs(members: Members) -> str:
    return "".join(Path(members.directory, f"m{n}.log").read_text(encoding="utf-8") for n in range(3))


def compactor_rounds(members: Members) -> int:
    """Returns how often the API server's compactor has written its key."""
    found = json.loads(members.ctl("get", "compact_rev_key", "-w", "json").stdout)
    return sum(int(pair["version"]) for pair in found.get("kvs", []))


def scenario(members: Members, plane: ControlPlane) -> str:
    plane.put("/api/v1/namespaces", "POST", {"metadata": {"name": "books"}})
    plane.put(OBJECTS, "POST", {"metadata": {"name": "churn"}})
    updates = 3 * QUOTA_BYTES // SMALL_BYTES
    for number in range(updates):
        if not update(plane, SMALL_BYTES):
            raise Failure(f"update {number} was refused although older history was left")
        time.sleep(PAUSE_SECONDS)
    reclaims = logs(members).count("compacting history")
    if not reclaims or "raising alarm" in logs(members):
        raise Failure(f"{reclaims} compactions by the leader; expected some, and no alarm")

    restart(members, plane, [f"--quorate-reclaim={LONG_SECONDS}s"])
    fill(members, plane)
    by_itself = wait_for_writes(plane, LONG_SECONDS + RECOVERY_SECONDS_MAX)
    rounds = compactor_rounds(members)
    until("the API server compacts again", lambda: compactor_rounds(members) > rounds)

    restart(members, plane, [])
    fill(members, plane)
    until("the log names the command", lambda: '"run `etcdctl compact ' in logs(members))
    time.sleep(STUCK_SECONDS)
    if update(plane, 1):
        raise Failure("the alarm has ended although nothing was compacted")
    members.ctl("compact", str(min(int(one["header"]["revision"]) for one in members.status())))
    by_hand = wait_for_writes(plane, RECOVERY_SECONDS_MAX)
    plane.list(OBJECTS)
    return (f"{updates} updates and {reclaims} compactions without a refusal; writes went on {by_itself:.0f} s after an "
            f"alarm with --quorate-reclaim={LONG_SECONDS}s, and {by_hand:.0f} s after `etcdctl compact` without the flag")


def main() -> None:
    members = Members()
    plane = ControlPlane(sys.argv[1], int(sys.argv[2]), members)
    try:
        roll(members, [f"--quorate-reclaim={SHORT_SECONDS}s"])
        plane.start(members)
        print(scenario(members, plane))
    except Failure as failure:
        sys.exit(f"kubernetes-full: {failure}; see the logs in {members.directory}")
    finally:
        plane.end()


if __name__ == "__main__":
    main()
