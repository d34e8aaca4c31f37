#!/bin/bash
# Drives Debian's Chromium through `quorate console`, on real members. Each case has its own network and process
# namespaces, and leaves its files in target/console/CASE. Exit code 3: skipped.
#
#   run.sh [CASE...]   by default all cases but the measurements
#
#   SCRIPT-SERVER      runs `SCRIPT.py SERVER DIRECTORY` with the server ours or go. The scripts:
#     views            uses every view, on three members with TLS and users; a failure leaves a screenshot
#     demo             plays each action of `quorate demo` as an ordinary user, and ends it in each way; only with ours
#     million          measures each view on a million keys; this needs QUORATE_PROFILE=release and an idle machine
#     cost             measures the CPU time that an open console costs the members; this needs the same
#
#   QUORATE_ONLY       the scenarios of `views` to run, or their files, such as "history writing"
#   QUORATE_SCALE      multiplies the keys of `million` and the time of `cost` (1)
#   QUORATE_ORACLE     the directory for Go's programs (tests/conformance/oracles.sh)
set -euo pipefail
cd "$(dirname "$0")/../.."
PLAYWRIGHT=1.66.1 AXE=4.14.1
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
oracle=${QUORATE_ORACLE:-$target/oracle} venv=$target/console/playwright-$PLAYWRIGHT axe=$target/console/axe-$AXE
[ $# != 0 ] || set -- views-{ours,go} demo-ours
for name; do
    [[ $name =~ ^(views|million|cost)-(ours|go)$|^demo-ours$ ]] || { echo "console: no case '$name'" >&2; exit 2; }
done

skip() {
    echo "console: SKIPPED: this needs $1"
    exit 3
}
if [ "$(id -u)" != 0 ] || ! unshare --net --pid --fork true; then skip "root and namespaces"; fi
packages=(chromium iproute2 openssl python3 python3-venv)
command -v npm >/dev/null || packages+=(npm)
if ! dpkg -s "${packages[@]}" >/dev/null 2>&1; then
    { apt-get -q update && apt-get -q install -y --no-install-recommends "${packages[@]}"; } >/dev/null ||
        skip "Debian's ${packages[*]}"
fi
if [ ! -x "$venv/bin/playwright" ]; then
    { /usr/bin/python3 -m venv "$venv" && timeout 600 "$venv/bin/pip" install -q "playwright==$PLAYWRIGHT"; } ||
        skip "playwright from PyPI"
fi
export QUORATE_AXE=$axe/node_modules/axe-core/axe.min.js
if [ ! -f "$QUORATE_AXE" ]; then
    timeout 600 npm install --silent --no-save --ignore-scripts --no-audit --prefix "$axe" "axe-core@$AXE" ||
        skip "axe-core from npm"
fi
[[ "$* " != *"-go "* ]] || tests/conformance/oracles.sh --current || skip "Go etcd"
bin=$(tests/programs.sh)

run_case() {
    local dir=$target/console/$1 server=$oracle/etcd begun=$SECONDS
    [[ $1 = *-go ]] || server=$bin/etcd
    rm -rf "$dir" && mkdir -p "$dir"
    if PATH=$bin:$PATH PYTHONPATH=tests/kit/python timeout -k 10 1800 \
        unshare --net --pid --fork --kill-child --mount-proc bash -ec 'ip link set lo up; "$@"' - \
        "$venv/bin/python" -Bu "tests/console/${1%-*}.py" "$server" "$dir" >"$dir/log" 2>&1; then
        [[ $1 = views-* ]] || head -n -1 "$dir/log"
        printf 'ok      %-14s %4d s  %s\n' "$1" $((SECONDS - begun)) "$(tail -n 1 "$dir/log")"
    else
        tail -n 60 "$dir/log"
        printf 'FAILED  %-14s %4d s  see %s\n' "$1" $((SECONDS - begun)) "$dir"
        return 1
    fi
}
# A browser and three members fill two cores, so the cases run one after another.
status=0
for name; do run_case "$name" || status=1; done
exit $status
