#!/bin/bash
# Builds the oracles (the Go programs that Quorate is compared with) into target/oracle: the etcd release that go.mod
# pins, its tools, and the neighbouring releases. `oracles.sh common` builds only the named test suites of etcd.
# NAME.release records the release that NAME was built from, and a program of another release is rebuilt. It needs Go,
# and micromamba for 3.4. `oracles.sh --current` builds only etcd and etcdctl.
#
#   target/oracle/{etcd,etcdctl,etcdutl,etcd-dump-db} built from the module cache, versions pinned by go.mod and go.sum
#   target/oracle/{3.4,3.5}/{etcd,etcdctl[,etcdutl]} from conda-forge, and from the Go modules
#
#   target/oracle/{common,e2e}.test                etcd's own end-to-end tests
#   target/oracle/{common,e2e}-proxy.test          the same through a proxy
#   target/oracle/robustness.test                  etcd's fault injection and linearizability tests
#   target/oracle/sources/tests                    a link to the sources, whose files those tests read
#   target/oracle/etcd-gofail                      the Go member of those tests
#   target/oracle/last-release/etcd                3.6, for mixed clusters
#   target/oracle/next-release/etcd                3.8, for upgrades and downgrades
#   target/oracle/bolt-oracle                      reads and writes database files with bbolt
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
out=${QUORATE_ORACLE:-${CARGO_TARGET_DIR:-$root/target}/oracle}
mkdir -p "$out"
out=$(cd "$out" && pwd)
# Concurrent runs would write the same files.
exec 9<"$out"
flock 9

# etcd's release is built with this Go, whose standard library decides a part of its behaviour. Go downloads it.
GOTOOLCHAIN=go$(<"$here/go-version")
export GOTOOLCHAIN

say() { echo "oracles: $*"; }

# compile NAME MODULE PACKAGE GO-COMMAND...: builds NAME from the release that MODULE/go.mod pins, unless it is up to date.
compile() {
    local name=$1 module=$here/$2 package=$3 release
    shift 3
    release=$(awk '$1 == "go.etcd.io/etcd/server/v3" { print $2 } $2 == "go.etcd.io/bbolt" { print $3 }' "$module/go.mod")
    if [ -x "$out/$name" ] && grep -qsxF "$release" "$out/$name.release"; then
        say "$name $release is there"
    else
        (cd "$module" && CGO_ENABLED=0 go "$@" -mod=mod -o "$out/$name.new" "$package")
        mv "$out/$name.new" "$out/$name"
        echo "$release" >"$out/$name.release"
        say "built $name $release from $package"
    fi
}

# build NAME PACKAGE [MODULE]: a program.
build() { compile "$1" "${3:-.}" "$2" build; }

# suite NAME PACKAGE [TAGS]: a test program.
suite() { compile "$1" . "$2" test -c -tags "${3:-e2e}"; }

# neighbour FOLDER VERSION [TOOL...]: etcd and these tools of another release. Its own go.mod fixes the dependencies, and Go's
# checksum database verifies them. The tags of 3.4 are no valid versions of a Go module, so that release comes from conda-forge.
neighbour() (
    dir=$out/$1
    if [ -x "$dir/etcd" ] && grep -qsxF "v$2" "$dir/etcd.release"; then say "$2 is there"; return; fi
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    cd "$work"
    if [[ $2 = 3.4.* ]]; then
        micromamba create -q -y --no-deps -p "$work/built" -c conda-forge "etcd=$2"
    else
        go mod init neighbour
        # The go.mod of a pre-release can name earlier versions of these.
        go mod edit -require=go.etcd.io/etcd/{api,client,client/pkg,pkg}"/v3@v$2"
        for name in server "${@:3}"; do
            go mod edit "-require=go.etcd.io/etcd/$name/v3@v$2"
            CGO_ENABLED=0 go build -mod=mod -o "built/bin/${name/server/etcd}" "go.etcd.io/etcd/$name/v3"
        done
    fi
    built/bin/etcd --version | grep -xF "etcd Version: $2"
    install -D -t "$dir" built/bin/etcd*
    echo "v$2" >"$dir/etcd.release"
    say "installed $2"
)

if [ "$*" = --current ]; then
    build etcd go.etcd.io/etcd/server/v3
    build etcdctl go.etcd.io/etcd/etcdctl/v3
    exit
fi
neighbour last-release 3.6.18
if [ $# != 0 ]; then
    for name in "$@"; do
        case $name in
            *-proxy) suite "$name.test" "go.etcd.io/etcd/tests/v3/${name%-proxy}" 'e2e cluster_proxy' ;;
            *) suite "$name.test" "go.etcd.io/etcd/tests/v3/$name" ;;
        esac
        [ "$name" != robustness ] || build etcd-gofail ./suites/gofail
    done
    mkdir -p "$out/sources"
    go -C "$here" mod download go.etcd.io/etcd/tests/v3
    ln -sfn "$(go -C "$here" list -mod=mod -m -f '{{.Dir}}' go.etcd.io/etcd/tests/v3)" "$out/sources/tests"
    exit
fi
build etcd go.etcd.io/etcd/server/v3
build etcdctl go.etcd.io/etcd/etcdctl/v3
build etcdutl go.etcd.io/etcd/etcdutl/v3
build etcd-dump-db go.etcd.io/etcd/v3/tools/etcd-dump-db
build bolt-oracle . ../../core/bolt/golden/oracle
neighbour next-release 3.8.0-alpha.0
neighbour 3.5 3.5.16 etcdctl etcdutl
neighbour 3.4 3.4.16
