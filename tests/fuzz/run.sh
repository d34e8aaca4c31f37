#!/bin/bash
# Usage: run.sh [SECONDS [TARGET...]]
#
# Runs libFuzzer on the targets of src/lib.rs, by default on each for a minute. It starts from the seeds and from the
# corpus of earlier runs (target/fuzz/corpus). A failing input is saved in target/fuzz/broken; after fixing the bug, add
# the input to the seeds under a descriptive name. Needs a C++ compiler and `cargo install cargo-fuzz`.
set -euo pipefail
cd "$(dirname "$0")/../.."
seconds=${1:-60}
shift || true
target=${CARGO_TARGET_DIR:-target}/fuzz
host=$(rustc -vV | sed -n 's/^host: //p')

# The fuzzed crates have no unsafe code, and without a sanitizer a stable compiler is enough.
cargo fuzz build --fuzz-dir tests/fuzz --sanitizer none --features engine --target "$host" --target-dir "$target"

if [ $# -eq 0 ]; then
    set -- $(ls tests/fuzz/seeds)
fi
broken=()
for name in "$@"; do
    printf '\n== %s\n' "$name"
    mkdir -p "$target/corpus/$name" "$target/broken/$name"
    TARGET=$name "$target/$host/release/fuzz" -max_total_time="$seconds" -timeout=10 -rss_limit_mb=4096 -print_final_stats=1 \
        -artifact_prefix="$target/broken/$name/" "$target/corpus/$name" "tests/fuzz/seeds/$name" 2>&1 |
        grep -v '^#.*\(NEW\|REDUCE\|pulse\)' || broken+=("$name")
done
if [ ${#broken[@]} -gt 0 ]; then
    printf '\nbroken: %s\n' "${broken[*]}"
    exit 1
fi
