#!/bin/bash
# Builds the commit HEAD with packaging/build.sh in two directories, and compares the program, the Debian package, the
# image, the chart and the SBOM byte for byte. The builds differ in path, time, time zone, locale and umask. They share the
# toolchain and the downloaded crates. After a failure both stay in target/reproducible. Exit code 3: skipped.
#
#   reproducible.sh            with the optimization of a release
#   reproducible.sh --quick    without optimization and LTO, so that two builds fit into the time of a CI run
set -euo pipefail
cd "$(dirname "$0")/../.."
case $* in
    '') ;;
    --quick)
        export CARGO_PROFILE_DIST_OPT_LEVEL=0 CARGO_PROFILE_DIST_LTO=off CARGO_PROFILE_DIST_CODEGEN_UNITS=16
        ;;
    *) echo "usage: reproducible.sh [--quick]" >&2; exit 2 ;;
esac
tests/packaging/require.sh

commit=$(git rev-parse HEAD)
dir=$(realpath -m "${CARGO_TARGET_DIR:-target}/reproducible")
first=$dir/first second=$dir/second/with-a-longer-path
rm -rf "$dir"

# build DIRECTORY UMASK VARIABLE=VALUE...: builds a fresh checkout, without a compiler cache.
build() (
    umask "$2"
    git init --quiet "$1"
    git -C "$1" fetch --quiet --depth 1 "$PWD" "$commit"
    git -C "$1" checkout --quiet --detach FETCH_HEAD
    env "${@:3}" RUSTC_WRAPPER= CARGO_TARGET_DIR="$1/target" "$1/packaging/build.sh" --native
)
build "$first" 022 TZ=UTC LC_ALL=C
build "$second" 077 TZ=Pacific/Kiritimati LC_ALL=C.UTF-8

fail() { echo "reproducible: FAILED: $*" >&2; exit 1; }
diff --recursive --brief --no-dereference {"$first","$second"}/target/packages || fail "the builds differ"
# Both builds share Cargo's home, so the comparison cannot see that path.
if grep -qF "${CARGO_HOME:-$HOME/.cargo}/registry" "$first/target/packages/bin/quorate"; then
    fail "the program contains the path of Cargo's home"
fi
cat "$first/target/packages/SHA256SUMS"
rm -rf "$dir"
echo "reproducible: both builds of $commit are identical"
