"""Runs `bench kubernetes`, so that a tool can run beside its first member."""

import subprocess

from kit import Failure

ADDRESS = "127.0.0.1:21300"


class Bench:
    def __init__(self, server, dir, *options):
        """Returns when the objects exist, and the measured load begins."""
        command = ["bench", "kubernetes", "--one", server, "--dir", dir, "--port", ADDRESS.partition(":")[2], *map(str, options)]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.data = dir / f"data-{self.process.pid}/m0"
        for line in self.process.stdout:
            if "measuring" in line:
                return
            print(line, end="")
        raise Failure("bench has ended early")

    def report(self):
        """Waits for the end."""
        return self.process.stdout.read()

    def stop(self):
        self.process.terminate()
        self.process.wait()
