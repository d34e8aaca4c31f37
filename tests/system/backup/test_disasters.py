"""Draws two or three disasters in a row, with writes between them.

The operator types only the first command, and then follows what the commands print. Each acknowledged write that a source or a
joining host holds must be in the result, or its loss must have been printed before the question. Seed 0 has a kube-apiserver.
The file site/log in the case's folder tells the seed's story.
"""

import pytest
from harness.api_server import ApiServer
from kit import until
from kit.keys import encoded

from .disaster.day import Day, write
from .disaster.night import GUIDED, UNGUIDED, Night
from .disaster.site import Site

MAPS = "/api/v1/namespaces/default/configmaps"


def draw_kinds(site: Site) -> list[str]:
    if site.is_plain:
        return ["restore", "restore"]
    earlier = site.draw.choices(GUIDED + UNGUIDED, k=site.draw.randint(1, 2))
    return [*earlier, site.draw.choice(GUIDED)]


def live_until(kind: str, site: Site, *, may_differ: bool) -> None:
    day = Day(site)
    if kind in GUIDED:
        day.draw_fates(needs_survivor=kind == "restore from survivors")

    # A cluster that was taken back and has no write yet is the hardest to tell from its abandoned past.
    is_quiet = kind in GUIDED and site.ledger.history and site.happens(0.12, "no write between two disasters")
    if not is_quiet:
        day.live(needs_snapshot=kind in ("etcdutl", "restore --use"), needs_backup=kind == "restore --to-revision")
        if may_differ and kind in GUIDED and len(site.serving) == 3 and site.chance(0.6):
            day.make_one_differ()

    day.strike()


def check_cluster(site: Site) -> None:
    for host in site.serving:
        site.catch_up(host)

    cluster_ids = {host.client.header()["cluster_id"] for host in site.serving}
    assert len(cluster_ids) == 1, "the hosts serve different clusters"

    has_users = site.serving[0].client.call("auth/status").get("enabled", False)
    assert has_users == site.has_users, "authentication has changed"


def start_api_server(site: Site) -> ApiServer:
    api = ApiServer(site.directory, [host.member.url for host in site.hosts], "--etcd-compaction-interval=20s")
    check_cache(api, 0)

    # The API server panics if this key disappears, so it must exist before the backup ends.
    until("the compactor has begun", lambda: "kvs" in site.hosts[0].client.call("kv/range", key=encoded("compact_rev_key")))
    return api


def check_cache(api: ApiServer, day: int) -> None:
    """Adds an object, and waits until the cache has it and those of all earlier days."""
    names = [f"map-{number}" for number in range(day + 1)]
    api.put(MAPS, "POST", {"metadata": {"name": names[-1]}})

    def cached() -> list[str]:
        return sorted(item["metadata"]["name"] for item in (api.get(f"{MAPS}?resourceVersion=0") or {}).get("items", []))

    until("the API server's cache has all objects", lambda: cached() == names)


@pytest.mark.backup
@pytest.mark.seeds(30)
def test_disasters(host, programs, seed):
    """After disasters in a row, the printed steps bring the cluster back, and lose no surviving write without saying so first."""
    site = Site(str(programs.server("ours")), host.directory / "site", seed)
    host.cleanup.callback(site.cluster.close)
    kinds = draw_kinds(site)

    # Frequent comparisons cost CPU, so only the seeds that need them have them.
    may_differ = site.chance(0.35)
    site.set_up(["quorate-hash-check-interval=3s"] if may_differ else [])
    api = start_api_server(site) if site.is_plain else None

    for number, kind in enumerate(kinds, 1):
        site.note(f"######## day {number}, before: {kind}")
        live_until(kind, site, may_differ=may_differ)
        Night(site, is_last=number == len(kinds)).run(kind)
        check_cluster(site)
        if api:
            check_cache(api, number)

    write(site)
    check_cluster(site)
    assert site.serving[0].client.members() == {one.member.peer_url: True for one in site.hosts}
    print(site.met)
