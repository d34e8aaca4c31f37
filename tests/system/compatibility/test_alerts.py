"""Evaluates the alerting rules and the dashboard's queries with Prometheus' promtool."""

import json
import re
from pathlib import Path

import pytest
import yaml
from harness import ROOT, tool

pytestmark = pytest.mark.tools

RULES = sorted(ROOT.glob("packaging/helm/alerts/*.yaml"))
RULE_TESTS = Path(__file__).with_name("alerts.yaml")
DASHBOARD = ROOT / "docs/monitoring/dashboard.json"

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


def test_rules(host):
    """Each alerting rule fires in one test, and stays silent in another."""
    alerts = {name for path in RULES for name in re.findall(r"- alert: (\w+)", path.read_text())}
    checks = [check for test in yaml.safe_load(RULE_TESTS.read_text())["tests"] for check in test.get("alert_rule_test", [])]
    assert {check["alertname"] for check in checks if check["exp_alerts"]} == alerts
    assert {check["alertname"] for check in checks if not check["exp_alerts"]} == alerts

    host.run(tool("promtool/bin/promtool"), "check", "rules", *RULES)
    host.run(tool("promtool/bin/promtool"), "test", "rules", RULE_TESTS)
