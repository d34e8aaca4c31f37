"""The doctor on a healthy cluster. The case limits its time, so it needs a quiet machine."""

import json
import os
import re
import signal
import time

import pytest


@pytest.mark.quiet
@pytest.mark.parametrize("server", ["ours", "3.4", "3.5", "3.6", "go"])
def test_healthy(cluster):
    """The doctor finds nothing in a healthy cluster, whether new or under load. It takes under two seconds, and changes no key."""
    cluster.start(3)
    results = [cluster.doctor()]
    load = cluster.spawn(f"yes {'v' * 1000} | xargs -P 2 -n 1 etcdctl {' '.join(cluster.flags())} put key", cluster.directory / "load.log")
    results += [cluster.doctor() for _ in range(3)]
    os.killpg(load.pid, signal.SIGKILL)

    cluster.ctl("compaction", str(json.loads(cluster.ctl("put", "a", "b", "-w=json"))["header"]["revision"]))
    time.sleep(1)
    before = cluster.ctl("endpoint", "status", "-w=json")
    results.append(cluster.doctor())
    after = cluster.ctl("endpoint", "status", "-w=json")
    assert len({json.loads(it)[0]["Status"]["header"]["revision"] for it in (before, after)}) == 1

    for result in results:
        gaps = re.findall(r"^not checked: (\w+)", result.text, re.MULTILINE)
        # Quorate measures its disk a second after its start.
        assert result.code == 0 and set(gaps) <= ({"disk"} if cluster.is_go or result is not results[-1] else set()), result
    # The load takes all CPUs, and one of the two other runs may meet a busy moment of the machine.
    assert min(results[0].seconds, results[-1].seconds) < 2, results
