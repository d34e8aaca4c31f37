"""Restarts the members twenty times beside a standby learner, while Patroni's primary must keep its role.

  kit up --members 3 --tls --port 2379 -- standby.py PORT ETCD

Patroni begins at the learner, and finds the other members in the member list.
"""

import os
import re
import sys
import time

from patroni import SECRET, WATCHED_SECONDS, Database, Failure, Members, restrict, until

# The script `patroni` has added the kit to the path.
from kit import PATIENCE, Exact  # isort: skip

RESTARTS = 20
CLIENT, PEER = "127.0.0.1:2385", "127.0.0.1:2386"


class Learner:
    def __init__(self, program, members):
        added = until("the learner is added", lambda: members.ctl("member", "add", "standby", "--learner", f"--peer-urls=https://{PEER}", check=False).stdout)
        self.program, self.log = program, os.path.join(members.directory, "standby.log")
        self.flags = [
            "--name=standby", f"--data-dir={members.directory}/standby", "--initial-cluster-state=existing",
            "--initial-cluster=" + re.search('ETCD_INITIAL_CLUSTER="(.*)"', added)[1],
            f"--listen-client-urls=https://{CLIENT}", f"--advertise-client-urls=https://{CLIENT}",
            f"--listen-peer-urls=https://{PEER}", f"--initial-advertise-peer-urls=https://{PEER}",
            *(f"--{side}{name}-file={path}" for side in ["", "peer-"]
              for name, path in [("cert", members.certificate), ("key", members.key), ("trusted-ca", members.ca)]),
        ]
        self.start()

    def start(self):
        with open(self.log, "ab") as log:
            self.process = Exact(self.program, self.flags, log)
        if not self.process.is_ready(PATIENCE):
            raise Failure("the learner does not start")


def restart_members(members, learner, primary):
    # A demotion restarts PostgreSQL, so this also reveals one that falls between two checks.
    started = primary.query("SELECT pg_postmaster_start_time()")
    for restart in range(RESTARTS):
        number = restart % 4
        if number == 3:
            learner.process.kill()
        else:
            (members.stop if restart // 4 % 2 else members.kill)(number)

        end = time.monotonic() + WATCHED_SECONDS
        while time.monotonic() < end:
            if not primary.is_a("primary"):
                raise Failure(f"the primary lost its role at restart {restart + 1}")
            time.sleep(0.2)

        if number == 3:
            learner.start()
        else:
            members.start(number)
        until("all voters are back", lambda: len(members.status("--user", f"root:{SECRET}")) == 3)
    if primary.query("SELECT pg_postmaster_start_time()") != started:
        raise Failure("the primary was restarted")


def main():
    members = Members()
    learner = Learner(sys.argv[2], members)
    restrict(members)
    members.addresses = [CLIENT]
    primary = Database("one", int(sys.argv[1]), members)
    try:
        primary.start()
        until("the database leads", lambda: primary.is_a("primary"))
        until("it takes a table", lambda: primary.does("CREATE TABLE IF NOT EXISTS books (title text PRIMARY KEY)"))
        restart_members(members, learner, primary)
    finally:
        primary.end()
        learner.process.kill()
    print(f"the primary outlasted {RESTARTS} restarts beside a standby")


if __name__ == "__main__":
    main()
