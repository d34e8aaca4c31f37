#!/usr/bin/env python3
"""Writes docs/conformance.md and remarks.md from the results that run.sh and suites/run.sh have left in target/conformance.

    report.py [PAGE REMARKS]

It runs no test, and exits with 0 whatever the results are. It reads these tab-separated files:

    STEP/outcome        commit, release, result, detail; replaced by each run of the step
    suites/SUITE.tests  the names of all tests of the suite
    suites/SUITE.tsv    commit, release, test, result, skipped subtests, reason; one line is appended per attempt

A test counts with its attempts at the commit on which it ran last. So shards may run separately or concurrently, and
repeating a test does not hide its failure. A suite or step without any result here keeps its rows, which name their commit.
"""

import collections
import os
import pathlib
import re
import sys

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
RESULTS = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "conformance"
PAGE_FILE = ROOT / "docs/conformance.md"
REMARKS_FILE = HERE / "remarks.md"
SUITES = ("common", "e2e", "common-proxy", "e2e-proxy", "robustness")
VERDICTS = ("passed", "passed on retry", "failed", "skipped", "left out", "not run")
# The most characters of a program's output in one cell.
CELL_MAX = 200

Attempt = collections.namedtuple("Attempt", "commit release test result skipped_subtests reason")
Outcome = collections.namedtuple("Outcome", "commit release result detail")

PAGE = """# Conformance

`tests/conformance/report.py` generates this page from test results; do not edit it. The column "commit" names the
checkout of Quorate that was tested, with `-dirty` if it had uncommitted changes.

## etcd's own test suites

These are etcd's Go tests, run unchanged against Quorate's programs. They come from the newest release of etcd's `tests`
module, which can lag behind the server's. The numbers count top-level tests; a test passes if none of its subtests
fails. The `-proxy` suites go through `etcd grpc-proxy`. A failed test is retried once, except in `robustness`, where
every round counts. "Skipped" is the suite's own decision, and "left out" is ours.

{suites}

[A separate list](../tests/conformance/remarks.md) names each test that failed, was retried, skipped or left out, with the reason.

## Comparisons and clients

Steps: {totals}. A step passes if all its checks pass.
The comparisons permit the [intended differences](../tests/conformance/README.md#intended-differences).

{steps}

## Repeat it

You need Debian, root, Go and Python, and micromamba for Kubernetes. The scripts install further packages, and the whole
run takes hours.

```console
rm -rf target/conformance
tests/conformance/run.sh files requests tools clients pages once
tests/conformance/run.sh common e2e:0/1 common-proxy e2e-proxy robustness
tests/conformance/report.py
```
"""

REMARKS = """# Tests of etcd that failed, were retried, skipped or left out

`report.py` generates this list together with [Conformance](../../docs/conformance.md); do not edit it.

{tests}
"""


def lines(path):
    text = path.read_text(errors="replace") if path.exists() else ""
    return [line for line in text.split("\n") if line and not line.startswith("#")]


def plain(output):
    """Makes a program's output fit a table cell, without this machine's directories."""
    output = re.sub(r"(?<![\w/.:])/(?:[^\s/]+/)+", "…/", " ".join(output.split()))
    if len(output) > CELL_MAX:
        output = output[:CELL_MAX].rsplit(" ", 1)[0] + " …"
    return re.sub(r"([|<*`\[\]])", r"\\\1", output)


def step_summary(name, last_line):
    """Returns a step's last line without the name or the path with which it begins."""
    return plain(re.sub(rf"^({re.escape(name)}|/\S+): ", "", last_line))


def table(header, rows):
    if not rows:
        return "None."
    return "\n".join("| " + " | ".join(map(str, row)) + " |" for row in [header, ["---"] * len(header), *rows])


def published(page: pathlib.Path, name: str) -> list[list[str]]:
    """Returns the rows that a page already has for a suite or a step."""
    return [line[2:-2].split(" | ") for line in lines(page) if line.startswith(f"| {name} | ")]


def highlight(result):
    return f"**{result}**" if result in ("failed", "not finished", "not run") else result


def latest_attempts(suite):
    """Returns each test's attempts at the commit and release with which it ran last."""
    tests = {}
    for line in lines(RESULTS / "suites" / f"{suite}.tsv"):
        attempt = Attempt(*line.split("\t", 5))
        earlier = tests.get(attempt.test, [])
        tests[attempt.test] = [a for a in earlier if (a.commit, a.release) == (attempt.commit, attempt.release)]
        tests[attempt.test].append(attempt)
    return tests


def verdict(attempts):
    results = [attempt.result for attempt in attempts]
    if "failed" in results:
        return "passed on retry" if results[-1] == "ok" else "failed"
    return "passed" if results[-1] == "ok" else "skipped"


