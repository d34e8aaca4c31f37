#!/bin/bash
# Runs every attack against a local cluster; arguments are passed on to `hostile`. `--only NAME` runs one attack,
# and `--only growth` the loads that compare N items with 10 N.
# `--descriptors N` sets the members' file descriptor limit, with which the connection attacks scale: 12500 gives 10,000
# idle TLS sessions.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
programs=$("$here/../programs.sh")
# The client needs as many file descriptors as the member that it exhausts.
ulimit -n "$(ulimit -Hn)"
exec "$programs/hostile" --server "$programs/etcd" --dir "$programs/../hostile" "$@"
