#!/bin/bash
# Shows how another release of Go etcd differs from the one that go.mod pins. It reads sources and builds nothing.
#
#   newer.sh [VERSION]   such as 3.7.5 or 3.8.0-alpha.0; the latest release by default
#
# Prints changed messages, flags, errors, metrics, failpoints, tests, dependencies and files, and writes the whole patch to
# target/conformance/newer.patch. Exit code 3 if a module could not be downloaded and was skipped.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
out=$(realpath -m "${CARGO_TARGET_DIR:-$here/../../target}/conformance")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$out" "$work"/{old,new}
# Outside any module, so that Go leaves go.sum alone.
cd "$work"

old=$(awk '$1 == "go.etcd.io/etcd/server/v3" { print $2 }' "$here/go.mod")
wanted=${1:+v${1#v}}
new=$(go list -m -f '{{.Version}}' "go.etcd.io/etcd/server/v3@${wanted:-latest}")
echo "etcd $old -> $new"

status=0
for module in api client client/pkg pkg server etcdctl etcdutl tests; do
    path=go.etcd.io/etcd/$module/v3
    if ! go mod download "$path@$old" "$path@$new"; then
        echo "SKIPPED $module: it could not be downloaded"
        status=3
        continue
    fi
    for side in old new; do ln -s "$(go env GOMODCACHE)/$path@${!side}" "$side/${module/\//-}"; done
done

# Runs diff or grep, for which exit code 1 is a result and no failure.
lenient() { "$@" || [ $? = 1 ]; }

section() {
    printf '\n== %s\n' "$1"
    grep . || echo "no change"
}

# changed FILES PATTERN: the matches that only one of the releases has.
changed() {
    local side
    for side in old new; do lenient grep -RhoP --include="$1" "$2" "$side" | tr -s ' \t' ' ' | sort -u >"$side.txt"; done
    lenient diff --unchanged-line-format= --old-line-format='- %L' --new-line-format='+ %L' old.txt new.txt
}

lenient diff -ruN -x go.sum -x '*.etcd' old new >"$out/newer.patch"
awk '/^diff / { shown = /\.proto$/; next } shown' "$out/newer.patch" | section "Messages and services"
changed '*.go' '\b(fs|flagSet|\w*Flags\(\))\.\K\w*VarP?\(.*".*|^\s+\K"[a-z0-9]+(-[a-z0-9]+)+",$|\w+:\s+\{Default:.*' \
    | section "Flags and feature gates"
changed '*.go' '\bErr\w+\s+= (status|errors)\..*' | section "Errors"
changed '*metrics.go' '\bName:\s+\K"\w+"' | section "Metrics"
changed '*.go' '// gofail: var \K\w+' | section "Failpoints"
changed '*_test.go' '^func \KTest\w+' | section "Tests"
changed go.mod '(go\.etcd\.io/(bbolt|raft/v3)|google\.golang\.org/(grpc|protobuf)) v\S+' | section "Dependencies"
git apply --numstat --allow-empty "$out/newer.patch" | awk '$3 !~ /(_test\.go|go\.mod)$/' | section "Files (lines added, removed)"
printf '\nThe whole patch is in %s\n' "$out/newer.patch"
exit $status
