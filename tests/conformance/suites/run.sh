#!/bin/bash
# Runs etcd's own test suites against our three programs, except the tests in exceptions.txt. Exit code 1 if one fails.
# Each test runs in its own process, because a timeout would make the rest of its package skip. A failed test is retried
# once. All tests use the same ports, so they run in parallel, one per core, only where network namespaces are
# available. Results for Quorate are also appended to target/conformance/suites, for ../report.py.
#
#   run.sh PROGRAMS OUT SUITE [SHARD/SHARDS [TEST...]]
#
#   PROGRAMS  a directory with etcd, etcdctl and etcdutl; Go's programs show which tests can pass on this machine
#   OUT       a directory for logs and data, emptied first
#   SUITE     common, e2e, common-proxy, e2e-proxy (both through a proxy) or robustness; ../oracles.sh builds them
#   SHARD     runs the tests whose position modulo SHARDS is SHARD (0/1: all); TEST... runs only the named tests
#
# QUORATE_AT_ONCE is how many tests run at a time. For robustness, QUORATE_ROUNDS is the number of exploratory rounds. A
# round is random, so it is not retried: a second attempt would only hide the failure. In the odd rounds, one member of
# each cluster of three is Go etcd. It has no failpoints, so those clusters get only the faults that need none.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../.." && pwd)
oracle=${QUORATE_ORACLE:-${CARGO_TARGET_DIR:-$root/target}/oracle}
programs=$(cd "$1" && pwd) out=$2 suite=$3 shard=${4:-0/1}
shift $(($# < 4 ? $# : 4))

# The time limit of one test, in seconds. The longest take two minutes with Go etcd; a robustness test runs many
# scenarios.
LIMIT=300
[ "$suite" != robustness ] || LIMIT=1500

# How often the random scenarios of robustness run.
ROUNDS=${QUORATE_ROUNDS:-20}

"$here/../oracles.sh" "$suite"

rm -rf "$out"
mkdir -p "$out/bin"
out=$(cd "$out" && pwd)
for program in etcd etcdctl etcdutl; do ln -s "$programs/$program" "$out/bin/$program"; done
# The previous release is built without failpoints: a robustness round that chose it would skip its three-member
# scenarios.
[ "$suite" = robustness ] || ln -s "$oracle/last-release/etcd" "$out/bin/etcd-last-release"
# The programs of the rounds beside a Go member. The suite ends the name of a cluster's third member with `-test-2`.
if [ "$suite" = robustness ]; then
    mkdir "$out/beside-go"
    ln -s "$programs"/{etcdctl,etcdutl} "$out/beside-go"
    printf '#!/bin/bash\n[[ "$* " != *"-test-2 "* ]] || exec %q "$@"\nexec %q "$@"\n' \
        "$(realpath "$oracle/etcd-gofail")" "$programs/etcd" >"$out/beside-go/etcd"
    chmod +x "$out/beside-go/etcd"
fi
stamp=$("$here/../stamp.sh" tests)
records=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}/conformance/suites")
# Results of Go's own programs stay out of the report.
[[ $("$programs/etcd" --version) = *Quorate* ]] || records=$out
mkdir -p "$records"
tests=$(cd "$here/.." && go list -mod=mod -m -f '{{.Dir}}' go.etcd.io/etcd/tests/v3)
client=$(cd "$here/.." && go list -mod=mod -m -f '{{.Dir}}' go.etcd.io/etcd/client/pkg/v3)
# Go logs the message of a skip like any other line, so only its position in the source tells it apart.
grep -rnE --include='*.go' '\.Skipf?\(' "$tests"/{"${suite%-proxy}",framework} "$client/testutil" |
    sed -E 's|^[^:]*/([^/:]+:[0-9]+):.*|    \1: |' >"$out/skip-positions"
cd "$tests/${suite%-proxy}"
export EXPECT_DEBUG=true
# The members have connection threads, as on their users' hosts, whatever this machine's cores.
export ETCD_QUORATE_FRONT_THREADS=${ETCD_QUORATE_FRONT_THREADS:-2}

# Tests create Unix sockets in this directory, so its path must be short.
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# alone COMMAND...: runs the command in a new network namespace. One test looks up the host's own address, so the
# namespace also has an interface with a default route.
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
# Robustness tests run one at a time by default, because they need a high request rate to find anything.
if alone true 2>/dev/null; then
    [ "$suite" = robustness ] || at_once=$(nproc)
    at_once=${QUORATE_AT_ONCE:-$at_once} network=(alone)
fi

# attempt TEST[.ROUND]: runs the test and prints ok, skipped or failed. The verdict comes from the test's result line,
# because the exit code also reports servers that the test has stopped but not waited for.
attempt() {
    local log=$out/$1.log test=${1%.*} bin=$out/bin
    [[ $1 != TestRobustnessExploratory.*[13579] ]] || bin=$out/beside-go
    export TMPDIR=$scratch/$BASHPID
    export RESULTS_DIR=$TMPDIR/results
    mkdir "$TMPDIR"
    "${network[@]}" timeout -k 10 $((LIMIT + 10)) "$oracle/$suite.test" -test.run "^$test\$" -test.timeout "${LIMIT}s" -test.v \
        -bin-dir "$bin" >"$log" 2>&1 </dev/null || true
    if grep -q "^--- PASS: $test " "$log"; then
        echo ok
    elif grep -q "^--- SKIP: $test " "$log"; then
        echo skipped
    else
        # Keep the history that a failed robustness test has recorded.
        rm -rf "$out/$1.results"
        if [ -d "$RESULTS_DIR" ]; then mv "$RESULTS_DIR" "$out/$1.results"; fi
        echo failed
    fi
    rm -rf "$TMPDIR"
}

# skip_messages LOG: prints the distinct messages with which the test or its subtests have skipped.
skip_messages() {
    grep -aFf "$out/skip-positions" "$1" | sed -n 's/^ *[a-z0-9_]*\.go:[0-9]*: \(.\)/\1/p' | sort -u | sed '$!s/$/;/'
}

# failure_message LOG: prints the first failed assertion or panic, or else the first subtest that has failed.
failure_message() {
    awk '
        /^ +\t(Error Trace|Test|Messages):/ && found { exit }
        /^ +\tError:/ { found = 1; sub(/Error:/, "") }
        found { print; next }
        /^panic: / { found = 1; print; exit }
        /^ +--- FAIL: / && !subtest { subtest = $3 }
        END { if (!found && subtest) print subtest " fails" }' "$1"
}

# record TEST RESULT: appends an attempt to the suite's records. One short write keeps concurrent runs from mixing lines.
record() {
    local log=$out/$1.log explain=skip_messages reason subtests
    subtests=$(grep -ac '^ \+--- SKIP: ' "$log") || true
    [ "$2" != failed ] || explain=failure_message
    reason=$($explain "$log" | tr -s '[:space:]' ' ') || true
    printf '%s\t%s\t%s\t%s\t%.400s\n' "$stamp" "$1" "$2" "$subtests" "$reason" >>"$records/$suite.tsv"
}

# judge TEST: runs the test, retries it once if it fails, and reports the result.
judge() {
    local begun=$SECONDS result
    result=$(attempt "$1")
    record "$1" "$result"
    if [ "$result" = failed ] && [ "$suite" != robustness ]; then
        mv "$out/$1.log" "$out/$1.first.log"
        result=$(attempt "$1")
        record "$1" "$result"
    fi
    printf '%-9s %4d s  %s\n' "$result" $((SECONDS - begun)) "$1" | tee -a "$out/results"
}

mapfile -t names < <("$oracle/$suite.test" -bin-dir "$out/bin" -test.list '^Test' | grep '^Test')
if [ "$suite" = robustness ]; then
    names=(TestRobustnessRegression)
    for ((at = 0; at < ROUNDS; at++)); do names+=("TestRobustnessExploratory.$at"); done
fi
[ ${#names[@]} != 0 ] || { echo "$suite: the test program lists no tests" >&2; exit 1; }
printf '%s\n' "${names[@]}" >"$records/$suite.tests.$$"
mv "$records/$suite.tests.$$" "$records/$suite.tests"
if [ $# = 0 ]; then
    for at in "${!names[@]}"; do
        if [ $((at % ${shard#*/})) = "${shard%/*}" ]; then set -- "$@" "${names[$at]}"; fi
    done
fi
excepted=0 running=0
: >"$out/results"
for name in "$@"; do
    if grep -qE "^($suite|${suite%-proxy}) $name " "$here/exceptions.txt"; then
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
