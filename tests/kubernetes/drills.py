"""Runs the drills on the nodes, each in its own namespace: drills.py AT_ONCE [DRILL...]

`seed-N` is a drill for any number N.
"""

import re
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import complete
import days
import flux
import founding
import manifests
import migrations
import outages
import policies
import sequences
import values
from release import Release, run

SEEDS = range(9)
DRILLS = {
    "resize": days.resize,
    "bitnami-12": migrations.chart_12,
    "disasters": days.disasters,
    "life": days.life,
    "bitnami-8": migrations.chart_8,
    "finish": migrations.finish,
    "rendered": founding.rendered,
    "copy": outages.copied_namespace,
    "earlier": policies.earlier_chart,
    "dead-node": outages.dead_node,
    "password": days.password,
    "snapshot": days.snapshot,
    "grace": outages.grace,
    "subchart": days.subchart,
    "single": migrations.single,
    "tls": days.tls,
    "manifest": manifests.stateful_set,
    "fenced": policies.fenced,
    "inherited": policies.inherited,
    "failed": founding.failed_installation,
    "ephemeral": founding.without_persistence,
    "flux": flux.drill,
    "example-new": complete.new,
    "example-8": partial(complete.migrated, 8),
    "example-12": partial(complete.migrated, 12),
    "governed-3": partial(complete.governed, "helm3"),
    "governed-4": partial(complete.governed, "helm"),
    "foreign": complete.foreign_objects,
    "released": complete.released_rollback,
    "values": values.check,
    # This one stops the node's own store, so it runs alone.
    "kubeadm": manifests.kubeadm,
}


def passes(name: str) -> bool:
    release = Release(f"{name}-{time.strftime('%H%M%S')}")
    try:
        DRILLS[name](release)
    except Exception:  # noqa: BLE001 (the other drills go on)
        release.say(f"FAILED\n{traceback.format_exc(-4)}{release.kubectl('get', 'pods', check=False)}")
        release.keep_logs()
        return False
    finally:
        release.kubectl("delete", "namespace", release.namespace, "--wait=false", check=False)
    release.say("ok")
    return True


def main(at_once: str, *chosen: str) -> None:
    names = chosen or (*(f"seed-{seed}" for seed in SEEDS), *DRILLS)
    DRILLS.update({name: partial(sequences.drill, int(found[1])) for name in names if (found := re.fullmatch(r"seed-(\d+)", name))})
    if not set(names) <= set(DRILLS):
        sys.exit(f"kubernetes: the drills are {', '.join(DRILLS)}")
    shared = [name for name in names if name != "kubeadm"]
    with ThreadPoolExecutor(int(at_once)) as pool:
        failed = [name for name, passed in zip(shared, pool.map(passes, shared), strict=True) if not passed]
    if not run("pgrep", "--full", "kubernetes/firewall.py", check=False):
        failed.append("the firewall has ended")
    if "kubeadm" in names and not passes("kubeadm"):
        failed.append("kubeadm")
    if failed:
        sys.exit(f"kubernetes: FAILED: {', '.join(failed)}")
    print("kubernetes: all passed")


main(*sys.argv[1:])
