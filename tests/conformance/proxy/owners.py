#!/usr/bin/env python3
"""Increments a counter concurrently through three leasing proxies, two of ours and one of Go's, in front of one member.

  kit up -- owners.py <directory with Go's etcd and etcdctl> <our etcd> <first of three free ports>

Every increment is a transaction that compares the value read before. No increment may be lost, and no client may see
the counter go backwards.
"""

import os
import random
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../kit/python"))
from kit import Exact, Members  # noqa: E402

ORACLE, OURS, PORT = sys.argv[1], sys.argv[2], int(sys.argv[3])
WORKERS, ROUNDS, READY_SECONDS_MAX = 4, 25, 60
PROXIES = [PORT, PORT + 1, PORT + 2]


def ctl(port, *words, text=None):
    variables = os.environ | {"ETCDCTL_ENDPOINTS": f"127.0.0.1:{port}"}
    done = subprocess.run([f"{ORACLE}/etcdctl", *words], env=variables, input=text, capture_output=True, text=True, check=False)
    return done.stdout.strip(), done.stderr


def start_proxy(etcd, port, members):
    with open(f"{members.directory}/proxy-{port}.log", "wb") as log:
        return Exact(etcd, ["grpc-proxy", "start", f"--listen-addr=127.0.0.1:{port}", f"--endpoints={members.urls[0]}",
                            "--advertise-client-url=", "--experimental-leasing-prefix=owners/"], log)


def wait_for(port):
    begun = time.monotonic()
    while ctl(port, "put", "n", "0")[0] != "OK":
        assert time.monotonic() - begun < READY_SECONDS_MAX, f"port {port} does not answer"


def count(steps, errors):
    newest = 0
    for _ in range(ROUNDS):
        port = random.choice(PROXIES)
        value, error = ctl(port, "get", "n", "--print-value-only")
        if not value or int(value) < newest:
            errors.append(f"read {value!r} after {newest}: {error}")
            continue
        newest = int(value)
        done, error = ctl(port, "txn", text=f'val("n") = "{value}"\n\nput n {newest + 1}\n\n\n')
        if done.startswith("SUCCESS"):
            steps.append(port)
        elif not done.startswith("FAILURE"):
            errors.append(f"{done} {error}")


def main():
    programs = [start_proxy(etcd, port, Members()) for port, etcd in zip(PROXIES, [OURS, OURS, f"{ORACLE}/etcd"])]
    steps, errors = [], []
    try:
        for port in PROXIES:
            wait_for(port)
        workers = [threading.Thread(target=count, args=(steps, errors)) for _ in range(WORKERS)]
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()
        values = [ctl(port, "get", "n", "--print-value-only")[0] for port in PROXIES]
    finally:
        for program in reversed(programs):
            program.kill()
    for error in errors:
        print(error)
    print(f"{len(steps)} steps through three owners, which read {values}")
    sys.exit(bool(errors) or values != [str(len(steps))] * len(PROXIES))


main()
