#!/bin/bash
# Takes the scripts of packaging/aws and real members through the states of an Auto Scaling group, over mocks of the AWS CLI
# and of systemctl. The hosts have only IPv6 addresses, in the network namespace of the case.
set -euo pipefail
[ $$ = 1 ] || { echo "aws: only test_aws_scripts runs this" >&2; exit 2; }
here=$(cd "$(dirname "$0")" && pwd)
scripts=$here/../../packaging/aws dir=$PWD
mkdir mock instances

export PATH=$dir/mock:$here/mock:$PATH MOCK_INSTANCES=$dir/instances MOCK_GROUP='-a,b=[c]*?"\{d}'
export MOCK_FILTER='-a,b=[c]\\*\\?\"\\\\{d}' QUORATE_AWS_GROUP=$MOCK_GROUP QUORATE_AWS_POLL_SECONDS=0.5
cat >mock/hostname <<'END'
#!/bin/sh
echo "$ADDRESS "
END
cat >mock/systemctl <<END
#!/bin/bash
unit=\${*: -1}
case \$1 in
stop) [ ! -e \$unit.pid ] || { kill \$(cat \$unit.pid); tail --pid \$(cat \$unit.pid) -f -s 0.1 /dev/null; rm \$unit.pid; } ;;
start)
    etcd --initial-cluster-state auto --quorate-cluster-size 3 --quorate-peers-command $scripts/aws-peers \
        --quorate-stop-reservation 1s --quorate-replace-after 1h >>\$unit.log 2>&1 &
    echo \$! >\$unit.pid ;;
esac
END
chmod +x mock/*

fail() { tail ./*-hook.log >&2; echo "aws: FAILED: $*" >&2; exit 1; }
eventually() {
    for _ in $(seq 300); do
        if "$@" >/dev/null 2>&1; then return; fi
        sleep 0.3
    done
    fail "never: $*"
}
set_state() { echo "fd00::$1 ${*:2}" >instances/new && mv instances/new "instances/i-$1"; }
launch() { # NUMBER STATE
    local -x ADDRESS=fd00::$1 ETCD_NAME=host-$1 QUORATE_AWS_UNIT=host-$1
    local -x ETCD_LISTEN_PEER_URLS=http://[fd00::$1]:2380 ETCD_LISTEN_CLIENT_URLS=http://[fd00::$1]:2379
    ip address add "$ADDRESS/128" dev lo nodad
    set_state "$@"
    systemctl start "host-$1"
    "$scripts/aws-lifecycle" >"$1-hook.log" 2>&1 &
}
ctl() { etcdctl --endpoints 'http://[fd00::3]:2379' "$@"; }
voters_are() { [ "$(ctl member list | sed -n 's/.*, host-\(.\), .*false$/\1/p' | sort | xargs)" = "$*" ]; }
is_released() { grep -qx "i-$1" instances/completed; }
is_held() { ! is_released "$1" && [ "$(grep -cx "i-$1" instances/heartbeats)" -ge 5 ]; }

echo "aws: the warm pool takes no part in the founding, but a stopped instance delays it"
set_state 8 Standby stopped
set_state 9 Warmed:Stopped stopped
launch 4 Warmed:Running
for n in 1 2 3; do launch $n InService; done
eventually grep -q 'waiting to found.*fd00::8' host-1.log
eventually grep -q 'this instance is Warmed:Running' host-4.log
rm instances/i-8
eventually voters_are 1 2 3
ctl put stays here

echo "aws: while a second hook holds a released voter, no other voter is released"
touch instances/second-hook
set_state 1 ReplacingRootVolume:Wait
eventually is_released 1
[ ! -e host-1.pid ] || fail "the released member runs"
set_state 2 Warmed:Pending:Wait
eventually is_held 2

echo "aws: an instance that is back in service with its data frees the reservation"
set_state 1 InService
eventually is_released 2

echo "aws: a released spare is stopped, and an instance from the warm pool replaces the voter at once"
launch 5 Terminating:Wait
eventually is_released 5
[ ! -e host-5.pid ] || fail "the released spare runs"
set_state 4 InService
eventually voters_are 1 3 4
[ "$(ctl get stays --print-value-only)" = here ] || fail "the data is lost"
