#!/bin/bash
# Runs the cluster tests of CI: the runbook, a corrupt member, 50 faults, and clusters mixed with Go members. This takes
# about 12 minutes on two cores and needs root. On Debian it installs iproute2, nftables and util-linux if they are
# missing. Exit code 3 means that something was skipped.
#
#   run.sh [DIR]              DIR holds the Go etcd releases, as tests/conformance/oracles.sh creates it; by default it does so
#   run.sh --roll [COMMIT]    only a rolling upgrade under load from an earlier build to this one, and back
#   run.sh --auto [ROUNDS]    only the clusters that repair themselves; builds Go's etcd and etcdctl if they are missing
#   run.sh --damage [N]       only N damages (100) to one member's files at a time, a fifth of them beside Go members;
#                             builds Go's etcd if it is missing, and uses the earlier releases that are there
#   run.sh --doctor [N]       only N faults (100) by which `quorate doctor` is judged, on Quorate and on Go's etcd
#   run.sh --failover [N]     only N kills and N pauses (20) of the leader under Go's client, then the same with Go's etcd;
#                             needs Go and an idle machine
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
oracle=${QUORATE_ORACLE:-$target/oracle}
go=${1:-$oracle}

# The default commit for --roll: the last release. CONTRIBUTING.md says when it moves.
PREVIOUS=b2ec7fa84ab438550acfeddeb1b59727464fb175

say() { echo "cluster: $*"; }

if [ "$(id -u)" != 0 ]; then
    say "SKIPPED: network namespaces need root"
    exit 3
fi
missing=()
for pair in ip:iproute2 tc:iproute2 nft:nftables unshare:util-linux make:make; do
    command -v "${pair%:*}" >/dev/null || missing+=("${pair#*:}")
done
if [ ${#missing[@]} -gt 0 ]; then
    if ! command -v apt-get >/dev/null; then
        say "SKIPPED: no ${missing[*]} here"
        exit 3
    fi
    say "installing ${missing[*]}"
    apt-get -q update
    apt-get -q install -y --no-install-recommends "${missing[@]}"
fi

cd "$root"
bin=$("$here/../programs.sh")
status=0
# Runs a plan. A failure ends the script; a skipped plan only sets the exit code.
plan() {
    say "== $*"
    local code=0
    "$bin/cluster" "$@" || code=$?
    case $code in 0) ;; 3) status=3 ;; *) exit "$code" ;; esac
}
if [ "${1:-}" = --roll ]; then
    if ! commit=$(git rev-parse --quiet --verify "${2:-$PREVIOUS}^{commit}"); then
        say "SKIPPED the roll: this clone has no commit ${2:-$PREVIOUS}"
        exit 3
    fi
    old=$(realpath "$target")/previous/$commit
    if [ ! -x "$old/target/debug/etcd" ]; then
        mkdir -p "$old"
        git archive "$commit" | tar -x -C "$old"
        (cd "$old" && CARGO_PROFILE_DEV_OPT_LEVEL=0 CARGO_PROFILE_DEV_DEBUG=0 cargo build --locked --target-dir target --package etcd)
    fi
    plan roll --from "$old/target/debug/etcd" --to "$bin/etcd"
    exit $status
fi
if [ "${1:-}" = --auto ]; then
    "$here/../conformance/oracles.sh" --current
    programs=(--server "$bin/etcd" --etcdctl "$bin/etcdctl" --go "$oracle")
    # Both plans mostly wait for timeouts, so they run side by side.
    trap wait EXIT
    plan auto-mixed "${programs[@]}" &
    plan auto "${programs[@]}" --rounds "${2:-20}"
    wait $!
    plan auto-rivals "${programs[@]}"
    plan auto-life "${programs[@]}" --etcdutl "$bin/etcdutl"
    exit $status
fi
if [ "${1:-}" = --doctor ]; then
    "$here/../conformance/oracles.sh" --current
    trap wait EXIT
    plan doctor --server "$oracle/etcd" --quorate "$bin/quorate" --rounds "${2:-100}" --dir "$target/cluster/go" &
    plan doctor --server "$bin/etcd" --quorate "$bin/quorate" --rounds "${2:-100}"
    wait $!
    exit $status
fi
if [ "${1:-}" = --failover ]; then
    if ! command -v go >/dev/null; then
        say "SKIPPED the failover drill: no Go"
        exit 3
    fi
    "$here/../conformance/oracles.sh" --current
    client=$(realpath -m "$target/drill")
    CGO_ENABLED=0 go -C "$here/../conformance" build -mod=mod -o "$client" ./drill
    plan failover --server "$bin/etcd" "$oracle/etcd" --client "$client" --rounds "${2:-20}"
    exit $status
fi
if [ "${1:-}" = --damage ]; then
    with_go=(--go "$oracle")
    "$here/../conformance/oracles.sh" --current || status=$?
    case $status in
        0) ;;
        3) say "SKIPPED the damages beside Go members"; with_go=() ;;
        *) exit $status ;;
    esac
    plan damage --server "$bin/etcd" --etcdctl "$bin/etcdctl" "${with_go[@]}" --rounds "${2:-100}"
    exit $status
fi
plan runbook --server "$bin/etcd" --etcdctl "$bin/etcdctl"
plan corruption --server "$bin/etcd"
plan faults --server "$bin/etcd" --etcdctl "$bin/etcdctl" --rounds 50
if [ $# = 0 ]; then "$here/../conformance/oracles.sh" || [ $? = 3 ]; fi
if [ -x "$go/etcd" ] && [ -x "$go/3.4/etcd" ] && [ -x "$go/3.5/etcd" ] && [ -x "$go/last-release/etcd" ]; then
    plan mixed --ours "$bin/etcd" --go "$go"
    plan restricted --ours "$bin/etcd" --go "$go"
else
    say "SKIPPED mixed clusters: no Go etcds in $go"
    status=3
fi
exit $status
