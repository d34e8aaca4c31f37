#!/bin/bash
# Builds a commit with packaging/build.sh a second time, and compares the program, the Debian package, the
# image, the chart and the SBOM byte for byte. The builds differ in path, time, time zone, locale and umask. They share the
# toolchain and the downloaded crates. After a failure the second stays in target/reproducible.
#
#   reproducible.sh COMMIT PACKAGES    PACKAGES has the first build
set -euo pipefail
commit=$1 first=$(realpath "$2")
cd "$(dirname "$0")/.."
RUSTUP_TOOLCHAIN=$(<packaging/rust-version)
export RUSTUP_TOOLCHAIN

dir=$(realpath -m "${CARGO_TARGET_DIR:-target}/reproducible")
second=$dir/second/with-a-longer-path
rm -rf "$dir"

# build DIRECTORY UMASK VARIABLE=VALUE...: builds a fresh checkout, without a compiler cache.
build() (
    umask "$2"
    git init --quiet "$1"
    git -C "$1" fetch --quiet --depth 1 "$PWD" "$commit"
    git -C "$1" checkout --quiet --detach FETCH_HEAD
    env "${@:3}" RUSTC_WRAPPER= CARGO_TARGET_DIR="$1/target" "$1/packaging/build.sh"
)
# The first build's results tell which variables it had.
maintainer=$(dpkg-deb --field "$first"/*_"$(dpkg --print-architecture)".deb Maintainer)
name=$(tar -xOf "$first"/quorate-*.tgz quorate/values.yaml | sed -n 's|^  repository: "\(.*\)/etcd"$|\1|p')
site=$(tar -xOf "$first"/quorate-*.tgz quorate/alerts/alerts.yaml | sed -n 's|.*runbook_url: \(http.*\)/recovery\.html.*|\1|p' | uniq)
build "$second" 077 TZ=Pacific/Kiritimati LC_ALL=C.UTF-8 "MAINTAINER=$maintainer" "PUBLISHED_NAME=$name" REGISTRY= "MANUAL_URL=$site"

fail() { echo "reproducible: FAILED: $*" >&2; exit 1; }
diff --recursive --brief --no-dereference "$first" "$second/target/packages" || fail "the builds differ"
# Both builds share Cargo's home, so the comparison cannot see that path.
if grep -qF "${CARGO_HOME:-$HOME/.cargo}/registry" "$first/bin/quorate"; then
    fail "the program contains the path of Cargo's home"
fi
cat "$first/SHA256SUMS"
rm -rf "$dir"
echo "reproducible: both builds of $commit are identical"
