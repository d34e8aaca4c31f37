#!/bin/bash
# Tests `quorate backup` and `quorate trial` with real members and stores. Each case has its own network and process
# namespaces, and leaves its files in target/backup/CASE. Exit code 3: skipped.
#
#   run.sh [CASE...]   by default all cases but the last
#
#   STORE-SERVER       drill.py, with the store directory, garage or seaweedfs, beside the server ours, go or 3.5
#   trial-RELEASE      trial.py, beside Go etcd 3.5 or 3.7
#   disasters          disasters.py, for `quorate restore`
#
#   QUORATE_ORACLE     the directory for Go's programs (tests/conformance/oracles.sh)
#   QUORATE_AT_ONCE    how many cases run at a time (3), and how many seeds of disasters (10); they mostly wait
#   QUORATE_SEEDS      the seeds of disasters: a count (30), or ranges without their ends, such as 7..8,20..30
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
oracle=${QUORATE_ORACLE:-$target/oracle} stores=$target/backup/stores kubernetes=$target/tools/kubernetes
[ $# != 0 ] || set -- {directory,garage,seaweedfs}-{ours,go} directory-3.5 trial-{3.5,3.7}
for name; do
    [[ $name =~ ^((directory|garage|seaweedfs)-(ours|go|3\.5)|trial-3\.[57]|disasters)$ ]] || { echo "backup: no case '$name'" >&2; exit 2; }
done

skip() {
    echo "backup: SKIPPED: this needs $1"
    exit 3
}
if [ "$(id -u)" != 0 ] || ! unshare --net --pid --fork true; then skip "root and namespaces"; fi
packages=(age curl faketime iproute2 openssl python3 zstd)
if ! dpkg -s "${packages[@]}" >/dev/null 2>&1; then
    { apt-get -q update && apt-get -q install -y "${packages[@]}"; } >/dev/null || skip "Debian's ${packages[*]}"
fi
if [[ $* != disasters && ! -x $stores/bin/weed ]]; then
    timeout 600 micromamba create -q -y -p "$stores" -c conda-forge garage seaweedfs || skip "micromamba and conda-forge"
fi
if [[ $* = *disasters* && ! -x $kubernetes/bin/kubectl ]]; then
    timeout 600 micromamba create -q -y -p "$kubernetes" -c conda-forge kubernetes-{server,client}=1.34.3 || skip "micromamba and conda-forge"
fi
tests/conformance/oracles.sh || skip "Go etcd"
bin=$(tests/programs.sh)

run_case() {
    local dir=$target/backup/$1 server=$oracle/etcd command begun=$SECONDS seconds_max=1200
    export STORE_PORT=3900
    case $1 in
        *-3.5) server=$oracle/3.5/etcd ;;
        *-ours) server=$bin/etcd STORE_PORT=3910 ;;
    esac
    command=(python3 tests/backup/trial.py "$server" "$dir")
    [[ $1 = trial-* ]] || command=(kit up --members 3 --program "$server" --port 2379 --dir "$dir/members" --flag --bcrypt-cost=4
        -- python3 tests/backup/drill.py "${1%-*}" "$server" "$oracle/etcdutl" "$dir")
    if [ "$1" = disasters ]; then
        command=(python3 tests/backup/disasters.py "$bin/etcd" "$oracle/etcdutl" "$dir" "${QUORATE_SEEDS:-}")
        # This is enough for a thousand seeds.
        [ -z "${QUORATE_SEEDS:-}" ] || seconds_max=14400
    fi
    rm -rf "$dir" && mkdir -p "$dir"
    # faketime names its files in /dev/shm by its process ID, which repeats in each namespace.
    if PATH=$bin:$PATH:$stores/bin:$kubernetes/bin PYTHONPATH=tests/kit/python:tests/conformance/kubernetes \
        timeout -k 10 "$seconds_max" unshare --net --pid --fork --kill-child \
        --mount-proc bash -ec 'ip link set lo up; mount -t tmpfs none /dev/shm; "$@"' - "${command[@]}" >"$dir/log" 2>&1; then
        printf 'ok      %-16s %4d s  %s\n' "$1" $((SECONDS - begun)) "$(tail -n 1 "$dir/log")"
    else
        tail -n 30 "$dir/log"
        printf 'FAILED  %-16s %4d s  see %s\n' "$1" $((SECONDS - begun)) "$dir"
        return 1
    fi
}
export -f run_case
export target oracle stores kubernetes bin
# shellcheck disable=SC2016 # The inner shell expands it.
printf '%s\n' "$@" | xargs -P "${QUORATE_AT_ONCE:-3}" -n 1 bash -c 'run_case "$1"' - || exit 1
