#!/bin/bash
# Builds the oracles (the Go programs that Quorate is compared with) into target/oracle: the etcd release that go.mod
# pins, its tools, and the neighbouring releases. `oracles.sh common` builds only the named test suites of etcd.
# NAME.release records the release that NAME was built from, and a program of another release is rebuilt. Without Go,
# missing programs are skipped with a message and exit code 3. `oracles.sh --current` builds only etcd and etcdctl.
#
#   target/oracle/{etcd,etcdctl,etcdutl,etcd-dump-db} built from the module cache, versions pinned by go.mod and go.sum
#   target/oracle/{3.4,3.5}/{etcd,etcdctl[,etcdutl]} Debian bookworm, trixie
#
#   target/oracle/{common,e2e}.test                etcd's own end-to-end tests
#   target/oracle/{common,e2e}-proxy.test          the same through a proxy
#   target/oracle/robustness.test                  etcd's fault injection and linearizability tests
#   target/oracle/etcd-gofail                      the Go member of those tests
#   target/oracle/last-release/etcd                3.6, for mixed clusters
#   target/oracle/next-release/etcd                3.8, for data that is downgraded
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
out=${QUORATE_ORACLE:-${CARGO_TARGET_DIR:-$root/target}/oracle}
mkdir -p "$out"
out=$(cd "$out" && pwd)
# Concurrent runs would write the same files.
exec 9<"$out"
flock 9

status=0
say() { echo "oracles: $*"; }

# compile NAME MODULE PACKAGE GO-COMMAND...: builds NAME from the release that MODULE/go.mod pins, unless it is up to date.
compile() {
    local name=$1 module=$here/$2 package=$3 release
    shift 3
    release=$(awk '$1 == "go.etcd.io/etcd/server/v3" { print $2 }' "$module/go.mod")
    if [ -x "$out/$name" ] && grep -qsxF "$release" "$out/$name.release"; then
        say "$name $release is there"
    elif command -v go >/dev/null; then
        (cd "$module" && CGO_ENABLED=0 go "$@" -mod=mod -o "$out/$name.new" "$package")
        mv "$out/$name.new" "$out/$name"
        echo "$release" >"$out/$name.release"
        say "built $name $release from $package"
    elif [ -x "$out/$name" ]; then
        say "$out/$name was not built from $release, and there is no Go to rebuild it"
        exit 1
    else
        say "SKIPPED $name $release: no Go here"
        status=3
    fi
}

# build NAME PACKAGE [MODULE]: a program.
build() { compile "$1" "${3:-.}" "$2" build; }

# suite NAME PACKAGE [TAGS]: a test program.
suite() { compile "$1" . "$2" test -c -tags "${3:-e2e}"; }

# debian RELEASE VERSION DIR: unpacks etcd-server and etcd-client of a Debian release without installing them. It uses
# the machine's Debian mirror, but a private apt directory, so that the machine's package lists stay unchanged.
debian() {
    local release=$1 version=$2 dir=$out/$3
    if [ -x "$dir/etcd" ] && [ -x "$dir/etcdctl" ]; then say "Debian $version is there"; return; fi
    local apt=$out/apt-$release mirror
    mirror=$(apt-get --print-uris update | sed -n "s|^'\(.*/debian\)/dists/.*|\1|p" | head -1)
    [ -n "$mirror" ] || { say "SKIPPED Debian $version: apt's sources name no Debian archive"; status=3; return; }
    mkdir -p "$apt"/{lists/partial,cache/archives/partial,etc/preferences.d,deb}
    : > "$apt/status"
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $release main" > "$apt/etc/sources.list"
    local options=(-o "Dir::Etc::sourcelist=$apt/etc/sources.list" -o Dir::Etc::sourceparts=- -o Dir::Etc::preferences=-
        -o "Dir::Etc::preferencesparts=$apt/etc/preferences.d" -o "Dir::State::lists=$apt/lists"
        -o "Dir::State::status=$apt/status" -o "Dir::Cache=$apt/cache" -o APT::Sandbox::User=root
        -o APT::Update::Post-Invoke-Success::= -o Acquire::Languages=none)
    apt-get -q "${options[@]}" update
    (cd "$apt/deb" && apt-get -q "${options[@]}" download etcd-server etcd-client)
    rm -rf "$apt/root"
    for deb in "$apt"/deb/*.deb; do dpkg -x "$deb" "$apt/root"; done
    mkdir -p "$dir"
    cp "$apt"/root/usr/bin/etcd* "$dir/"
    case $("$dir/etcd" --version) in
        "etcd Version: $version"*) ;;
        *) say "Debian $release has not $version"; return 1 ;;
    esac
    rm -rf "$apt"
    say "Debian $version from $release: $(ls "$dir" | tr '\n' ' ')"
}

if [ "$*" = --current ]; then
    build etcd go.etcd.io/etcd/server/v3
    build etcdctl go.etcd.io/etcd/etcdctl/v3
    exit $status
fi
build last-release/etcd go.etcd.io/etcd/server/v3 last-release
if [ $# != 0 ]; then
    for name in "$@"; do
        case $name in
            *-proxy) suite "$name.test" "go.etcd.io/etcd/tests/v3/${name%-proxy}" 'e2e cluster_proxy' ;;
            *) suite "$name.test" "go.etcd.io/etcd/tests/v3/$name" ;;
        esac
        [ "$name" != robustness ] || build etcd-gofail ./suites/gofail
    done
    exit $status
fi
if command -v apt-get >/dev/null && command -v dpkg >/dev/null; then
    debian bookworm 3.4.23 3.4
    debian trixie 3.5.16 3.5
else
    say "SKIPPED Debian's 3.4.23 and 3.5.16: no apt-get here"
    status=3
fi
build etcd go.etcd.io/etcd/server/v3
build etcdctl go.etcd.io/etcd/etcdctl/v3
build etcdutl go.etcd.io/etcd/etcdutl/v3
build etcd-dump-db go.etcd.io/etcd/v3/tools/etcd-dump-db
build next-release/etcd go.etcd.io/etcd/server/v3 next-release
exit $status
