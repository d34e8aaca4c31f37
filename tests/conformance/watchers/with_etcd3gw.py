"""Prints the events that OpenStack's etcd3gw gets. tests/system/compatibility/test_watchers.py has the arguments and the format."""

import base64
import sys

import etcd3gw

host, port, prefix, revision = sys.argv[1:]
events, _ = etcd3gw.client(host, int(port), api_path="/v3/").watch_prefix(prefix, start_revision=int(revision), prev_kv=True)
for event in events:
    pair = event["kv"]
    # The library leaves the previous value encoded.
    previous = base64.b64decode(event.get("prev_kv", {}).get("value", ""))
    print(pair["mod_revision"], pair["key"].decode(), len(pair.get("value", b"")), len(previous), flush=True)
