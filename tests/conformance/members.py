"""A local cluster of three members with client certificates, for the tests of third-party programs."""

import json
import os
import subprocess
import time

# The longest wait for any condition, in seconds.
PATIENCE = 90


class Failure(Exception):
    pass


def until(what, holds, seconds=PATIENCE):
    """Waits until `holds` returns a true value, and returns that value."""
    begun = time.monotonic()
    while True:
        held = holds()
        if held:
            return held
        if time.monotonic() - begun > seconds:
            raise Failure(f"not after {seconds} s: {what}")
        time.sleep(0.2)


class Certificates:
    """A CA and its certificates. They have no common name, because the gateway would then refuse passwords."""

    def __init__(self, directory):
        self.directory = directory
        self.make("ca", ["-addext", "basicConstraints=critical,CA:TRUE"])
        signed = ["-CA", self.path("ca.crt"), "-CAkey", self.path("ca.key"), "-addext", "basicConstraints=CA:FALSE"]
        for name in ["server", "client"]:
            self.make(name, [*signed, "-addext", "subjectAltName=IP:127.0.0.1"])

    def path(self, name):
        return os.path.join(self.directory, name)

    def make(self, name, options):
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2",
             "-subj", f"/O={name}", "-keyout", self.path(f"{name}.key"), "-out", self.path(f"{name}.crt"), *options],
            check=True, capture_output=True)


class Members:
    """`programs` is a directory with `etcd` and `etcdctl`; six ports are used from `port` on."""

    def __init__(self, programs, port, directory, flags=()):
        self.flags = flags
        self.tool, self.directory, self.certificates = os.path.join(programs, "etcdctl"), directory, Certificates(directory)
        self.clients = [f"127.0.0.1:{port + 2 * n}" for n in range(3)]
        self.peers = [f"http://127.0.0.1:{port + 2 * n + 1}" for n in range(3)]
        self.processes = [None] * 3
        for n in range(3):
            self.start(n, programs)
        until("the members are healthy", self.are_healthy)

    def start(self, n, programs):
        """Starts a stopped member on its existing data, with the `etcd` of the given directory."""
        client, path = f"https://{self.clients[n]}", self.certificates.path
        with open(os.path.join(self.directory, f"member{n}.log"), "ab") as log:
            self.processes[n] = subprocess.Popen(
                [os.path.join(programs, "etcd"), "--name", f"m{n}", "--data-dir", os.path.join(self.directory, f"member{n}"),
                 "--listen-client-urls", client, "--advertise-client-urls", client,
                 "--listen-peer-urls", self.peers[n], "--initial-advertise-peer-urls", self.peers[n],
                 "--initial-cluster", ",".join(f"m{n}={url}" for n, url in enumerate(self.peers)),
                 "--cert-file", path("server.crt"), "--key-file", path("server.key"),
                 "--client-cert-auth", "--trusted-ca-file", path("ca.crt"), *self.flags],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self, n):
        self.processes[n].terminate()
        self.processes[n].wait(PATIENCE)

    def kill(self, n):
        if self.processes[n]:
            self.processes[n].kill()
            self.processes[n].wait()

    def ctl(self, *command, check=True):
        path = self.certificates.path
        return subprocess.run(
            [self.tool, "--endpoints", ",".join(self.clients), "--cacert", path("ca.crt"), "--cert", path("client.crt"),
             "--key", path("client.key"), *command], check=check, capture_output=True, text=True, timeout=PATIENCE)

    def are_healthy(self):
        return self.ctl("endpoint", "health", check=False).returncode == 0

    def status(self, *flags):
        """Returns the status of each member that responds."""
        answered = self.ctl(*flags, "endpoint", "status", "-w", "json", check=False)
        return [one["Status"] for one in json.loads(answered.stdout or "[]")]
