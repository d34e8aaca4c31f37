#!/usr/bin/env python3
"""Prints tests for `promtool test rules` that evaluate the queries of docs/monitoring/dashboard.json."""

import json
from pathlib import Path

DASHBOARD = Path(__file__).resolve().parents[3] / "docs/monitoring/dashboard.json"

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
    "Calls": ('{grpc_method="Put"}', 4),
    "Failed calls": ('{grpc_method="Put",grpc_code="NotFound"}', 1),
}


def query(title: str) -> str:
    panel = next(panel for panel in json.loads(DASHBOARD.read_text())["panels"] if panel["title"] == title)
    return panel["targets"][0]["expr"].replace("$job", ".*").replace("$__rate_interval", "4m")


inputs = [{"series": series, "values": f"6000+{rate * 60}x10"} for series, rate in RATES.items()]
checks = [
    {"expr": query(title), "eval_time": "10m", "exp_samples": [{"labels": labels, "value": value}]}
    for title, (labels, value) in EXPECTED.items()
]
print(json.dumps({"tests": [{"interval": "1m", "input_series": inputs, "promql_expr_test": checks}]}))
