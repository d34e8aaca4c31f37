"""A client of the JSON gateway that repeats a call until a member answers it."""

import http.client
import itertools
import json
import time

from kit import PATIENCE, Failure
from kit.keys import encoded


class Refused(Exception):
    """The cluster has answered with an error that a repetition would not change."""


class Gateway:
    def __init__(self, addresses, password=None, user="root"):
        self.addresses, self.password, self.user = itertools.cycle(addresses), password, user
        self.connection, self.token = None, None

    def call(self, path, seconds=PATIENCE, **request):
        deadline = time.monotonic() + seconds
        while True:
            try:
                if self.connection is None:
                    self.connection, self.token = http.client.HTTPConnection(next(self.addresses), timeout=10), None
                    if self.password:
                        self.token = self.post("auth/authenticate", {"name": self.user, "password": self.password})["token"]
                return self.post(path, request)
            except (OSError, http.client.HTTPException) as error:
                self.connection = None
                if time.monotonic() > deadline:
                    raise Failure(f"{path}: {error}") from error
                time.sleep(0.1)

    def post(self, path, request):
        self.connection.request("POST", f"/v3/{path}", json.dumps(request), {"Authorization": self.token} if self.token else {})
        response = self.connection.getresponse()
        body = response.read()
        if response.status == 200:
            return json.loads(body)
        if response.status in (400, 403, 404, 409, 412) and b"auth" not in body:
            raise Refused(body.decode())
        raise ConnectionError(body.decode())

    def put(self, key, value, **request):
        """Returns the revision."""
        return int(self.call("kv/put", key=encoded(key), value=encoded(value), **request)["header"]["revision"])

    def attempt(self, path, **request):
        """Makes a call whose refusal means that an earlier attempt has succeeded."""
        try:
            return self.call(path, **request)
        except Refused:
            return None
