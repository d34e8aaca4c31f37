"""A kube-apiserver that runs throughout the disasters, without controllers."""

import shutil
from pathlib import Path
from types import SimpleNamespace

from kit import until
from kit.cluster import Cluster
from kubernetes import ControlPlane

MAPS = "/api/v1/namespaces/default/configmaps"
PORT = 31443


class ApiServer(ControlPlane):
    def __init__(self, cluster: Cluster) -> None:
        certificate = str(cluster.directory / "api.crt")
        key = str(cluster.directory / "api.key")
        request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext subjectAltName=IP:127.0.0.1"
        cluster.must([*request.split(), "-out", certificate, "-keyout", key])

        urls = [member.url for member in cluster.members.values()]
        members = SimpleNamespace(directory=cluster.directory, urls=urls, ca=certificate, certificate=certificate, key=key)
        super().__init__(Path(shutil.which("kube-apiserver") or "").parent, PORT, members)
        self.start(members)

        self.names: list[str] = []
        self.check()

    def run(self, name: str, flags: list[str]) -> None:
        if name == "kube-apiserver":
            super().run(name, flags)

    def check(self) -> None:
        """Adds an object, and waits until the cache has it and all earlier ones."""
        self.names.append(f"map-{len(self.names)}")
        self.put(MAPS, "POST", {"metadata": {"name": self.names[-1]}})

        def cached() -> list[str]:
            return sorted(item["metadata"]["name"] for item in (self.get(f"{MAPS}?resourceVersion=0") or {}).get("items", []))

        until("the API server's cache has all objects", lambda: cached() == self.names)
