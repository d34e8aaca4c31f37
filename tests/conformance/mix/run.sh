#!/bin/bash
# run.sh [--spread] [SEED...]: runs a seeded mix of clients and a bystander, on Quorate and on Go etcd. Wherever Go stays
# within the memory, Quorate must too. Its bystander must then fail no call, and its slowest call must take under a
# second, or no longer than on Go. If Go fails no call of the other clients, neither may Quorate.
#
# Each seed runs with every size and layout, or with --spread in the one combination that its number selects. Without a
# seed, seed 0 runs, and Go runs only where it could change the verdict.
#
# A private /proc/meminfo imitates the limit. The output has each member's peak of anonymous memory, and the slowest call
# of each kind with the time at which it began. Exit code 3: there is no root or no Go.
#
#   QUORATE_SIZES        the memory of a member in MiB, by default "128 512 none"
#   QUORATE_LAYOUTS      values of --quorate-front-threads, by default "2 -1": with and without connection threads
#   QUORATE_NEIGHBOURS   replaces the seed's draw from "frozen frozen-apart slow resuming deleting half-sent unread unread-own"
#   QUORATE_SKIP_GO      if set, Go etcd does not run, and Quorate must pass every run
#   QUORATE_PROGRAMS     a directory with etcd and kit, to use instead of building them
#   QUORATE_KIT          the program kit, if that directory lacks it
#   QUORATE_LOGS         a directory in which to keep the members' logs
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
if ! command -v go >/dev/null || ! unshare -m true 2>/dev/null; then
    echo "mix: SKIPPED: this needs root and Go"
    exit 3
fi

is_spread=false always_compares=true
if [ "${1:-}" = --spread ]; then
    is_spread=true
    shift
fi
if [ $# = 0 ]; then
    always_compares=false
    set -- 0
fi
read -ra sizes <<<"${QUORATE_SIZES:-128 512 none}"
read -ra layouts <<<"${QUORATE_LAYOUTS:-2 -1}"

programs=$("$here/../../programs.sh")
kit=${QUORATE_KIT:-$programs/kit}
oracle=${QUORATE_ORACLE:-${CARGO_TARGET_DIR:-$here/../../../target}/oracle}
[ -n "${QUORATE_SKIP_GO:-}" ] || "$here/../oracles.sh" --current >&2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
CGO_ENABLED=0 go -C "$here" build -mod=readonly -o "$work/mix" .
ulimit -n "$(ulimit -Hn)"

# run NAME KIT-OPTION...: runs $seed with $size, and writes $work/NAME.json unless the run breaks off.
run() {
    local mib=${size/none/0} soft_limit=off
    echo "$1: seed $seed, size $size"
    cat /proc/meminfo >"$work/meminfo"
    if [ "$mib" != 0 ]; then
        sed -i "s/^MemTotal:.*/MemTotal: $((mib * 1024)) kB/" "$work/meminfo"
        # GOMEMLIMIT is a soft limit, so it needs a margin.
        soft_limit=$((mib * 3 / 4))MiB
    fi

    # The long timeout spares a busy machine an election.
    mkdir "$work/members"
    # shellcheck disable=SC2016 # The inner shell expands its arguments.
    GOMEMLIMIT=$soft_limit unshare -m sh -c 'mount --bind "$0" /proc/meminfo && exec "$@"' "$work/meminfo" \
        "$kit" up --members 3 --dir "$work/members" --flag --election-timeout=4000 "${@:2}" -- \
        env -u GOMEMLIMIT "$work/mix" -mib "$mib" -seed "$seed" -neighbours "${QUORATE_NEIGHBOURS:-}" -report "$work/$1.json" ||
        echo "  the run broke off"

    [ -z "${QUORATE_LOGS:-}" ] || install -D -m 644 -t "$QUORATE_LOGS/$seed-$size-$1" "$work"/members/*.log
    rm -rf "$work/members"
}

# needs_go REPORT: succeeds if Go etcd has yet to run for the verdict on that report.
needs_go() {
    [ -z "${QUORATE_SKIP_GO:-}" ] && [ ! -e "$work/Go.json" ] || return 1
    $always_compares || ! "$work/mix" judge "$1" >/dev/null
}

# compare LAYOUT...: counts the verdicts for $seed and $size.
compare() {
    local layout name code
    rm -f "$work"/*.json
    for layout in "$@"; do
        name=Quorate,layout=$layout code=0
        run "$name" --program "$programs/etcd" --flag "--quorate-front-threads=$layout"
        if needs_go "$work/$name.json"; then
            run Go --program "$oracle/etcd"
        fi

        "$work/mix" judge "$work/$name.json" "$work/Go.json" |
            sed "s/^/mix: seed $seed, size $size, layout $layout: /" >>"$work/verdicts" || code=$?
        case $code in
            0) required=$((required + 1)) ;;
            4) ;; # Go etcd exceeded the memory in both stages.
            *) required=$((required + 1)) failed=$((failed + 1)) ;;
        esac
    done
}

required=0 failed=0
for seed in "$@"; do
    if $is_spread; then
        size=${sizes[seed % ${#sizes[@]}]}
        compare "${layouts[seed / ${#sizes[@]} % ${#layouts[@]}]}"
    else
        for size in "${sizes[@]}"; do
            compare "${layouts[@]}"
        done
    fi
done

cat "$work/verdicts"
if [ "$required" = 0 ]; then
    echo "mix: no run of Go etcd qualified, so nothing is proved"
    exit 1
fi
echo "mix: Quorate failed $failed of $required required runs"
[ "$failed" = 0 ]
