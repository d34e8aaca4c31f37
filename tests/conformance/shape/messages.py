"""The calls and fields that the scenarios use. A message is the same dictionary in protobuf and in JSON.

A schema gives each field's number and type. A type is `int`, `bytes`, a schema, or a list with the schema of a repeated field.
"""

import base64
import json
from typing import NamedTuple


class Method(NamedTuple):
    grpc_path: str
    json_path: str | None
    request: dict
    response: dict


HEADER = {"header": (1, {"revision": (3, int)})}
KEY_VALUE = {"key": (1, bytes), "mod_revision": (3, int), "value": (5, bytes)}
KEY_RANGE = {"key": (1, bytes), "range_end": (2, bytes)}
LIST = {"kvs": (2, [KEY_VALUE])}
NEW_WATCHER = KEY_RANGE | {"start_revision": (3, int), "prev_kv": (6, int), "fragment": (8, int)}
EVENT = {"kv": (2, KEY_VALUE), "prev_kv": (3, KEY_VALUE)}

PUT = Method("/etcdserverpb.KV/Put", "/v3/kv/put", {"key": (1, bytes), "value": (2, bytes)}, HEADER)
TXN = Method("/etcdserverpb.KV/Txn", "/v3/kv/txn", {"success": (2, [{"request_put": (2, PUT.request)}])}, HEADER)
DELETE = Method("/etcdserverpb.KV/DeleteRange", "/v3/kv/deleterange", KEY_RANGE, HEADER)
RANGE = Method("/etcdserverpb.KV/Range", "/v3/kv/range", KEY_RANGE, LIST)
RANGE_STREAM = Method("/etcdserverpb.KV/RangeStream", None, KEY_RANGE, {"range_response": (1, LIST)})
WATCH = Method("/etcdserverpb.Watch/Watch", "/v3/watch", {"create_request": (1, NEW_WATCHER)},
               HEADER | {"created": (3, int), "fragment": (7, int), "events": (11, [EVENT])})
GRANT = Method("/etcdserverpb.Lease/LeaseGrant", "/v3/lease/grant", {"TTL": (1, int)}, {"ID": (2, int)})
RENEW = Method("/etcdserverpb.Lease/LeaseKeepAlive", "/v3/lease/keepalive", {"ID": (1, int)}, {"TTL": (3, int)})
SNAPSHOT = Method("/etcdserverpb.Maintenance/Snapshot", "/v3/maintenance/snapshot", {}, {"blob": (3, bytes)})
CAMPAIGN = Method("/v3electionpb.Election/Campaign", "/v3/election/campaign", {"name": (1, bytes), "lease": (2, int)},
                  {"leader": (2, {"key": (2, bytes)})})
OBSERVE = Method("/v3electionpb.Election/Observe", "/v3/election/observe", {"name": (1, bytes)}, {"kv": (2, KEY_VALUE)})
HEALTH = Method("/grpc.health.v1.Health/Watch", None, {}, {"status": (1, int)})


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(data, at):
    """Returns the number and the position after it."""
    if data[at] < 128:
        return data[at], at + 1
    rest, end = read_varint(data, at + 1)
    return data[at] & 127 | rest << 7, end


def to_protobuf(message, schema):
    parts = []
    for name, value in message.items():
        number, kind = schema[name]
        if kind is int:
            parts += [varint(number << 3), varint(value)]
        elif isinstance(kind, list):
            parts += [to_protobuf({name: item}, {name: (number, kind[0])}) for item in value]
        else:
            body = value if kind is bytes else to_protobuf(value, kind)
            parts += [varint(number << 3 | 2), varint(len(body)), body]
    return b"".join(parts)


def from_protobuf(data, schema):
    fields = {}
    at = 0
    while at < len(data):
        tag, at = read_varint(data, at)
        value, at = read_varint(data, at)
        if tag & 7 == 2:
            at += value
            value = data[at - value:at]
        fields.setdefault(tag >> 3, []).append(value)

    message = {}
    for name, (number, kind) in schema.items():
        for value in fields.get(number, []):
            if isinstance(kind, list):
                message.setdefault(name, []).append(from_protobuf(value, kind[0]))
            else:
                message[name] = from_protobuf(value, kind) if isinstance(kind, dict) else value
    return message


def to_json(message):
    return json.dumps(message, default=lambda data: base64.b64encode(data).decode()).encode()


def from_json(value, kind):
    """Converts a value that `json.loads` has returned."""
    if isinstance(kind, dict):
        return {name: from_json(value[name], inner) for name, (_, inner) in kind.items() if name in value}
    if isinstance(kind, list):
        return [from_json(item, kind[0]) for item in value]
    return int(value) if kind is int else base64.b64decode(value)
