"""Three members with mutual TLS and users. The tests write and check keys through the members' JSON gateway."""

import base64
import contextlib
import http.client
import json
import os
import re
import signal
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from kit import PATIENCE, Failure, until
from kit.cluster import Cluster, Member
from kit.keys import encoded

# A page must show this as text.
TAGS = "<marquee><script>alert(1)"
# A page must show these as escapes: a terminal's colour, a bell, and a switch of the writing direction.
CONTROLS = "\x1b\x07\u202e"
# It has no character that separates the parts of a key, of --user or of --initial-cluster.
HOSTILE = f"\"'>{TAGS}{CONTROLS}"

ROOT, READER = "root", f"reader{HOSTILE}"
PASSWORDS = {ROOT: "password-of-root", READER: "password-of-the-reader"}
# The reader may read only this.
READABLE = "/public/"
# A busy machine must not cause an election, and has no time for costly password hashes.
PATIENT_FLAGS = ("heartbeat-interval=200", "election-timeout=3000", "bcrypt-cost=4")


def kubernetes_object(kind: str, name: str, data: dict[str, str]) -> str:
    metadata = {"name": name, "namespace": "shop", "labels": {"tier": "front"}}
    return json.dumps({"apiVersion": "v1", "kind": kind, "metadata": metadata, "data": data})


def prefix_range(prefix: str) -> dict[str, str]:
    return {"key": encoded(prefix), "range_end": encoded(prefix[:-1] + chr(ord(prefix[-1]) + 1))}


class Members(Cluster):
    """The members are known as m1 to m3 here. Their real names go on with hostile text."""

    # The gateway refuses a certificate with a common name.
    common_name = None

    def __init__(self, program: Path, directory: Path, *flags: str) -> None:
        super().__init__(program, directory, 0)
        self.tokens = {}
        for member in self.plan_tls(3, "client-cert-auth=true", "peer-client-cert-auth=true", *flags):
            member.set(f"name={member.name}{HOSTILE}")
        self.tls = ssl.create_default_context(cafile=directory / "ca.crt")
        self.tls.load_cert_chain(self.certificate, self.certificate.with_suffix(".key"))
        self.launch()
        self.add_users()

    def initial(self) -> str:
        return ",".join(f"{name}{HOSTILE}={member.peer_url}" for name, member in self.members.items())

    def add_users(self) -> None:
        for user, role in ((ROOT, "root"), (READER, "reader")):
            self.call("auth/role/add", {"name": role}, None)
            self.call("auth/user/add", {"name": user, "password": PASSWORDS[user]}, None)
            self.call("auth/user/grant", {"user": user, "role": role}, None)
        self.call("auth/role/grant", {"name": "reader", "perm": {"permType": "READ", **prefix_range(READABLE)}}, None)
        self.call("auth/enable", {}, None)

    def running(self) -> list[Member]:
        return [member for member in self.members.values() if member.running]

    def login(self, user: str = ROOT, password: str | None = None, at: str | None = None) -> list[str]:
        """Returns the connection flags of a command, with all endpoints or with that of the member `at`."""
        urls = [member.url for name, member in self.members.items() if at in (None, name)]
        return [f"--endpoints={','.join(urls)}", *self.connection, f"--user={user}:{password or PASSWORDS[user]}"]

    def post(self, path: str, request: dict, token: str | None) -> tuple[int, dict]:
        connection = http.client.HTTPSConnection(self.running()[0].host, 2379, context=self.tls, timeout=PATIENCE)
        with contextlib.closing(connection):
            connection.request("POST", f"/v3/{path}", json.dumps(request), {"Authorization": token} if token else {})
            response = connection.getresponse()
            return response.status, json.load(response)

    def call(self, path: str, request: dict, user: str | None = ROOT) -> dict:
        if user and user not in self.tokens:
            self.tokens[user] = self.call("auth/authenticate", {"name": user, "password": PASSWORDS[user]}, None)["token"]
        status, response = self.post(path, request, self.tokens.get(user))
        # A change of the users or roles outdates a JWT.
        if user and re.search("invalid auth token|revision of auth store is old", response.get("message", "")):
            del self.tokens[user]
            return self.call(path, request, user)
        if status != 200:
            raise Failure(f"{path}: {response}")
        return response

    def put(self, key: str | bytes, value: str | bytes, lease: int = 0) -> int:
        """Returns the revision."""
        return int(self.call("kv/put", {"key": encoded(key), "value": encoded(value), "lease": lease})["header"]["revision"])

    def put_all(self, values: Mapping[str | bytes, str | bytes]) -> int:
        """Returns the last revision."""
        puts = [{"request_put": {"key": encoded(key), "value": encoded(value)}} for key, value in values.items()]
        responses = [self.call("kv/txn", {"success": puts[first : first + 100]}) for first in range(0, len(puts), 100)]
        return int(responses[-1]["header"]["revision"])

    def delete(self, key: str | bytes) -> None:
        self.call("kv/deleterange", {"key": encoded(key)})

    def get(self, key: str | bytes) -> bytes | None:
        rows = self.call("kv/range", {"key": encoded(key)}).get("kvs")
        return base64.b64decode(rows[0].get("value", "")) if rows else None

    def revision(self) -> int:
        return int(self.call("kv/range", {"key": encoded("/")})["header"]["revision"])

    def leader(self) -> Member:
        def attempt() -> Member | None:
            leader = self.call("maintenance/status", {}).get("leader")
            names = [row["name"] for row in self.call("cluster/member/list", {})["members"] if row["ID"] == leader]
            return next((member for member in self.running() if [member.flags["name"]] == names), None)
        return until("a running member leads", lambda: attempt_or_none(attempt))

    def revive(self) -> None:
        """Starts the members that are down, and waits for a leader."""
        if down := [name for name, member in self.members.items() if not member.running]:
            self.launch(*down)
            self.leader()

    @contextlib.contextmanager
    def paused(self, *names: str) -> Iterator[None]:
        with contextlib.ExitStack() as resume:
            for pid in [self[name].pid() for name in names]:
                os.kill(pid, signal.SIGSTOP)
                resume.callback(os.kill, pid, signal.SIGCONT)
            yield

    def add_tenant(self, name: str) -> None:
        """Adds a user who may read and write only /tenants/NAME/."""
        self.call("auth/role/add", {"name": name})
        self.call("auth/role/grant", {"name": name, "perm": {"permType": "READWRITE", **prefix_range(f"/tenants/{name}/")}})
        self.call("auth/user/add", {"name": name, "password": f"password-of-{name}"})
        self.call("auth/user/grant", {"user": name, "role": name})

    @contextlib.contextmanager
    def under_load(self) -> Iterator[None]:
        """Root writes and the reader reads, each about ten times a second."""
        ends = threading.Event()

        def work() -> None:
            while not ends.wait(0.1):
                attempt_or_none(lambda: self.put("/load/counter", "1"))
                attempt_or_none(lambda: self.call("kv/range", {"key": encoded(f"{READABLE}{HOSTILE}/key")}, READER))
        worker = threading.Thread(target=work)
        worker.start()
        try:
            yield
        finally:
            ends.set()
            worker.join()


def attempt_or_none(attempt: Callable[[], object]) -> object:
    """A call fails during an election."""
    with contextlib.suppress(Failure, OSError):
        return attempt()
    return None
