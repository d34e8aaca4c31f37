#!/usr/bin/env python3
"""Runs Patroni with two PostgreSQL servers on a cluster of three members.

  kit up --members 3 --tls -- patroni.py PORT ETCDCTL

Patroni uses the JSON gateway, with TLS, a client certificate and a password. While members and databases fail, one
database must be the primary, and no row may be lost. The databases use four ports from PORT on.
PostgreSQL refuses to run as root, so under root it runs in a user namespace that maps root to another user.
"""

import glob
import os
import pwd
import shutil
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request

import psycopg
import yaml

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../kit/python"))
from kit import PATIENCE, Failure, Members, until  # noqa: E402

# The time to live of the primary's leader lock.
LEASE_SECONDS = 30
# How long Patroni retries before it gives up the lock, and how long the test observes it while a member is down.
RETRIED_SECONDS = 8
WATCHED_SECONDS = 10
# How many leaders of the members the primary must outlast.
KILLS = 10
NAMES = ["one", "two"]
SECRET = "of no importance"


class Database:
    """One PostgreSQL server and the Patroni that runs it."""

    def __init__(self, name, port, members):
        self.name, self.port = name, port
        self.directory = os.path.join(members.directory, name)
        os.makedirs(self.directory)
        self.settings = os.path.join(self.directory, "patroni.yml")
        own = {"authentication": {"superuser": {"username": "postgres", "password": SECRET},
                                  "replication": {"username": "replicator", "password": SECRET}},
               "listen": f"127.0.0.1:{port + 1}", "connect_address": f"127.0.0.1:{port + 1}",
               "data_dir": os.path.join(self.directory, "data"), "bin_dir": postgresql(),
               "pgpass": os.path.join(self.directory, "pgpass"), "use_pg_rewind": True, "remove_data_directory_on_diverged_timelines": True,
               "parameters": {"unix_socket_directories": self.directory, "fsync": "off"},
               "pg_hba": ["host all all 127.0.0.1/32 md5", "host replication replicator 127.0.0.1/32 md5"]}
        store = {"hosts": members.addresses, "protocol": "https", "cacert": members.ca, "cert": members.certificate,
                 "key": members.key, "username": "patroni", "password": SECRET}
        timing = {"ttl": LEASE_SECONDS, "loop_wait": 2, "retry_timeout": RETRIED_SECONDS, "maximum_lag_on_failover": 1 << 20}
        with open(self.settings, "w", encoding="utf-8") as file:
            yaml.safe_dump({"scope": "books", "name": name, "etcd3": store, "postgresql": own,
                            "restapi": {"listen": f"127.0.0.1:{port}", "connect_address": f"127.0.0.1:{port}"},
                            "bootstrap": {"dcs": timing, "initdb": [{"encoding": "UTF8"}, "data-checksums"]}}, file)
        self.process = None

    def start(self):
        with open(os.path.join(self.directory, "log"), "ab") as log:
            self.process = subprocess.Popen(
                [*disguise(), os.path.join(os.path.dirname(sys.executable), "patroni"), self.settings],
                cwd=self.directory, start_new_session=True, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def end(self):
        """Kills Patroni and also PostgreSQL, whose processes are in a separate session."""
        try:
            with open(os.path.join(self.directory, "data", "postmaster.pid"), encoding="utf-8") as file:
                os.kill(int(file.readline()), signal.SIGQUIT)
        except (OSError, ValueError):
            pass
        if self.process and self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def is_a(self, role):
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/{role}", timeout=5) as answer:
                return answer.status == 200
        except (urllib.error.URLError, OSError):
            return False

    def query(self, text, *values):
        address = f"host=127.0.0.1 port={self.port + 1} user=postgres dbname=postgres connect_timeout=5"
        with psycopg.connect(address, password=SECRET, autocommit=True) as connection:
            cursor = connection.execute(text, values)
            return [row[0] for row in cursor] if cursor.description else None

    def does(self, text, *values):
        """Returns False while the write fails, as it does during a promotion. The statement must be safe to repeat."""
        try:
            self.query(text, *values)
            return True
        except psycopg.Error:
            return False

    def writes(self, title):
        until(f"{self.name} takes {title}", lambda: self.does("INSERT INTO books VALUES (%s) ON CONFLICT DO NOTHING", title))

    def has(self, books):
        try:
            return self.query("SELECT title FROM books ORDER BY title") == books
        except psycopg.Error:
            return False


def disguise():
    if os.geteuid() != 0:
        return []
    user = pwd.getpwnam("nobody")
    return ["unshare", "--user", f"--map-user={user.pw_uid}", f"--map-group={user.pw_gid}"]


def postgresql():
    found = sorted(glob.glob("/usr/lib/postgresql/*/bin"), key=lambda path: int(path.split("/")[4]))
    return found[-1] if found else os.path.dirname(shutil.which("postgres"))


def restrict(members):
    """Enables authentication, with a user for Patroni that can access only Patroni's keys."""
    for command in [["user", "add", f"root:{SECRET}"], ["role", "add", "patroni"],
                    ["role", "grant-permission", "patroni", "--prefix=true", "readwrite", "/service/"],
                    ["user", "add", f"patroni:{SECRET}"], ["user", "grant-role", "patroni", "patroni"],
                    ["user", "grant-role", "root", "root"], ["auth", "enable"]]:
        members.ctl(*command)


def leaders(members):
    status = members.status("--user", f"root:{SECRET}")
    return [n for n, one in enumerate(status) if one["leader"] == one["header"]["member_id"]]


def kill_leaders(members: Members, primary: Database) -> None:
    """Kills one leader after another, and restarts each. The primary must keep its role all the time."""
    # A demotion restarts PostgreSQL, so this also reveals one that falls between two checks.
    started = primary.query("SELECT pg_postmaster_start_time()")
    for kill in range(1, KILLS + 1):
        leader, = until("a member leads", lambda: leaders(members))
        members.kill(leader)
        end = time.monotonic() + WATCHED_SECONDS
        while time.monotonic() < end:
            if not primary.is_a("primary"):
                raise Failure(f"the primary lost its role after kill {kill} of the members' leader")
            time.sleep(0.2)
        members.start(leader)
        until("all members are back", lambda: len(members.status("--user", f"root:{SECRET}")) == 3)
    if primary.query("SELECT pg_postmaster_start_time()") != started:
        raise Failure("the primary was restarted while the members' leaders were killed")


def scenario(members, one, two):
    one.start()
    until("the first database leads", lambda: one.is_a("primary"))
    until("it takes a table", lambda: one.does("CREATE TABLE IF NOT EXISTS books (title text PRIMARY KEY)"))
    two.start()
    until("the second one follows", lambda: two.is_a("replica"))
    one.writes("a")
    until("what was written is on both", lambda: two.has(["a"]))

    kill_leaders(members, one)
    one.writes("b")

    tool = os.path.join(os.path.dirname(sys.executable), "patronictl")
    command = [tool, "-c", one.settings, "switchover", "books", "--leader", one.name, "--candidate", two.name, "--force"]
    # Patroni refuses a switchover while the replica lags.
    until("the databases change places",
          lambda: subprocess.run(command, capture_output=True, timeout=PATIENCE, check=False).returncode == 0 or two.is_a("primary"))
    until("the second database leads, as it was told to", lambda: two.is_a("primary") and one.is_a("replica"))
    two.writes("c")
    until("what it has written is on both", lambda: one.has([*"abc"]))

    two.end()
    until("the first database leads, since the other one is gone", lambda: one.is_a("primary"))
    one.writes("d")
    two.start()
    until("the second one follows again, with all", lambda: two.is_a("replica") and two.has([*"abcd"]))

    members.kill(0, 1, 2)
    until("nobody leads without the members", lambda: not one.is_a("primary") and not two.is_a("primary"))
    members.start(0, 1, 2)
    leads = until("one leads again", lambda: [database for database in (one, two) if database.is_a("primary")])
    leads[0].writes("e")
    until("both have all", lambda: one.has([*"abcde"]) and two.has([*"abcde"]))


def main():
    port, members, databases = int(sys.argv[1]), Members(sys.argv[2]), []
    try:
        restrict(members)
        databases = [Database(name, port + 2 * n, members) for n, name in enumerate(NAMES)]
        scenario(members, *databases)
    except Failure as failure:
        sys.exit(f"patroni: {failure}; see the logs in {members.directory}")
    finally:
        for database in databases:
            database.end()
    print(f"the primary outlasted {KILLS} kills of the leader, one database led at any time, and nothing was lost")


if __name__ == "__main__":
    main()
