#!/bin/bash
# Go's leader checks the hashes of compactions, in a database that Quorate would not hash by default. Member 0 is Go
# etcd, member 1 has the check too, and member 2 lacks it. Each round kills one of the two as it compacts.
#
#   kit up --members 3 -- compact-hash.sh GO-ETCD
set -euo pipefail
IFS=, read -ra urls <<<"$ETCDCTL_ENDPOINTS"
export ETCDCTL_COMMAND_TIMEOUT=60s
checking=(--flag --feature-gates=CompactHashCheck=true --flag --compact-hash-check-time=1s)

at() { ETCDCTL_ENDPOINTS=${urls[$1]} etcdctl "${@:2}"; }
field() { awk -v name="\"$1\"" '$1 == name { print $3 }'; }
fail() { echo "$*"; exit 1; }
# await MEMBER COUNT PATTERN: waits until that many lines of the member's log match.
await() {
    for _ in $(seq 600); do
        [ "$(grep -c "$3" "$KIT_DIR/m$1.log")" -lt "$2" ] || return 0
        sleep 0.1
    done
    fail "m$1 has not logged $3"
}

kit stop 0
kit start 0 --program "$1" "${checking[@]}"
kit stop 1
kit start 1 "${checking[@]}"
head -c 1000000 /dev/urandom >"$KIT_DIR/value"
for n in $(seq 70); do at 0 put "cold/$n" <"$KIT_DIR/value" >/dev/null; done

for killed in 1 2; do
    etcdctl move-leader "$(printf %x "$(at 0 get none -w fields | field MemberID)")"
    for n in $(seq 20); do at 0 put "cold/$n" <"$KIT_DIR/value" >/dev/null; done
    revision=$(at 0 del "cold/6$killed" -w fields | field Revision)
    at 0 compact "$revision"
    kit kill $killed
    if [ $killed = 1 ]; then kit start 1 "${checking[@]}"; else kit start 2; fi
    for member in 0 1 2; do await $member 1 "finished scheduled compaction.*\"compact-revision\":$revision,"; done
    await 0 $(($(grep -c 'starting compact hash check' "$KIT_DIR/m0.log") + 3)) 'starting compact hash check'
    alarms=$(etcdctl alarm list)
    [ -z "$alarms" ] || fail "an alarm is raised"
    distinct=$(etcdctl endpoint hashkv -w fields | field Hash | uniq | wc -l)
    [ "$distinct" = 1 ] || fail "the members' hashes differ"
done

stored() { at "$1" endpoint hashkv --rev "$revision" -w fields | field Hash; }
expected=$(stored 0)
[ "$(stored 1)" = "${expected:?}" ] || fail "member 1 lacks Go's hash of the compaction"
await 2 1 "finished scheduled compaction.*\"compact-revision\":$revision,.*\"hash\":0"
echo "no alarm, and equal hashes after both ways of compacting"
