#!/bin/bash
# Compares our proxies with Go's, both in front of the same members:
#
#   run.sh <directory with Go's etcd> <our etcd> <recorded> <first of a hundred free ports> <directory>
#
# First it compares exit codes and output, except help texts, for the command lines of lines.txt. Then it records the
# responses to the scripts of tests/recorded through Go's proxy, and expects them through ours.
set -u
oracle=$1/etcd ours=$2 recorded=$3 port=$4 work=$5
here=$(cd "$(dirname "$0")" && pwd)
scripts=$here/../../recorded/scripts
mkdir -p "$work/scripts"
status=0

# Prints a proxy's output for a command line, without log lines and without the usage text that accompanies an error.
say() {
    timeout 10 "$1" "${@:2}" >"$work/out" 2>"$work/err" </dev/null
    echo "exit $?"
    # The first line of the help has our own wording.
    sed '/^Usage:/,$d; /related command$\|in front of members$/d' "$work/out"
    grep -v '^{' "$work/err" | awk '/^Usage:/ { usage = 1 } !usage { print } { last = $0 } END { if (usage) print last }'
}
lines=0
while read -r line; do
    case $line in '' | '#'*) continue ;; esac
    lines=$((lines + 1))
    eval "words=($line)"
    say "$oracle" "${words[@]}" >"$work/go.txt"
    say "$ours" "${words[@]}" >"$work/ours.txt"
    diff -U 9 --label "go: $line" --label ours "$work/go.txt" "$work/ours.txt" || status=1
done <"$here/lines.txt"
echo "$lines command lines"
# Go's proxy exits with 0 for an unknown subcommand.
say "$ours" grpc-proxy foo | grep -x 'exit 1' || status=1

export QUORATE_MEMBER_ETCD=$oracle QUORATE_PROXY_ETCD
cp "$here/watch.txt" "$work/scripts/"
for name in put range txn compact lease auth maintenance; do
    # Go's proxy crashes on a transaction with an empty operation, so those requests are left out.
    awk -v RS= -v ORS='\n\n' '!/KV\/Txn success \{ (request_txn \{ success \{ \} \} )?\}/' "$scripts/$name.txt" >"$work/scripts/$name.txt"
done
run() { "$recorded" --server "$here/behind.sh" --port "$port" --dir "$work/data" "$@" "$work"/scripts/*.txt; }
QUORATE_PROXY_ETCD=$oracle
run --rewrite >"$work/recorded.log" 2>&1 || { cat "$work/recorded.log"; exit 1; }
QUORATE_PROXY_ETCD=$ours
run >"$work/compared.log" || status=1
cat "$work/compared.log"
[ $status = 0 ] || { echo "the proxies differ"; exit 1; }
echo "$lines command lines and $(awk 'END { print $(NF - 3) }' "$work/compared.log") steps of scripts, no difference"
