"""Evaluates the alerting rules and the dashboard's queries with Prometheus' promtool."""

import json
from pathlib import Path

import pytest
import yaml
from harness import ROOT, tool

from . import manual

pytestmark = pytest.mark.tools

RULES = sorted(ROOT.glob("packaging/helm/alerts/*.yaml"))
RULE_TESTS = Path(__file__).with_name("alerts.yaml")
DASHBOARD = ROOT / "docs/monitoring/dashboard.json"
# The metric, the job and the value of each series of a healthy member.
HEALTHY = [
    ("up", "etcd", 1),
    ("etcd_server_has_leader", "etcd", 1),
    ("etcd_server_is_learner", "etcd", 0),
    ("quorate_hash_undecided", "etcd", 0),
    ("quorate_backup_writing", "etcd-backup", 1),
    ("quorate_backup_last_shipped_age_seconds", "etcd-backup", 1),
    ("quorate_backup_last_verified_age_seconds", "etcd-backup", 1),
]

# Each series grows by this much in a second. The cluster `a` has three members, and `b` has one.
RATES = {
    **{f'etcd_server_proposals_committed_total{{job="a",instance="{n}"}}': 5 for n in range(3)},
    'etcd_server_proposals_committed_total{job="b",instance="3"}': 2,
    'grpc_server_started_total{job="a",grpc_method="Put"}': 4,
    'grpc_server_started_total{job="a",grpc_method="Txn"}': 0,
    'grpc_server_handled_total{job="a",grpc_method="Put",grpc_code="NotFound"}': 1,
    'grpc_server_handled_total{job="a",grpc_method="Put",grpc_code="Aborted"}': 0,
}
# The only series that the first query of each panel returns.
EXPECTED = {
    "Proposals": ("{}", 7),
    "Requests": ('{grpc_method="Put"}', 4),
    "Failed requests": ('{grpc_method="Put",grpc_code="NotFound"}', 1),
}


def query(title: str) -> str:
    panel = next(panel for panel in json.loads(DASHBOARD.read_text())["panels"] if panel["title"] == title)
    return panel["targets"][0]["expr"].replace("$job", ".*").replace("$__rate_interval", "4m")


def test_dashboard(host):
    """The dashboard counts each cluster's proposals once, and hides idle methods."""
    inputs = [{"series": series, "values": f"6000+{rate * 60}x10"} for series, rate in RATES.items()]
    checks = [
        {"expr": query(title), "eval_time": "10m", "exp_samples": [{"labels": labels, "value": value}]}
        for title, (labels, value) in EXPECTED.items()
    ]
    path = host.directory / "dashboard.yaml"
    path.write_text(json.dumps({"tests": [{"interval": "1m", "input_series": inputs, "promql_expr_test": checks}]}))
    host.run(tool("promtool/bin/promtool"), "test", "rules", path)


def links():
    """Returns the `runbook_url` of each alert."""
    rules = [rule for path in RULES for group in yaml.safe_load(path.read_text())["groups"] for rule in group["rules"]]
    return {rule["alert"]: rule["annotations"]["runbook_url"] for rule in rules if "alert" in rule}


def beside_a_healthy_cluster(test, label):
    """Moves a test's series into the cluster `sick`, and adds a healthy cluster whose members have the same names."""
    for row in test["input_series"]:
        row["series"] = row["series"].replace("{", f'{{{label}="sick", ', 1)
    for check in test["alert_rule_test"]:
        for alert in check["exp_alerts"]:
            alert["exp_labels"][label] = "sick"
    test["input_series"] += [
        {"series": f'{metric}{{job="{job}", {label}="healthy", instance="{instance}"}}', "values": f"{value}x200"}
        for metric, job, value in HEALTHY
        for instance in "abcde"
    ]


@pytest.mark.parametrize("label", [None, "cluster", "namespace"])
def test_rules(host, label):
    """Each alerting rule fires in one test, and stays silent in another. A healthy cluster in the same Prometheus changes nothing."""
    urls = links()
    # Any other loader takes the samples `0x20` for a hexadecimal number.
    tests = yaml.load(RULE_TESTS.read_text(), yaml.BaseLoader) | {"rule_files": list(map(str, RULES))}
    checks = [check for test in tests["tests"] for check in test["alert_rule_test"]]
    assert {check["alertname"] for check in checks if check["exp_alerts"]} == set(urls)
    assert {check["alertname"] for check in checks if not check["exp_alerts"]} == set(urls)

    for check in checks:
        for alert in check["exp_alerts"]:
            alert["exp_annotations"]["runbook_url"] = urls[check["alertname"]]
    for test in tests["tests"] if label else []:
        beside_a_healthy_cluster(test, label)
    path = host.directory / "alerts.yaml"
    path.write_text(yaml.safe_dump(tests))

    host.run(tool("promtool/bin/promtool"), "check", "rules", *RULES)
    host.run(tool("promtool/bin/promtool"), "test", "rules", path)


def test_links():
    """Each alert links to a heading of the manual."""
    page = ROOT / "alerts"
    assert not [failure for url in links().values() for failure in manual.check_link(page, url)]
