#!/bin/bash
# Compares our etcdctl with Go's. Each runs every line of a table against fresh Go servers. Differences in standard
# output, standard error and exit code are shown, after values that vary between runs are masked.
#
#   run.sh <directory with Go's etcd and etcdctl> <our etcdctl> <first of ten free ports> <table>
#
# commands.txt runs on one server, cluster.txt on three, the first of which leads. Both runs use the same addresses,
# so that cluster and member IDs, revisions and (of one server) terms must be equal.
# If NAME.diff lies beside a table NAME.txt, the two runs must differ in exactly that way.
set -u
oracle=${1:?directory of the Go binaries} ours=${2:?our etcdctl} port=$3 table=$4
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

client() { echo "127.0.0.1:$((port + 2 * $1 - 2))"; }

# Waits until a command succeeds.
await() {
    local tries=200
    until "$@" >/dev/null 2>&1; do
        tries=$((tries - 1))
        [ $tries -gt 0 ] || { echo "in vain: $*"; tail -n 3 "$work"/*.log; exit 2; }
        sleep 0.1
    done
}

ask() { "$oracle/etcdctl" --endpoints="$1" "${@:2}"; }
# Print an endpoint's member ID in hexadecimal or decimal, or its leader's ID in decimal.
hex_of() { ask "$1" endpoint status -w fields --hex | sed -n 's/^"MemberID" : //p'; }
id_of() { ask "$1" endpoint status -w json | sed -E 's/.*"member_id":([0-9]+).*/\1/'; }
leader_of() { ask "$1" endpoint status -w json | sed -E 's/.*"leader":([0-9]+).*/\1/'; }
first_leads() { [ "$(leader_of "$(client 1)")" = "$(id_of "$(client 1)")" ]; }

# Makes the first of several servers leader.
lead() {
    local n
    [ "$members" -gt 1 ] || return 0
    if ! first_leads; then
        local eps=
        for n in $(seq "$members"); do eps+=,$(client "$n"); done
        ask "${eps#,}" move-leader "$(hex_of "$(client 1)")" >/dev/null
        await first_leads
    fi
    # Members count as connected after five seconds, and the leader must query all of them for the cluster version.
    sleep 6
}

# Reads the initial members' IDs, which the table and the mask use.
learn() {
    local n
    : >"$work/names"
    for n in $(seq "$1"); do
        local hex
        hex=$(hex_of "$(client "$n")")
        export "ID$n=$hex"
        echo "s/$hex/@$n@/g;s/$(id_of "$(client "$n")")/@$n@/g" >>"$work/names"
    done
}

# In a cluster, more values vary: the IDs of added members, the term, and which member responds.
mask() {
    if [ "$members" = 1 ]; then "$here/mask.sh"; return; fi
    "$here/mask.sh" | sed -E -f "$work/names" | sed -E \
        -e 's/"raft_term":[0-9]+/"raft_term":<n>/g; s/"raftTerm":[0-9]+/"raftTerm":<n>/g' \
        -e 's/"RaftTerm" : [0-9]+/"RaftTerm" : <n>/; s/"member_id":"?@.@"?/"member_id":<id>/g; s/"MemberID" : @.@/"MemberID" : <id>/' \
        -e 's/, [0-9]+, [0-9]+, [0-9]+, (, |etcd)/, <n>, <n>, <n>, \1/; s/│ [0-9]+ │ [0-9]+ │ [0-9]+ │/│ <n> │ <n> │ <n> │/' \
        -e 's/(Member|"ID" :|"ID":|"id":|"member_id":|"MemberID" :|^|│) *"?([0-9a-f]{13,16}|[0-9]{17,20})"?\b/\1 <id>/g'
}

# Runs the table $2 with the etcdctl $1 and writes the masked outcome of each line to $3.
run_table() {
    export CTL=$1 EP EPS DEAD T=$work/scratch NEW
    EP=$(client 1) EPS=$(client 1),$(client 2),$(client 3)
    DEAD=127.0.0.1:$((port + (members == 1 ? 3 : 6))) NEW=http://127.0.0.1:$((port + 9))
    while IFS= read -r line; do
        case $line in '' | '#'*) continue ;; esac
        order() { cat; }
        if [ "${line#\~ }" != "$line" ]; then line=${line#\~ } && order() { tr '{,=' '\n\n\n' | tr -d '[]}"' | LC_ALL=C sort; }; fi
        (
            cd "$T" || exit
            etcdctl() { "$CTL" --endpoints="$EP" "$@"; }
            all() { "$CTL" --endpoints="$EPS" "$@"; }
            bare() { "$CTL" "$@"; }
            # The ID of the member that has not started.
            new() { "$CTL" --endpoints="$EP" member list | sed -n 's/, unstarted.*//p'; }
            export -f etcdctl all bare new
            timeout -k 1 20 bash -c "$line" >out 2>err </dev/null
            code=$?
            printf '$ %s\n' "$line"
            mask <out | order | sed -E "s/^/out| /"
            mask <err | sed -E "s/^/err| /"
            echo "exit $code"
        )
    done <"$2" >"$3"
}

# run_side ETCD ETCDCTL TABLE OUTCOME: runs the table against fresh servers. The tables set etcdctl's variables themselves.
run_side() {
    rm -rf "$work/scratch" && mkdir "$work/scratch"
    kit up --members "$members" --program "$1" --port "$port" --dir "$work" -- env -u ETCDCTL_ENDPOINTS \
        bash -uc "$(declare -p oracle port here work members; declare -f)"'
            lead; learn "$members"; run_table "$@"' - "${@:2}" || exit 2
}

members=1
[ "$(basename "$table")" != cluster.txt ] || members=3
run_side "$oracle/etcd" "$oracle/etcdctl" "$table" "$work/go"
run_side "$oracle/etcd" "$ours" "$table" "$work/ours"
if [ -e "${table%.txt}.diff" ]; then
    diff --unchanged-line-format='%L' --old-line-format='go:   %L' --new-line-format='ours: %L' "$work/go" "$work/ours" |
        diff -U 6 --label allowed --label found "${table%.txt}.diff" -
else
    diff -U 6 --label go --label ours "$work/go" "$work/ours"
fi
