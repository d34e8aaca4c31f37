"""Runs `bench`, so that a tool can run beside its first member."""

import subprocess

from kit import Failure

ADDRESS = "127.0.0.1:21300"


class Bench:
    def __init__(self, server, dir, *words):
        command = ["bench", *map(str, words), "--one", server, "--dir", dir, "--port", ADDRESS.partition(":")[2]]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.data = dir / f"data-{self.process.pid}/m0"

    def prepared(self):
        """Returns when Kubernetes' objects exist, and the measured load begins."""
        lines = []
        for line in self.process.stdout:
            if "measuring" in line:
                return self
            lines.append(line)
        raise Failure("".join(lines))

    def report(self):
        """Waits for the end."""
        return self.process.stdout.read()

    def stop(self):
        self.process.terminate()
        self.process.wait()
