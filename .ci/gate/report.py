"""Writes tests/conformance/results.md from the results of all groups."""

import math
from collections.abc import Iterable, Sequence

from .checkout import ROOT, Refusal, clean_commit, groups, product_of
from .result import Result, passed_result

INTRODUCTION = """\
# Conformance

Every test on this page has passed on the same product code. `.ci/run report` generates the page from the results of
[the gate](../../CONTRIBUTING.md#the-gate); do not edit it. The comparisons with Go etcd permit the
[intended differences](README.md#intended-differences).

The sections list the tests of compatibility with etcd. The files in `.ci/results` list the tests of all groups.
[The tests' own page](README.md) names the releases of Go etcd and its suites, and
[the set-up](../setup.sh) names those of Kubernetes. On an `x86_64` machine, the group `arm64` runs under qemu-user.
The group `robustness`, and other cases that need failpoints, run on the checked build of the same code."""

COMPATIBILITY = ("comparisons", "clients", "e2e", "robustness")

REPEAT_IT = """\
## Repeat it

Run `.ci/run release` as root, on a Debian or Ubuntu with rustup, Go, Python and micromamba. It installs what the tests need.
Delete `.ci/results` first, because it leaves out the groups that have passed."""


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    lines = [head, ["---"] * len(head), *rows]
    return "\n".join("| " + " | ".join(str(cell).replace("|", "\\|") for cell in line) + " |" for line in lines)


def names(cases: Iterable[str]) -> str:
    return ", ".join(sorted({f"`{case.rpartition('::')[2]}`" for case in cases}))


def page(results: list[Result]) -> str:
    subjects = {group.name: group.subject for group in groups()}
    overview = [(result.group, subjects[result.group], sum(test.passed for test in result.tests.values()),
                 math.ceil(result.seconds / 60), result.machine, result.commit[:10]) for result in results]
    parts = [INTRODUCTION, table(["group", "subject", "cases passed", "minutes", "machine", "commit"], overview)]

    for result in results:
        if result.group in COMPATIBILITY or result.remarks:
            parts.append(f"## {result.group}")
        if result.group in COMPATIBILITY:
            rows = [(test.subject or names([name]), test.passed, test.skipped) for name, test in result.tests.items()]
            parts.append(table(["test", "cases passed", "skipped"], rows))
        if result.remarks:
            parts.append(table(["remark", "cases"], [(remark, names(cases)) for remark, cases in result.remarks.items()]))

    return "\n\n".join([*parts, REPEAT_IT]) + "\n"


def write() -> None:
    product = product_of(clean_commit())
    found = [passed_result(group.name, product) for group in groups("release")]
    if reasons := [reason for reason in found if isinstance(reason, str)]:
        raise Refusal("\n  ".join(["there is no report, because", *reasons]))

    (ROOT / "tests/conformance/results.md").write_text(page([result for result in found if isinstance(result, Result)]))
    print(f"gate: all {len(found)} groups have passed; see tests/conformance/results.md")
