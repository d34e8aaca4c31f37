"""Searches for faults without real members: in the simulations, and with libFuzzer."""

import random

import pytest
from harness import ROOT, TARGET

# Each simulation's flags, and its seeds. Cargo's tests at full size have the seeds before these.
SIMULATIONS = {
    "plain": ([], range(400, 2000)),
    "auto": (["--auto"], range(400, 2000)),
    "lying-3": (["--lying", 3], range(150, 500)),
    "lying-5": (["--lying", 5], range(150, 500)),
    "liveness": (["--liveness"], range(150, 500)),
    "mistakes": (["--mistakes"], range(150, 500)),
    "emptied": (["--emptied"], range(40, 200)),
    "boots": (["--boots"], range(100, 500)),
    "returns": (["--returns"], range(150, 500)),
    "quota": (["--quota"], range(150, 500)),
    "limits": (["--limits"], range(150, 500)),
}
FUZZ_SEEDS = ROOT / "tests/fuzz/seeds"


# The simulation bounds the steps and the CPU time of each seed. A bound on the wall time would only report a busy machine.
@pytest.mark.timeout(0)
@pytest.mark.parametrize("kind", [pytest.param("fixed", marks=pytest.mark.search), pytest.param("new", marks=pytest.mark.fresh)])
@pytest.mark.parametrize("name", SIMULATIONS)
def test_simulation(host, programs, name, kind):
    """Simulated clusters stay linearizable, keep their writes and make progress, under faults and after an operator's mistakes."""
    flags, seeds = SIMULATIONS[name]
    first = seeds.start if kind == "fixed" else random.randrange(1 << 32)
    host.run(programs / "bin/sim", *flags, "--seeds", f"{first}..{first + len(seeds)}", "--jobs", 1)


@pytest.mark.search
@pytest.mark.parametrize("name", sorted(path.name for path in FUZZ_SEEDS.iterdir()))
def test_fuzzer(host, programs, name):
    """In a minute of libFuzzer for each parser, no input makes it panic or hang.

    A failing input stays in the case's directory. After the fix, add it to the seeds under a descriptive name.
    """
    corpus = TARGET / "fuzz/corpus" / name
    corpus.mkdir(parents=True, exist_ok=True)
    host.run(programs / "bin/fuzz", "-max_total_time=60", "-timeout=10", "-rss_limit_mb=4096", "-print_final_stats=1",
             f"-artifact_prefix={host.directory}/", corpus, FUZZ_SEEDS / name, env={"TARGET": name})
