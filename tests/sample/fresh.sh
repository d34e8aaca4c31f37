#!/bin/bash
# Runs the property tests at full size with new seeds, which it prints. `cargo test` always uses the same seed.
#
#   fresh.sh [ROUNDS]   each round has its own seed (3)
set -euo pipefail
cd "$(dirname "$0")/../.."
rounds=${1:-3}
[[ $rounds =~ ^[1-9][0-9]*$ ]] || { echo "fresh: '$rounds' is no number of rounds" >&2; exit 2; }

# Only a property test has parameters.
mapfile -t names < <(git grep -h -A 1 '^ *#\[test\]$' -- '*.rs' | sed -nE 's/^ *fn ([a-z0-9_]+)\(([^)].*)?$/\1/p' | sort -u)
[ ${#names[@]} != 0 ] || { echo "fresh: found no property test" >&2; exit 1; }

export QUORATE_FULL_SIZE=1
for _ in $(seq "$rounds"); do
    seed=$SRANDOM
    echo "fresh: seed $seed"
    if ! PROPTEST_RNG_SEED=$seed cargo test --workspace --locked --profile ci --quiet -- "${names[@]}"; then
        echo "fresh: FAILED; replay: QUORATE_FULL_SIZE=1 PROPTEST_RNG_SEED=$seed cargo test --workspace --profile ci NAME"
        exit 1
    fi
done
echo "fresh: ${#names[@]} property tests passed with $rounds seeds"
