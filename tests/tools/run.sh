#!/bin/bash
# Tests the tools that ask a cluster, on real members. Each case has its own network and process namespaces, and leaves
# its files in target/tools/CASE. Exit code 3: skipped.
#
#   run.sh [CASE...]   by default all cases but secret and the measurement
#
#   SCRIPT-SERVER      runs `SCRIPT.py SERVER DIRECTORY` with the server ours or go. The scripts:
#     troubles         stages troubles for `quorate doctor`
#     objects          compares `quorate show` with kubectl
#     undo             brings deleted ConfigMaps back
#     namespace        brings a deleted namespace and a deleted definition back, beside all controllers
#     secret           founds, converts and ages clusters with a secret and a root password; only with ours
#     million          measures `ls` and `usage`; this needs QUORATE_PROFILE=release and an idle machine
#
#   QUORATE_ORACLE     the directory for Go's programs (tests/conformance/oracles.sh)
#   QUORATE_AT_ONCE    how many cases run at a time (2)
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
oracle=${QUORATE_ORACLE:-$target/oracle} kubernetes=$target/tools/kubernetes
[ $# != 0 ] || set -- {troubles,undo,namespace}-{ours,go} objects-ours
for name; do
    [[ $name =~ ^(troubles|objects|undo|namespace|million)-(ours|go)$|^secret-ours$ ]] || { echo "tools: no case '$name'" >&2; exit 2; }
done

skip() {
    echo "tools: SKIPPED: this needs $1"
    exit 3
}
if [ "$(id -u)" != 0 ] || ! unshare --net --pid --fork true; then skip "root and namespaces"; fi
packages=(curl iproute2 libfaketime openssl python3 python3-yaml strace)
if ! dpkg -s "${packages[@]}" >/dev/null 2>&1; then
    { apt-get -q update && apt-get -q install -y "${packages[@]}"; } >/dev/null || skip "Debian's ${packages[*]}"
fi
if [ ! -x "$kubernetes/bin/kubectl" ]; then
    timeout 600 micromamba create -q -y -p "$kubernetes" -c conda-forge kubernetes-{server,client}=1.34.3 ||
        skip "micromamba and conda-forge"
fi
tests/conformance/oracles.sh || skip "Go etcd"
bin=$(tests/programs.sh)
if [[ $* = *secret* ]]; then
    CGO_ENABLED=0 go -C tests/conformance build -mod=mod -o "$oracle/drill" ./drill
fi

run_case() {
    local dir=$target/tools/$1 server=$oracle/etcd begun=$SECONDS
    [[ $1 = *-go ]] || server=$bin/etcd
    rm -rf "$dir" && mkdir -p "$dir"
    # faketime names its files in /dev/shm by its process ID, which repeats in each namespace.
    if QUORATE_ORACLE=$oracle PATH=$bin:$PATH:$kubernetes/bin PYTHONPATH=tests/kit/python:tests/conformance/kubernetes timeout -k 10 1200 \
        unshare --net --pid --fork --kill-child --mount-proc bash -ec 'ip link set lo up; mount -t tmpfs none /dev/shm; "$@"' - \
        /usr/bin/python3 "tests/tools/${1%-*}.py" "$server" "$dir" >"$dir/log" 2>&1; then
        printf 'ok      %-14s %4d s  %s\n' "$1" $((SECONDS - begun)) "$(tail -n 1 "$dir/log")"
    else
        tail -n 30 "$dir/log"
        printf 'FAILED  %-14s %4d s  see %s\n' "$1" $((SECONDS - begun)) "$dir"
        return 1
    fi
}
export -f run_case
export target oracle kubernetes bin
# shellcheck disable=SC2016 # The inner shell expands it.
printf '%s\n' "$@" | xargs -P "${QUORATE_AT_ONCE:-2}" -n 1 bash -c 'run_case "$1"' - || exit 1
