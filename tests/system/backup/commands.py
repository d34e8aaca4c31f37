"""Runs the commands of `quorate backup` on one store, with one key."""

import json
import re
import subprocess
import urllib.request

METRICS_PORT = 2400


class Backup:
    def __init__(self, host, url, program="quorate"):
        self.host = host
        self.url = url
        self.program = program
        self.key = host.directory / "key"
        self.writers = {}
        self.recipient = re.search(r"age1\w+", host.run(program, "backup", "keygen", "--output", self.key).stdout)[0]

    def run(self, verb, *flags):
        return self.host.run(self.program, "backup", verb, "--from", self.url, *flags).stdout

    def restore(self, name, *flags):
        return self.run("restore", "--identity", self.key, "--output", self.host.directory / name, *flags)

    def restorable(self):
        return [chain for chain in json.loads(self.run("list", "-w", "json"))["chains"] if chain["state"] == "restorable"]

    def start_writer(self, n, *flags):
        """Without flags, the writer runs beside member `n` of `host.members`."""
        flags = flags or ["--data-dir", self.host.directory / f"members/m{n}", "--identity", self.key, "--base-interval", "100s"]
        command = [self.program, "backup", "run", "--to", self.url, "--listen-metrics", f"127.0.0.1:{METRICS_PORT + n}", *flags]
        with open(self.host.directory / f"writer-{n}.log", "a") as log:
            self.writers[n] = subprocess.Popen(command, stdout=log, stderr=log)

    def kill_writer(self, n):
        process = self.writers.pop(n)
        assert process.poll() is None, f"writer {n} has exited"
        process.kill()
        process.wait()

    def current_writers(self):
        """Returns the writers that write, and are less than 10 s behind."""
        return [n for n in self.writers if metric("writing", n) == 1 and metric("last_shipped_age_seconds", n) < 10]


def metric(name, writer=0):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{METRICS_PORT + writer}/metrics", timeout=5) as page:
            return float(re.search(rf"^quorate_backup_{name} (\S+)", page.read().decode(), re.MULTILINE)[1])
    except OSError:
        return float("nan")
