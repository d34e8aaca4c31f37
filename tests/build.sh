#!/bin/bash
# Fills target/programs, the folder of programs that the system tests take. setup.sh installs the compilers.
#
#   build.sh [PART...]   `checked` by default
#
#   checked    checked/ gets our four programs with failpoints, assertions and overflow checks. bin/ gets them too, and the drills.
#   clients    bin/ gets the drills that are written in Go, the Rust client, and bolt's comparison with Go.
#   fuzzers    bin/ gets `fuzz`.
#   previous   previous/ gets the packages of the last release.
#   packages   packages/ gets those of this commit, which packages.commit names. Their programs replace the four in bin/.
#              It takes the variables of packaging/build.sh. To build with other values, delete packages.commit.
#   kit        bin/ gets only `kit` and `recorded`, for a folder that comes from a machine of the other architecture.
set -euo pipefail
cd "$(dirname "$0")/.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
out=$target/programs
PATH=$target/tools/cargo-fuzz/bin:$PATH

# CONTRIBUTING.md says when this moves.
LAST_RELEASE=9f5faf68

fail() {
    echo "build: $*" >&2
    exit 1
}

# A program that is running cannot be overwritten, but it can be replaced.
put() { cp --remove-destination "$@"; }

part_checked() {
    cargo build --workspace --bins --locked --profile ci --features etcd/failpoints
    put "$target"/ci/{etcd,etcdctl,etcdutl,quorate} "$out/checked"
    put --link "$out"/checked/* "$out/bin"
    put "$target"/ci/{bench,beside,cluster,crash,hostile,kit,power,recorded,secure,sim} "$out/bin"
}

part_kit() {
    cargo build --locked --package kit --package recorded --bin kit --bin recorded
    put "$target"/debug/{kit,recorded} "$out/bin"
}

part_clients() {
    local tests
    # `certificates` must judge as etcd's release does, so these programs have the oracles' Go.
    local -x GOTOOLCHAIN
    GOTOOLCHAIN=go$(<tests/conformance/go-version)
    CGO_ENABLED=0 go -C tests/conformance build -o "$out/bin" ./drill ./mix ./once
    CGO_ENABLED=0 go -C tests/conformance/certificates build -o "$out/bin" .

    cargo build --locked --manifest-path tests/conformance/rust-client/Cargo.toml --target-dir "$target/rust-client"
    put "$target/rust-client/debug/rust-client" "$out/bin"

    tests=$(cargo test --locked --profile ci --package bolt --test it --no-run --message-format json-render-diagnostics |
        jq -r 'select(.target.name == "it") | .executable')
    put "$tests" "$out/bin/bolt-tests"
}

# The fuzzed crates have no unsafe code, and without a sanitizer a stable compiler is enough.
part_fuzzers() {
    local triple
    triple=$(rustc --print host-tuple)
    cargo fuzz build --fuzz-dir tests/fuzz --sanitizer none --features engine --target "$triple" --target-dir "$target/fuzz"
    put "$target/fuzz/$triple/release/fuzz" "$out/bin"
}

# The upgrades test formats and protocols, which optimization does not change.
part_previous() {
    local source=$target/previous
    ! grep -qsxF $LAST_RELEASE "$out/previous/commit" || return 0
    rm -rf "$source"
    git clone --quiet --no-checkout . "$source"
    git -C "$source" checkout --quiet --detach $LAST_RELEASE
    # That release's script takes the first gcc for the distribution's.
    CARGO_PROFILE_DIST_OPT_LEVEL=0 CARGO_PROFILE_DIST_LTO=off CARGO_PROFILE_DIST_CODEGEN_UNITS=16 CARGO_TARGET_DIR=$source/target \
        PATH=$(dirname "$(command -v cargo)"):/usr/bin:$PATH "$source/packaging/build.sh" --native "$out/previous"
    echo $LAST_RELEASE >"$out/previous/commit"
    rm -rf "$source"
}

# A mended test must meet the same packages, so they are built again only for other product code.
part_packages() {
    local commit
    [ -z "$(git status --porcelain -- ':!.ci/results' ':!tests/conformance/results.md')" ] ||
        fail "the packages must name their commit; commit your changes first"
    if [ ! -f "$out/packages.commit" ] || [ "$(.ci/product "$(<"$out/packages.commit")")" != "$(.ci/product HEAD)" ]; then
        commit=$(git rev-parse HEAD)
        rm -f "$out/packages.commit"
        # Some crates, such as age, embed the commit's date. Cargo would keep an earlier one, and a second build would differ.
        rm -rf "$target"/*-linux-gnu/dist
        # Without PROTOC, the build of the crate raft may execute a prebuilt protoc from another crate.
        PROTOC=protoc RUSTUP_TOOLCHAIN=$(<packaging/rust-version) packaging/build.sh "$out/packages"
        echo "$commit" >"$out/packages.commit"
    fi
    # The drills resolve symbolic links, and the program would lose its name.
    put --link --dereference "$out"/packages/bin/* "$out/bin"
}

for part; do
    declare -F "part_$part" >/dev/null || fail "there is no part '$part'; the top of tests/build.sh lists them"
done
mkdir -p "$out"/{bin,checked}
# With this file, `.ci/run build` vouches that all parts have the same product code.
[ "$*" = kit ] || rm -f "$out/commit"
for part in "${@:-checked}"; do "part_$part"; done
