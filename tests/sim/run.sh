#!/bin/bash
# Thousands of seeds of both simulations, on two threads: tests/sim/run.sh [FROM..TO [FROM..TO]]; the second range is
# for lying disks, liveness, mistakes and returns. Prints the number of each seed that fails and how to replay it, and ends with status 1 then.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
programs=$("$here/../programs.sh")
status=0
"$programs/sim" --seeds "${1:-0..10000}" --jobs 2 || status=1
for voters in 3 5; do
    "$programs/sim" --lying $voters --seeds "${2:-${1:-0..3000}}" --jobs 2 || status=1
done
"$programs/sim" --liveness --seeds "${2:-${1:-0..3000}}" --jobs 2 || status=1
"$programs/sim" --mistakes --seeds "${2:-${1:-0..3000}}" --jobs 2 || status=1
"$programs/sim" --returns --seeds "${2:-${1:-0..3000}}" --jobs 2 || status=1
"$programs/sim" --auto --seeds "${1:-0..20000}" --jobs 2 || status=1
exit "$status"
