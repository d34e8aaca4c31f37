"""disasters.py SERVER GO_ETCDUTL DIRECTORY [SEEDS]: draws two or three disasters in a row, with writes between them.

The operator types only the first command, and then follows what the commands print. Each acknowledged write that a source or a
joining host holds must be in the result, or its loss must have been printed before the question. Seed 0 has a kube-apiserver.

SEEDS is a count, such as 100, or ranges without their ends, such as 7..8,20..30. DIRECTORY/SEED/log tells a seed's story.
"""

import os
import sys
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from disaster.api_server import ApiServer
from disaster.day import Day, write
from disaster.ledger import require
from disaster.night import GUIDED, UNGUIDED, Night
from disaster.site import Site

DEFAULT_SEEDS = "30"
# A seed mostly waits for elections and promotions.
AT_ONCE = int(os.environ.get("QUORATE_AT_ONCE", "10"))


def parse_seeds(text: str) -> list[int]:
    seeds: list[int] = []
    for part in text.split(","):
        first, _, end = part.rpartition("..")
        seeds += range(int(first or 0), int(end))
    return seeds


def draw_kinds(site: Site) -> list[str]:
    if site.is_plain:
        return ["restore", "restore"]
    earlier = site.draw.choices(GUIDED + UNGUIDED, k=site.draw.randint(1, 2))
    return [*earlier, site.draw.choice(GUIDED)]


def live_until(kind: str, site: Site, *, may_differ: bool) -> None:
    day = Day(site)
    if kind in GUIDED:
        day.draw_fates(needs_survivor=kind == "cluster recover")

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
    require(len(cluster_ids) == 1, "the hosts serve different clusters")

    has_users = site.serving[0].client.call("auth/status").get("enabled", False)
    require(has_users == site.has_users, "authentication has changed")


def play(site: Site, kinds: list[str]) -> None:
    with ExitStack() as cleanup:
        # Frequent comparisons cost CPU, so only the seeds that need them have them.
        may_differ = site.chance(0.35)
        site.set_up(["quorate-hash-check-interval=3s"] if may_differ else [])

        api = ApiServer(site.cluster) if site.is_plain else None
        if api:
            cleanup.callback(api.end)

        for number, kind in enumerate(kinds, 1):
            site.note(f"######## day {number}, before: {kind}")
            live_until(kind, site, may_differ=may_differ)
            Night(site, is_last=number == len(kinds)).run(kind)
            check_cluster(site)
            if api:
                api.check()

        write(site)
        check_cluster(site)
        members = site.serving[0].client.members()
        require(members == {host.member.peer_url: True for host in site.hosts}, f"not three voters: {members}")


def run_seed(server: str, go_etcdutl: str, directory: Path, seed: int) -> Site:
    begun = time.monotonic()
    site = Site(server, go_etcdutl, directory, seed)
    kinds = draw_kinds(site)
    story = ", ".join([*site.met, " > ".join(kinds)])

    try:
        play(site, kinds)
    except Exception as error:  # noqa: BLE001 - One seed's failure must not hide the results of the others.
        site.note(traceback.format_exc())
        site.faults.append(f"{type(error).__name__}: {error}")
    finally:
        site.cluster.close()

    outcome = "\n    ".join([f"FAILED, see {site.directory}/log", *site.faults]) if site.faults else "ok"
    print(f"{seed}: {story}: {time.monotonic() - begun:.0f} s: {outcome}", flush=True)
    return site


def main() -> None:
    server, go_etcdutl, directory, *rest = sys.argv[1:]
    seeds = parse_seeds(",".join(rest) or DEFAULT_SEEDS)
    require(seeds, "the range has no seed")
    with ThreadPoolExecutor(AT_ONCE) as pool:
        sites = list(pool.map(lambda seed: run_seed(server, go_etcdutl, Path(directory), seed), seeds))

    met: Counter[str] = sum((site.met for site in sites), Counter())
    failed = [seed for seed, site in zip(seeds, sites, strict=True) if site.faults]
    counts = ", ".join(f"{situation}: {count}" for situation, count in sorted(met.items()))
    print(f"{len(seeds)} seeds, failed: {failed or 'none'}; {counts}")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
