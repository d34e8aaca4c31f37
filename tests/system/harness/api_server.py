"""Runs kube-apiserver, and optionally Kubernetes' controllers. The case's host ends them."""

import json
import ssl
import subprocess
import urllib.error
import urllib.request
from collections.abc import Sequence
from http.client import HTTPResponse
from pathlib import Path
from typing import Any

from kit import PATIENCE, Members, until

from . import tool

# Each case has its own network, so a fixed port is free.
PORT = 31443
URL = f"https://127.0.0.1:{PORT}"
TOKEN = "of-no-importance"
PAGE = 100
REQUEST_SECONDS_MAX = 20
FLAGS = [
    "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", f"--secure-port={PORT}", "--cert-dir=api-server",
    "--service-cluster-ip-range=10.0.0.0/24", "--service-account-issuer=https://books.example",
    "--service-account-signing-key-file=accounts.key", "--service-account-key-file=accounts.key",
    "--token-auth-file=tokens.csv", "--authorization-mode=RBAC",
    "--disable-admission-plugins=ServiceAccount", "--endpoint-reconciler-type=none",
    # Only the test changes the history, unless it overrides this flag.
    "--etcd-compaction-interval=0",
]
KUBECONFIG = {
    "apiVersion": "v1", "kind": "Config", "current-context": "one",
    "clusters": [{"name": "one", "cluster": {"server": URL, "certificate-authority": "api-server/apiserver.crt"}}],
    "users": [{"name": "admin", "user": {"token": TOKEN}}],
    "contexts": [{"name": "one", "context": {"cluster": "one", "user": "admin"}}],
}


class ApiServer:
    def __init__(self, directory: Path, etcd: Members | Sequence[str], *flags: str, folder: str = "api-server") -> None:
        """Starts in `directory`, and waits until it is ready. `etcd` is the result of `host.members`, or a list of client URLs."""
        self.directory = directory
        self.programs = tool(f"{folder}/bin")
        self.processes: list[subprocess.Popen[bytes]] = []
        self.storage = ["--etcd-servers=" + ",".join(etcd.urls if isinstance(etcd, Members) else etcd)]
        if isinstance(etcd, Members) and etcd.ca:
            self.storage += [f"--etcd-cafile={etcd.ca}", f"--etcd-certfile={etcd.certificate}", f"--etcd-keyfile={etcd.key}"]

        # The API server signs its own certificate while it starts.
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname = False
        self.context.verify_mode = ssl.CERT_NONE

        (directory / "tokens.csv").write_text(f"{TOKEN},admin,admin,system:masters\n")
        (directory / "kubeconfig").write_text(json.dumps(KUBECONFIG))
        subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", directory / "accounts.key"], check=True)
        self.restart(*flags)

    def restart(self, *flags: str) -> None:
        """Replaces the flags of the last start. The controllers do not start again."""
        self.end()
        self.spawn("kube-apiserver", *FLAGS, *self.storage, *flags)
        until("the API server is ready", self.is_ready)

    def is_ready(self) -> bool:
        assert self.processes[0].poll() is None, f"the API server has exited; see {self.directory}/kube-apiserver.log"
        return bool(self.get("/readyz", text=True) == "ok")

    def start_controllers(self, *flags: str) -> None:
        self.spawn("kube-controller-manager", "--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false",
                   "--kube-api-qps=500", *flags)

    def spawn(self, name: str, *flags: str) -> None:
        with (self.directory / f"{name}.log").open("ab") as log:
            command = [str(self.programs / name), *flags]
            self.processes.append(subprocess.Popen(command, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def end(self) -> None:
        while self.processes:
            process = self.processes.pop()
            process.kill()
            process.wait()

    def kubectl(self, *words: str, stdin: str = "") -> str:
        """Returns the standard output."""
        options = [f"--kubeconfig={self.directory}/kubeconfig", f"--cache-dir={self.directory}/kubectl"]
        done = subprocess.run([self.programs / "kubectl", *options, *words], input=stdin, capture_output=True, text=True,
                              timeout=PATIENCE, check=False)
        assert done.returncode == 0, f"kubectl {' '.join(words)}: {done.stderr.strip()}"
        return done.stdout

    def open(self, path: str, method: str = "GET", body: object = None, kind: str = "application/json") -> HTTPResponse:
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
        request = urllib.request.Request(URL + path, json.dumps(body).encode() if body else None, headers, method=method)
        return urllib.request.urlopen(request, timeout=REQUEST_SECONDS_MAX, context=self.context)

    def get(self, path: str, text: bool = False) -> Any:
        """Returns `None` if the request fails."""
        try:
            with self.open(path) as answer:
                return answer.read().decode() if text else json.load(answer)
        except OSError:
            return None

    def put(self, path: str, method: str, body: object, kind: str = "application/json") -> None:
        """Repeats a write until the API server has accepted it."""
        def is_accepted() -> bool:
            try:
                self.open(path, method, body, kind).close()
            except urllib.error.HTTPError as error:
                # A conflict means that an earlier attempt succeeded and its response was lost.
                return error.code == 409 and method == "POST"
            except OSError:
                return False
            return True

        until(f"{path} takes {method}", is_accepted)

    def items(self, path: str, token: str = "") -> list[Any]:
        """Lists all objects at one revision, page by page."""
        page = until("a page of a list comes", lambda: self.get(f"{path}?limit={PAGE}&continue={token}"))
        following = page["metadata"].get("continue")
        return page["items"] + (self.items(path, following) if following else [])
