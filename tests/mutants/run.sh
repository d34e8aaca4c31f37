#!/bin/bash
# Plants a seeded sample of cargo-mutants' faults in a copy of HEAD, one at a time, and runs the tests that guard each.
#
#   run.sh [SEED [AREA...]]   the seed (1), and names from areas.tsv (all)
#
# Prints a line for each mutant: area, verdict, mutant, and the guard that has failed. With QUORATE_ONLY=FILE, it tries
# the mutants that FILE names, one in a line, in place of a sample. A survivor may be harmless, so it is no failure.
set -euo pipefail
cd "$(dirname "$0")/../.."
seed=${1:-1} areas=("${@:2}") tables=$PWD/tests/mutants only=${QUORATE_ONLY:+$(realpath -e "$QUORATE_ONLY")}
[[ $seed =~ ^[0-9]+$ ]] || { echo "mutants: '$seed' is no seed" >&2; exit 2; }
[ ${#areas[@]} != 0 ] || mapfile -t areas < <(grep -v '^#' "$tables/areas.tsv" | cut -f 1)
hash cargo-mutants jq patch || { echo "mutants: this needs cargo-mutants, jq and patch" >&2; exit 1; }

work=$(realpath -m "${CARGO_TARGET_DIR:-target}/mutants")
mkdir -p "$work/tree" "$work/logs"
exec 9>"$work/lock"
flock -n 9 || { echo "mutants: another run uses $work" >&2; exit 2; }
# This also undoes the mutant of an interrupted run. Unchanged files keep their times, and so their builds.
GIT_INDEX_FILE=$work/index git --work-tree="$work/tree" read-tree --reset -u HEAD
cd "$work/tree"
export CARGO_TARGET_DIR=$work/build CARGO_INCREMENTAL=1
export RUST_BACKTRACE=0 RUST_TEST_THREADS=1 PROPTEST_MAX_SHRINK_ITERS=0 PROPTEST_DISABLE_FAILURE_PERSISTENCE=1

# Prints the other columns of the row of TABLE that begins with NAME.
row() { grep "^$2"$'\t' "$tables/$1.tsv" | cut -f 2-; }

# Runs a guard up to its first failure, within SECONDS and 8 GiB. RUSTC_BOOTSTRAP unlocks --fail-fast on stable Rust.
run_guard() {
    local words runner="timeout --foreground $1 prlimit --core=0 --as=$((8 << 30)) env RUSTC_BOOTSTRAP=1"
    read -ra words <<<"$(row guards "$2")"
    cargo --config "target.'cfg(unix)'.runner='$runner'" test --locked "${words[@]}" \
        -Zunstable-options --fail-fast --report-time </dev/null >"$log" 2>&1
}

# Checks that the guards pass without a mutant, and gives each a time limit.
declare -A limits
check_guards() {
    log=$work/logs/baseline
    for guard in "${guards[@]}"; do
        [ -z "${limits[$guard]:-}" ] || continue
        if ! run_guard 900 "$guard" || grep -q '^running 0 tests' "$log"; then
            echo "mutants: FAILED without a mutant: $guard; see $log" >&2
            exit 1
        fi
        limits[$guard]=$(awk '/^test result/ { seconds += $NF } END { print int(15 + 3 * seconds) }' "$log")
    done
}

# Sets `verdict`, and leaves the deciding guard in `guard`.
judge() {
    for guard in "${guards[@]}"; do
        run_guard "${limits[$guard]}" "$guard" && continue
        if [ $? = 124 ]; then verdict=timeout
        elif grep -q '^running [0-9]' "$log"; then verdict=caught
        else verdict=unviable
        fi
        return
    done
    verdict=survived guard=
}

# Prints a hash and the name of each mutant, ordered by the hash of the seed and the name.
draw() {
    jq -r '.[].name' "$work/mutants.json" | while read -r name; do
        if [ -z "$only" ] || grep -qxF "$name" "$only"; then
            echo "$(sha256sum <<<"$seed $name" | cut -c 1-12) $name"
        fi
    done | LC_ALL=C sort -u
}

: >"$work/verdicts"
for area in "${areas[@]}"; do
    IFS=$'\t' read -r left names globs < <(row areas "$area") || { echo "mutants: '$area' is no area" >&2; exit 2; }
    read -ra guards <<<"$names"
    read -ra files <<<"$globs"
    mapfile -t crates < <(printf '%s\n' "${files[@]}" | cut -d / -f 2 | sort -u)
    cargo mutants --list --json "${crates[@]/#/--package=}" "${files[@]/#/--file=}" >"$work/mutants.json"
    check_guards
    while [ "$left" != 0 ] && read -r hash name; do
        file=${name%%:*} log=$work/logs/$hash
        cp "$file" "$work/original"
        jq -r --arg name "$name" 'first(.[] | select(.name == $name)).diff' "$work/mutants.json" | patch -s "$file"
        judge
        cp "$work/original" "$file"
        [[ $verdict = unviable || -n $only ]] || left=$((left - 1))
        printf '%s\t%s\t%s\t%s\n' "$area" "$verdict" "$name" "$guard" | tee -a "$work/verdicts"
    done < <(draw)
done
cut -f 1,2 "$work/verdicts" | sort | uniq -c
echo "mutants: seed $seed took $((SECONDS / 60)) minutes; the tests' output is in $work/logs"
