"""Makes a failure of each skip that skips.txt does not explain."""

import re

import pytest

from . import ROOT

LINES = (ROOT / "tests/system/skips.txt").read_text().splitlines()
RULES = [line.split(maxsplit=2) for line in LINES if line and not line.startswith("#")]


def reason(name, verb="skip"):
    """Returns the listed reason for a case, such as `test_e2e[TestX]`, or for a subtest, such as `test_e2e[TestX]/one`."""
    return next((text for listed, pattern, text in RULES if listed == verb and re.fullmatch(pattern, name)), None)


def subtest_skipped(item, subtest):
    """Records that the program behind a case has skipped a part of it."""
    text = reason(f"{item.name}/{subtest}")
    assert text, f"{item.name}/{subtest} was skipped, and skips.txt gives no reason"
    item.user_properties.append(("skipped subtest", text))


def pytest_itemcollected(item):
    if text := reason(item.name, "omit"):
        item.add_marker(pytest.mark.skip(reason=text))


def refuse(report):
    report.outcome = "failed"
    report.longrepr = f"skipped, and skips.txt gives no reason: {report.longrepr}"
    # With this attribute, pytest would not count the failure.
    vars(report).pop("wasxfail", None)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.skipped:
        if text := reason(item.name) or reason(item.name, "omit"):
            report.user_properties.append(("skipped", text))
        else:
            refuse(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    report = yield
    if report.skipped:
        refuse(report)
    return report
