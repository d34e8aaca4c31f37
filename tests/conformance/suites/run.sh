#!/bin/bash
# etcd's own end-to-end tests against our three programs. Each test runs in a process of its own and has a second try: a time-out
# of one would make the rest of its package skip. They take the same ports: where this machine lets us give each a network of its
# own, there run as many at once as it has cores. Those that `exceptions.txt` names are left out. Exit code 1 if one failed.
#
#   run.sh PROGRAMS OUT SUITE [TURN/TURNS [TEST...]]
#
# PROGRAMS  directory with etcd, etcdctl and etcdutl; with Go's own it says what can pass here at all
# OUT       directory for logs and data, emptied first
# SUITE     common, e2e, the same through a proxy (common-proxy, e2e-proxy) or robustness: test programs
#           that ../oracles.sh puts into target/oracle
# TURN      runs every TURNS-th test from the TURN-th on (0/1: all); TEST...: only these
#
# For robustness, QUORATE_ROUNDS is the number of exploratory rounds, and QUORATE_AT_ONCE how many run at a time. A round has no
# second try: it is drawn by chance, so another one would only hide what it found.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../.." && pwd)
oracle=${QUORATE_ORACLE:-${CARGO_TARGET_DIR:-$root/target}/oracle}
programs=$(cd "$1" && pwd) out=$2 suite=$3 turn=${4:-0/1}
shift $(($# < 4 ? $# : 4))

# A test's time, in seconds; the longest of Go's own take two minutes. Those of `robustness` are lists of scenarios.
LIMIT=300
[ "$suite" != robustness ] || LIMIT=1500

# How often the scenarios that are drawn by chance run.
ROUNDS=${QUORATE_ROUNDS:-20}

"$here/../oracles.sh" "$suite"

rm -rf "$out"
mkdir -p "$out/bin"
out=$(cd "$out" && pwd)
for program in etcd etcdctl etcdutl; do ln -s "$programs/$program" "$out/bin/$program"; done
# That build has no failpoints, so a round of robustness that drew it would skip all its scenarios with three members.
[ "$suite" = robustness ] || ln -s "$oracle/last-release/etcd" "$out/bin/etcd-last-release"
tests=$(cd "$here/.." && go list -mod=mod -m -f '{{.Dir}}' go.etcd.io/etcd/tests/v3)
cd "$tests/${suite%-proxy}"
export EXPECT_DEBUG=true

# Tests make sockets there, whose paths may not be long.
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# alone COMMAND...: in a network with the loopback and, as one test asks for this host's own address, an interface that has the
# default route.
alone() {
    unshare --net bash -euc '
        ip link set lo up
        ip link add eth0 type veth peer name beyond
        ip address add 10.0.0.1/24 dev eth0
        ip link set eth0 up
        ip link set beyond up
        ip route add default via 10.0.0.2
        exec "$@"' - "$@"
}
at_once=1 network=()
# A search counts on the whole machine: with too few requests in its time it has seen nothing.
if alone true 2>/dev/null; then
    at_once=$(nproc) network=(alone)
    [ "$suite" != robustness ] || at_once=${QUORATE_AT_ONCE:-1}
fi

# attempt TEST[.ROUND]: prints how it ended: ok, skipped or failed. Its own line says so, not the exit code: that blames a test, too, for
# a server that it has told to stop and does not wait for.
attempt() {
    local log=$out/$1.log test=${1%.*}
    export TMPDIR=$scratch/$BASHPID
    export RESULTS_DIR=$TMPDIR/results
    mkdir "$TMPDIR"
    "${network[@]}" timeout -k 10 $((LIMIT + 10)) "$oracle/$suite.test" -test.run "^$test\$" -test.timeout "${LIMIT}s" -test.v \
        -bin-dir "$out/bin" >"$log" 2>&1 </dev/null || true
    if grep -q "^--- PASS: $test " "$log"; then
        echo ok
    elif grep -q "^--- SKIP: $test " "$log"; then
        echo skipped
    else
        # What a search has recorded is kept of those that failed.
        rm -rf "$out/$1.results"
        if [ -d "$RESULTS_DIR" ]; then mv "$RESULTS_DIR" "$out/$1.results"; fi
        echo failed
    fi
    rm -rf "$TMPDIR"
}

# judge TEST: attempts it, once more if it fails, and reports it.
judge() {
    local begun=$SECONDS result
    result=$(attempt "$1")
    if [ "$result" = failed ] && [ "$suite" != robustness ]; then
        mv "$out/$1.log" "$out/$1.first.log"
        result=$(attempt "$1")
    fi
    printf '%-9s %4d s  %s\n' "$result" $((SECONDS - begun)) "$1" | tee -a "$out/results"
}

if [ $# = 0 ]; then
    mapfile -t names < <("$oracle/$suite.test" -bin-dir "$out/bin" -test.list '^Test' | grep '^Test')
    if [ "$suite" = robustness ]; then
        names=(TestRobustnessRegression)
        for ((at = 0; at < ROUNDS; at++)); do names+=("TestRobustnessExploratory.$at"); done
    fi
    set --
    for at in "${!names[@]}"; do
        if [ $((at % ${turn#*/})) = "${turn%/*}" ]; then set -- "$@" "${names[$at]}"; fi
    done
fi
excepted=0 running=0
: >"$out/results"
for name in "$@"; do
    if grep -q "^${suite%-proxy} $name " "$here/exceptions.txt"; then
        excepted=$((excepted + 1))
        continue
    fi
    if [ $running = "$at_once" ]; then
        wait -n
        running=$((running - 1))
    fi
    judge "$name" &
    running=$((running + 1))
done
wait
count() { awk -v how="$1" '$1 == how { n++ } END { print n + 0 }' "$out/results"; }
failed=$(awk '$1 == "failed" { print $4 }' "$out/results" | paste -sd ' ')
echo "$suite: $(count ok) ok, $(count skipped) skipped, $excepted left out, $(count failed) failed: ${failed:-none}"
[ -z "$failed" ]
