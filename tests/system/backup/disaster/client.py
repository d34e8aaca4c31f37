"""A client of one member's JSON gateway. It costs far less CPU than a start of etcdctl."""

import base64
import http.client
import json
import re
import ssl
from typing import Any

from kit import until
from kit.keys import encoded

from .ledger import PREFIX, Write

PASSWORD = "pw"
CLIENT_PORT = 2379
# Longer than the member's own timeout of 7 s, so that a request is not repeated while it is pending.
REQUEST_SECONDS_MAX = 10

Json = dict[str, Any]


def decode(text: str) -> str:
    return base64.b64decode(text).decode()


class Client:
    def __init__(self, address: str, tls: ssl.SSLContext | None) -> None:
        self.address = address
        self.tls = tls
        self.headers: dict[str, str] = {}

    def fetch(self, path: str, request: Json | None = None) -> str:
        """Returns the response's body, or an empty text if the member does not answer."""
        connection = http.client.HTTPConnection(self.address, CLIENT_PORT, timeout=REQUEST_SECONDS_MAX)
        if self.tls:
            connection = http.client.HTTPSConnection(self.address, CLIENT_PORT, timeout=REQUEST_SECONDS_MAX, context=self.tls)

        try:
            if request is None:
                connection.request("GET", path)
            else:
                connection.request("POST", path, json.dumps(request), self.headers)
            return connection.getresponse().read().decode()
        except (OSError, http.client.HTTPException):
            return ""
        finally:
            connection.close()

    def try_call(self, method: str, **request: object) -> Json:
        """Returns an empty response for a failure. Logs in when the member demands it."""
        body = self.fetch(f"/v3/{method}", request)

        if re.search("user name is empty|invalid auth token|revision of auth store", body):
            self.headers = {}
            login = self.fetch("/v3/auth/authenticate", {"name": "root", "password": PASSWORD})
            if '"token"' in login:
                self.headers = {"Authorization": json.loads(login)["token"]}
                body = self.fetch(f"/v3/{method}", request)

        return dict(json.loads(body)) if '"header"' in body else {}

    def call(self, method: str, **request: object) -> Json:
        return until(f"{self.address} answers {method}", lambda: self.try_call(method, **request))

    def write(self, write: Write) -> int:
        """Returns the write's revision."""
        if write.value is None:
            response = self.call("kv/deleterange", key=encoded(write.key))
        else:
            response = self.call("kv/put", key=encoded(write.key), value=encoded(write.value))
        return int(response["header"]["revision"])

    def keys(self) -> dict[str, str]:
        """The read is linearizable, so the member has all acknowledged writes afterwards."""
        response = self.call("kv/range", key=encoded(PREFIX), range_end=encoded(f"{PREFIX}~"))
        return {decode(pair["key"]): decode(pair["value"]) for pair in response.get("kvs", [])}

    def header(self) -> Json:
        return dict(self.call("kv/range", key=encoded(PREFIX))["header"])

    def members(self) -> dict[str, bool]:
        """Tells for each peer URL whether its member votes."""
        listed = self.call("cluster/member/list")["members"]
        return {url: not member.get("isLearner") for member in listed for url in member["peerURLs"]}

    def metric(self, name: str) -> float:
        found = re.search(rf"^{name} (\S+)", self.fetch("/metrics"), re.MULTILINE)
        return float(found[1]) if found else 0

    def enable_users(self) -> None:
        self.call("auth/user/add", name="root", password=PASSWORD)
        self.call("auth/role/add", name="root")
        self.call("auth/user/grant", user="root", role="root")
        self.call("auth/enable")
