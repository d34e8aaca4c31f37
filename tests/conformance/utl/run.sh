#!/bin/bash
# Compares our etcdutl with Go's. Each runs every line of commands.txt on the same files, and differences in standard
# output, standard error and exit code are shown. Then both servers start on both tools' results and must respond alike.
#
#   kit up -- run.sh ORACLES OUR_ETCDUTL OUR_ETCD
set -euo pipefail
oracle=$(realpath "$1") ours=$(realpath -s "$2") our_etcd=$(realpath -s "$3")
work=$KIT_DIR/work
here=$(cd "$(dirname "$0")" && pwd)
peer=http://127.0.0.1:$((${ETCDCTL_ENDPOINTS##*:} + 1))

ask() { "$oracle/etcdctl" "$@"; }

# serve ETCD DATA_DIR OPTION...: starts the member on that directory.
serve() { kit start 0 --program "$1" --flag "--data-dir=$2" "${@:3}"; }

# fill ETCD DATA_DIR: creates a member with some history, and stops it after its first disk snapshot.
fill() {
    local n
    serve "$1" "$2" --flag --snapshot-count=20
    {
        for n in $(seq 30); do ask put "key$n" "value $n"; done
        ask role add reader && ask role grant-permission reader readwrite a z && ask user add u:p && ask user grant-role u reader
        ask del key1 && ask compact 20 && ask put key2 again
        ask put leased x --lease "$(ask lease grant 5000 | cut -d ' ' -f 2)"
        # The cluster version is decided some seconds after the start.
        until ask endpoint status -w json | grep -q '"storageVersion":"3.[67]' || [ "$1" != "$oracle/etcd" ]; do sleep 0.2; done
    } >/dev/null
    [ -z "${3:-}" ] || ask snapshot save "$3" >/dev/null 2>&1
    kit stop 0
    # Make the preallocated log files sparse, so that copying them is quick.
    fallocate --dig-holes "$2"/member/wal/*.wal
}

prepare() {
    local files=$1
    fill "$oracle/etcd" "$files/data" "$files/saved.db"
    fill "$oracle/3.5/etcd" "$files/data35"
    cp "$here/../../../core/state/golden/etcd-3.4.23.db" "$files/old.db"
    cp "$files/saved.db" "$files/torn.db"
    printf x | dd of="$files/torn.db" bs=1 seek=9000 conv=notrunc status=none
    head -c 20 "$files/saved.db" >"$files/short.db"
    : >"$files/empty.db"
}

# Reduces log lines to level, message and fields, and drops the lines of Go's libraries.
mask() {
    sed -E -e 's/^[0-9T:-]{19}(Z|[+-][0-9:]+)\t([a-z]+)\t(bbolt\t)?[^\t]+:[0-9]+\t/log \2 \3/' \
        -e '/^log info bbolt/d; /^log [a-z]+ (Trimming|kvstore|restored last)/d' \
        -e '/^log info finished defrag/s/("current-db-size[a-z-]*"): ("[^"]*"|[0-9-]+)/\1: <size>/g' \
        -e 's/"took": "[^"]+"/"took": <time>/' -e 's/^([a-z-]+)\t.*/\1\t~/' \
        -e '/^\t.*\.(go|rs):[0-9]+$/d; /^(go\.etcd\.io|github\.com|main\.|runtime\.|utl::)[^ ]*$/d' |
        awk -f "$here/../usage.awk"
}

# run_table ETCDUTL OUTCOME
run_table() {
    export UTL=$1 ORACLE=$oracle SHOW=$here/show.py
    utl() { "$UTL" "$@"; }
    # Go has a separate program for this. Its protobuf library varies between one and two spaces after a field.
    dump() {
        if [ "$UTL" = "$ORACLE/etcdutl" ]; then "$ORACLE/etcd-dump-db" "$@"; else "$(dirname "$UTL")/quorate" dump-db "$@"; fi | tr -s ' '
    }
    show() { python3 "$SHOW" "$@" && sum "$1/member/snap/db"; }
    # Every bucket, key and value is in the hash.
    sum() { "$ORACLE/etcdutl" snapshot status "$1" -w json | sed -E 's/"totalSize":[0-9]+,//'; }
    export -f utl dump show sum
    while IFS= read -r line; do
        case $line in '' | '#'*) continue ;; esac
        rm -rf "$work/scratch"
        cp -a --sparse=always "$work/files" "$work/scratch"
        (
            cd "$work/scratch"
            code=0
            timeout -k 1 30 bash -c "$line" >../out 2>../err </dev/null || code=$?
            printf '$ %s\n' "$line"
            mask <../out | sed 's/^/out| /'
            mask <../err | sed 's/^/err| /'
            echo "exit $code"
        )
    done <"$here/commands.txt" >"$2"
}

# answers ETCD DATA_DIR: starts a server on a copy of the directory, and prints its members, keys and history.
answers() {
    rm -rf "$work/served"
    cp -a --sparse=always "$2" "$work/served"
    serve "$1" "$work/served"
    ask member list
    ask get '' --prefix -w fields | grep -v -e RaftTerm
    ask endpoint hashkv -w json | sed -E 's/"raft_term":[0-9]+//'
    ask put after restore
    kit stop 0
}

kit kill 0
rm -rf "$work"
mkdir -p "$work/files"
prepare "$work/files"
run_table "$oracle/etcdutl" "$work/go"
run_table "$ours" "$work/ours"
status=0 lines=$(grep -c '^\$ ' "$work/go") results=0
if diff -U 6 --label go --label ours "$work/go" "$work/ours"; then
    echo "$lines command lines, no difference"
else
    status=1
fi

# served NAME COMMAND...: runs the command with each tool as `utl`, and starts each server on each resulting directory.
served() {
    local name=$1 tool etcd first=
    shift
    for tool in "$oracle/etcdutl" "$ours"; do
        rm -rf "$work/scratch"
        cp -a --sparse=always "$work/files" "$work/scratch"
        (cd "$work/scratch" && "$tool" "$@" >/dev/null 2>&1) || { echo "$name: $tool fails"; status=1; }
        for etcd in $etcds; do
            answers "$etcd" "$work/scratch/$made" >"$work/answers"
            if [ -z "$first" ]; then
                first=1
                mv "$work/answers" "$work/first"
            elif ! diff -U 3 "$work/first" "$work/answers"; then
                echo "$name: made by $tool, served by $etcd"
                status=1
            fi
        done
    done
    results=$((results + 1))
    echo "$name: $(grep -c '"Key"' "$work/first") keys"
}
alone=(--name m0 --initial-cluster "m0=$peer" --initial-advertise-peer-urls "$peer" --data-dir made)
etcds="$oracle/etcd $our_etcd"
made=made served restored snapshot restore saved.db "${alone[@]}"
made=made served bumped snapshot restore saved.db "${alone[@]}" --bump-revision 1000 --mark-compacted
made=made served "restored from 3.4" snapshot restore old.db --skip-hash-check "${alone[@]}"
made=data served defragmented defrag --data-dir data
if [ -d "$work/files/data35" ]; then
    made=data35 served "migrated from 3.5" migrate --data-dir data35 --target-version 3.7
    etcds=$oracle/3.5/etcd
    "$ours" migrate --data-dir "$work/files/data35" --target-version 3.6 2>/dev/null
    made=data35 served "migrated back to 3.5" migrate --data-dir data35 --target-version 3.5
fi
[ $status = 0 ] || { echo "the two etcdutl programs differ"; exit 1; }
echo "$lines command lines, no difference; the results of $results restores, defragmentations and migrations are served alike"
