"""Fills a member with up to a million keys through its JSON gateway, for measurements."""

import base64
import http.client
import json

from . import Failure

VALUE = base64.b64encode(b"v" * 256).decode()
# Each has a million keys. The first has a tenth of them before the others exist.
SHAPES = {
    "/nested/": lambda n: f"{n // 1000:04}/{n:07}",
    "/flat/": lambda n: f"{n:07}",
    "/wide/": lambda n: f"{n // 10:06}/{n:07}",
}


def encoded(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def post(connection: http.client.HTTPConnection, path: str, request: dict) -> None:
    connection.request("POST", f"/v3/{path}", json.dumps(request))
    response = connection.getresponse()
    body = response.read()
    if response.status != 200:
        raise Failure(body.decode())


def fill(address: str, prefix: str, numbers: range) -> None:
    connection = http.client.HTTPConnection(address)
    for first in range(0, len(numbers), 125):
        keys = (encoded(prefix + SHAPES[prefix](n)) for n in numbers[first : first + 125])
        post(connection, "kv/txn", {"success": [{"request_put": {"key": key, "value": VALUE}} for key in keys]})
