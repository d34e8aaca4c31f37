#!/bin/bash
# Builds our programs for the test suites, and prints their directory. Arguments go to cargo.
#
#   QUORATE_PROFILE    ci by default, which checks assertions and overflows; a measurement needs release
#   QUORATE_PROGRAMS   a directory with this commit's programs, to use instead of building them
set -euo pipefail
[ -z "${QUORATE_PROGRAMS:-}" ] || exec realpath "$QUORATE_PROGRAMS"
cd "$(dirname "$0")/.."
profile=${QUORATE_PROFILE:-ci}
cargo build --workspace --bins --locked --profile "$profile" "$@" >&2
echo "$(cd "${CARGO_TARGET_DIR:-target}" && pwd)/${profile/#dev/debug}"
