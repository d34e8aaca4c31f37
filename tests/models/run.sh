#!/bin/bash
# Runs the searches that the models list in their first comments. It needs gcc and spin, which `tests/setup.sh models` installs.
#
#   run.sh              all searches, QUORATE_JOBS (2) at a time
#   run.sh MODEL        those of MODEL.pml
#   run.sh MODEL WORD   those whose row has this word, each with the story of its counterexample
#
# A row is `// search SETTINGS | reaches LANDMARK...` or `// search SETTINGS | breaks PROMISE`. The first kind must visit
# every state and keep every promise. The second kind must find a state that breaks this promise.
set -euo pipefail
cd "$(dirname "$0")"

export MEGABYTES_MAX=3000 DEPTH_MAX=1000000 SECONDS_MAX=600

# Prints what is wrong with the output of a search, if anything.
judge() {
    local output=$1 kind=$2 name
    shift 2
    for name in "$@"; do
        grep -qx "$kind $name" "$output" || echo "no state $kind $name"
    done
    if [ "$kind" != breaks ]; then
        grep -q 'errors: 0$' "$output" || echo "the search has found an error, or has not ended"
        if grep -Eq 'Search not completed|search depth too small' "$output"; then echo "the search is incomplete"; fi
    fi
}

# Takes a row as `MODEL SETTINGS | EXPECTATION`.
search() {
    local model settings expectation problems states optimization=-O1
    read -ra settings <<<"${1%|*}"
    read -ra expectation <<<"${1#*|}"
    model=${settings[0]}.pml
    settings=("${settings[@]:1}")
    work=$(mktemp -d)
    trap 'rm -r "$work"' EXIT
    cp "$model" ./*.h "$work"
    cd "$work"
    # Most planted faults are found in less time than optimizing takes.
    [ "${expectation[0]}" != breaks ] || optimization=-O0
    spin "${settings[@]/#/-D}" -a "$model"
    gcc -w $optimization -DSAFETY -DNOFAIR -DNOREDUCE -DPRINTF -DMEMLIM="$MEGABYTES_MAX" -o pan pan.c
    # -E: a model ends when its bounds are used up, which is no deadlock.
    if timeout "$SECONDS_MAX" ./pan -E -n -m"$DEPTH_MAX" | awk '!seen[$0]++' >output; then
        problems=$(judge output "${expectation[@]}")
    else
        problems="the search has crashed or timed out, with exit code $?"
    fi
    states=$(awk '/states, stored/ { printf "%d", $1 }' output)
    if [ -f "$model.trail" ] && [ -n "$problems$WORD" ]; then
        spin "${settings[@]/#/-D}" -DSTORY -t -T -B "$model" || echo "the story cannot be replayed to its end"
    fi
    if [ -n "$problems" ]; then
        cat output
        printf 'FAILED %s\n%s\n' "$1" "$problems"
        return 1
    fi
    printf 'ok %9d states %3d s  %s\n' "$states" "$SECONDS" "$1"
}

if ! command -v spin >/dev/null; then
    echo "models: spin is missing; run tests/setup.sh models" >&2
    exit 1
fi

export WORD=${2:-}
export -f search judge
rows=$(grep -H '^// search ' -- *.pml | sed 's|\.pml:// search||' | tr -s ' ' | grep -- "^${1:+$1 }" | grep -F -- "$WORD") || {
    echo "models: no search matches '$*'" >&2
    exit 2
}
xargs -d '\n' -n 1 -P "${QUORATE_JOBS:-2}" bash -euo pipefail -c 'search "$@"' - <<<"$rows" || exit 1
echo "models: all $(wc -l <<<"$rows") searches are as expected, after $SECONDS s"
