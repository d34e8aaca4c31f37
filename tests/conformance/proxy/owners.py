#!/usr/bin/env python3
"""Increments a counter concurrently through three leasing proxies, two of ours and one of Go's, in front of one member.

  owners.py <directory with Go's etcd and etcdctl> <our etcd> <first of five free ports> <directory>

Every increment is a transaction that compares the value read before. No increment may be lost, and no client may see
the counter go backwards.
"""

import random
import shutil
import subprocess
import sys
import threading
import time

ORACLE, OURS, PORT, DIRECTORY = sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[4]
WORKERS, ROUNDS, READY_SECONDS_MAX = 4, 25, 60
MEMBER, PEER, PROXIES = PORT, PORT + 1, [PORT + 2, PORT + 3, PORT + 4]


def ctl(port, *words, text=None):
    command = [f"{ORACLE}/etcdctl", "--endpoints", f"127.0.0.1:{port}", *words]
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    return done.stdout.strip(), done.stderr


def start(*command):
    log = open(f"{DIRECTORY}/log", "a", encoding="utf-8")
    return subprocess.Popen(command, stdout=log, stderr=log)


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
    shutil.rmtree(f"{DIRECTORY}/data", ignore_errors=True)
    client, peer = f"http://127.0.0.1:{MEMBER}", f"http://127.0.0.1:{PEER}"
    programs = [start(f"{ORACLE}/etcd", "--name=m", f"--data-dir={DIRECTORY}/data", f"--listen-client-urls={client}",
                      f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}",
                      f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=m={peer}")]
    for port, etcd in zip(PROXIES, [OURS, OURS, f"{ORACLE}/etcd"]):
        programs.append(start(etcd, "grpc-proxy", "start", f"--listen-addr=127.0.0.1:{port}", f"--endpoints={client}",
                              "--advertise-client-url=", "--experimental-leasing-prefix=owners/"))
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
            program.wait()
    for error in errors:
        print(error)
    print(f"{len(steps)} steps through three owners, which read {values}")
    sys.exit(bool(errors) or values != [str(len(steps))] * len(PROXIES))


main()