def listed(suite, file):
    """Returns the suite's tests and reasons in exceptions.txt or skips.txt."""
    rows = (line.split(" ", 2) for line in lines(HERE / "suites" / file))
    return {test: reason for name, test, reason in rows if name in (suite, suite.removesuffix("-proxy"))}


def remark(suite, attempts):
    """Says why a test or its subtests failed or were skipped; empty if all of it passed."""
    failures = [attempt for attempt in attempts if attempt.result == "failed"]
    last = attempts[-1]
    if failures:
        reason = plain(failures[-1].reason) or "see the test's log"
        return reason if last.result == "failed" else f"first attempt: {reason}"
    stated = (reason for pattern, reason in listed(suite, "skips.txt").items() if re.fullmatch(pattern, last.test))
    reason = plain(last.reason) or next(stated, "**no reason: add one to suites/skips.txt**")
    if last.result == "skipped":
        return reason
    return f"skips {last.skipped_subtests} of its subtests: {reason}" if int(last.skipped_subtests) else ""


def suite_rows(suite):
    """Returns the suite's summary row, and a row for each test that needs a remark."""
    tests = latest_attempts(suite)
    if not tests and (earlier := published(PAGE_FILE, suite)):
        return earlier[0], published(REMARKS_FILE, suite)
    if not tests:
        return [suite, "", *[""] * (len(VERDICTS) - 1), "**all**", "", ""], []
    left_out = listed(suite, "exceptions.txt")
    results, last_attempts = [], []
    for test in sorted({*lines(RESULTS / "suites" / f"{suite}.tests"), *tests}):
        if test in left_out:
            results.append((test, "left out", left_out[test]))
        elif test not in tests:
            results.append((test, "not run", ""))
        else:
            # Robustness rounds are random, so a later round is not a retry of an earlier one.
            for attempts in [[attempt] for attempt in tests[test]] if suite == "robustness" else [tests[test]]:
                results.append((test, verdict(attempts), remark(suite, attempts)))
                last_attempts.append(attempts[-1])
    counts = collections.Counter(result for _, result, _ in results)
    summary = [
        suite,
        ", ".join(sorted({attempt.release for attempt in last_attempts})),
        *(f"**{counts[name]}**" if counts[name] and highlight(name) != name else counts[name] for name in VERDICTS),
        sum(int(attempt.skipped_subtests) for attempt in last_attempts),
        ", ".join(sorted({attempt.commit for attempt in last_attempts})),
    ]
    return summary, [[suite, test, highlight(result), reason] for test, result, reason in results if reason]


def step_rows():
    outcomes = {path.parent.name: Outcome(*lines(path)[0].split("\t", 3)) for path in RESULTS.glob("*/outcome")}
    steps = [line.split("\t") for line in lines(HERE / "steps.tsv")]
    for name in sorted(outcomes.keys() - {step[0] for step in steps}):
        # A suite that has run to its end is reported above, test by test.
        if name.startswith("suite-") and " left out, " in outcomes[name].detail:
            continue
        # Preparations and control runs against Go etcd matter here only if they go wrong.
        auxiliary = name.endswith(("-build", "-install", "-go"))
        if not auxiliary or outcomes[name].result != "passed":
            steps.append([name, "", "", "a control run against Go etcd" if name.endswith("-go") else ""])
    for name, _, counterpart, description in steps:
        if name not in outcomes and (earlier := published(PAGE_FILE, name)):
            yield earlier[0]
            continue
        outcome = outcomes.get(name, Outcome("", "", "not run", ""))
        counterpart = counterpart.format(etcd=f"etcd {outcome.release}".strip())
        yield [name, description, counterpart, highlight(outcome.result), step_summary(name, outcome.detail), outcome.commit]


def main(output=PAGE_FILE, remarks=REMARKS_FILE):
    suites = [suite_rows(suite) for suite in SUITES]
    steps = list(step_rows())
    totals = collections.Counter(row[3] for row in steps)
    page = PAGE.format(
        suites=table(["suite", "tests of etcd", *VERDICTS, "skipped subtests", "commit"], [summary for summary, _ in suites]),
        totals=", ".join(f"{count} {result}" for result, count in totals.most_common()),
        steps=table(["step", "subject", "counterpart", "result", "summary", "commit"], steps),
    )
    pathlib.Path(output).write_text(page)
    tests = table(["suite", "test", "result", "reason"], [row for _, rows in suites for row in rows])
    pathlib.Path(remarks).write_text(REMARKS.format(tests=tests))
    print(f"wrote {output} and {remarks}")


if __name__ == "__main__":
    if len(sys.argv) not in (1, 3) or sys.argv[-1].startswith("-"):
        sys.exit(__doc__)
    main(*sys.argv[1:])
