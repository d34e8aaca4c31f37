#!/bin/bash
# run.sh [SEED...]: runs a seeded mix of clients on Go etcd and on Quorate; the default seed is 0. Wherever Go stays
# within the memory and fails no call, Quorate must too. A private /proc/meminfo imitates the limit. The columns leader,
# follower and paused are each member's peak of anonymous memory, in MiB. Exit code 3: there is no root or no Go.
#
#   QUORATE_SIZES     the memory of a member in MiB, by default "128 512 2048"
#   QUORATE_LAYOUTS   values of --quorate-front-threads, by default "2 -1": with and without connection threads
#   QUORATE_SKIP_GO   if set, Go etcd does not run, and Quorate must pass every run
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
if ! command -v go >/dev/null || ! unshare -m true 2>/dev/null; then
    echo "mix: SKIPPED: this needs root and Go"
    exit 3
fi
[ $# != 0 ] || set -- 0
programs=$("$here/../../programs.sh")
oracle=${QUORATE_ORACLE:-${CARGO_TARGET_DIR:-$here/../../../target}/oracle}
[ -n "${QUORATE_SKIP_GO:-}" ] || "$here/../oracles.sh" --current >&2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
CGO_ENABLED=0 go -C "$here" build -mod=readonly -o "$work/mix" .
ulimit -n "$(ulimit -Hn)"

# run NAME LAYOUT KIT-OPTION...: prints the row for $mib and $seed. The long timeout spares a busy machine an election.
run() {
    printf '%-7s %6s %5s %4s ' "$1" "$2" "$mib" "$seed"
    sed "s/^MemTotal:.*/MemTotal: $((mib * 1024)) kB/" /proc/meminfo >"$work/meminfo"
    # shellcheck disable=SC2016 # The inner shell expands its arguments.
    unshare -m sh -c 'mount --bind "$0" /proc/meminfo && exec "$@"' "$work/meminfo" \
        "$programs/kit" up --members 3 --flag --election-timeout=4000 "${@:3}" -- \
        env -u GOMEMLIMIT "$work/mix" -mib "$mib" -seed "$seed"
}

required=0 failed=0
echo "server  layout   MiB seed leader follower paused  calls failed slowest"
for seed in "$@"; do
    for mib in ${QUORATE_SIZES:-128 512 2048}; do
        is_required=1
        # GOMEMLIMIT is a soft limit, so it needs a margin.
        if [ -z "${QUORATE_SKIP_GO:-}" ] && ! GOMEMLIMIT=$((mib * 3 / 4))MiB run Go - --program "$oracle/etcd"; then
            echo "    Go etcd did not qualify, so Quorate may fail too"
            is_required=0
        fi
        for layout in ${QUORATE_LAYOUTS:-2 -1}; do
            required=$((required + is_required))
            run Quorate "$layout" --flag "--quorate-front-threads=$layout" || failed=$((failed + is_required))
        done
    done
done
if [ "$required" = 0 ]; then
    echo "mix: no run of Go etcd qualified, so nothing is proved"
    exit 1
fi
echo "mix: Quorate failed $failed of $required required runs"
[ "$failed" = 0 ]
