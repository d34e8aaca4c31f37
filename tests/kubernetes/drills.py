"""Runs the drills on the node, each in its own namespace: drills.py AT_ONCE [DRILL...]"""

import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import days
import manifests
import migrations
import values
from release import Release, run

DRILLS = {
    "resize": days.resize,
    "bitnami-12": migrations.chart_12,
    "disasters": days.disasters,
    "life": days.life,
    "bitnami-8": migrations.chart_8,
    "finish": migrations.finish,
    "subchart": days.subchart,
    "single": migrations.single,
    "tls": days.tls,
    "manifest": manifests.stateful_set,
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
        (release.dir / "events").write_text(release.kubectl("events", check=False))
        run("sh", "-c", 'cp -r /var/log/pods/"$1"_* "$2"', "-", release.namespace, release.dir, check=False)
        return False
    finally:
        release.kubectl("delete", "namespace", release.namespace, "--wait=false", check=False)
    release.say("ok")
    return True


def main(at_once: str, *chosen: str) -> None:
    names = chosen or tuple(DRILLS)
    if not set(names) <= set(DRILLS):
        sys.exit(f"kubernetes: the drills are {', '.join(DRILLS)}")
    shared = [name for name in names if name != "kubeadm"]
    with ThreadPoolExecutor(int(at_once)) as pool:
        failed = [name for name, passed in zip(shared, pool.map(passes, shared), strict=True) if not passed]
    if "kubeadm" in names and not passes("kubeadm"):
        failed.append("kubeadm")
    if failed:
        sys.exit(f"kubernetes: FAILED: {', '.join(failed)}")
    print("kubernetes: all passed")


main(*sys.argv[1:])
