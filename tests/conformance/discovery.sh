#!/bin/bash
# Tests bootstrapping through the discovery service (another etcd cluster) and through SRV records on a real name
# server. The clusters mix Go's members and ours, so each kind reads the other's registrations.
#
#   discovery.sh GO_ETCD OUR_ETCD ETCDCTL DIR     needs root, dnsmasq and kit; runs in network and mount namespaces of its own
set -euo pipefail
if [ -z "${IN_NAMESPACE:-}" ]; then
    IN_NAMESPACE=1 exec unshare --net --mount --pid --fork --kill-child "$0" "$@"
fi
go=$1 ours=$2 ctl=$3 dir=$4
mkdir -p "$dir"
ip link set lo up
mount -t proc proc /proc

# member NAME BINARY ADDRESS FLAGS...
member() {
    local name=$1 binary=$2 address=$3
    shift 3
    kit exact --program "$binary" -- --name "$name" --data-dir "$dir/$name" --listen-peer-urls "http://$address:2380" \
        --initial-advertise-peer-urls "http://$address:2380" --listen-client-urls "http://$address:2379" \
        --advertise-client-urls "http://$address:2379" "$@" >"$dir/$name.log" 2>&1 &
}

# started ADDRESS COUNT: waits until ADDRESS lists COUNT started members.
started() {
    local found=
    for _ in $(seq 300); do
        found=$("$ctl" --endpoints "http://$1:2379" --command-timeout=1s member list 2>/dev/null | grep -c ', started,' || true)
        [ "$found" != "$2" ] || return 0
        sleep 0.1
    done
    echo "discovery: $found members of $2 have started" >&2
    tail -n 5 "$dir"/*.log >&2
    return 1
}

echo "the discovery service"
member service "$go" 127.0.1.1
started 127.0.1.1 1
"$ctl" --endpoints http://127.0.1.1:2379 put /_etcd/registry/token/_config/size 3 >/dev/null
found=(--discovery-endpoints http://127.0.1.1:2379 --discovery-token token)
member d1 "$ours" 127.0.2.1 "${found[@]}"
member d2 "$go" 127.0.2.2 "${found[@]}"
member d3 "$ours" 127.0.2.3 "${found[@]}"
started 127.0.2.1 3
member d4 "$ours" 127.0.2.4 "${found[@]}"
status=0
wait $! || status=$?
[ "$status" = 1 ]
grep -q 'discovery: cluster is full' "$dir/d4.log"
member d5 "$ours" 127.0.2.5 --discovery-endpoints http://127.0.1.1:2379 --discovery-token another
status=0
wait $! || status=$?
[ "$status" = 1 ]
grep -q 'discovery: size key not found' "$dir/d5.log"

echo "SRV records"
echo 'nameserver 127.0.0.1' >"$dir/resolv.conf"
mount --bind "$dir/resolv.conf" /etc/resolv.conf
records=()
for n in 1 2 3; do
    records+=("--address=/m$n.cluster.test/127.0.3.$n" "--srv-host=_etcd-server._tcp.cluster.test,m$n.cluster.test,2380")
    records+=("--srv-host=_etcd-client._tcp.cluster.test,m$n.cluster.test,2379")
done
dnsmasq --keep-in-foreground --no-resolv --no-hosts --conf-file=/dev/null --listen-address=127.0.0.1 --bind-interfaces \
    --pid-file= "${records[@]}" >"$dir/dnsmasq.log" 2>&1 &
sleep 0.3
member s1 "$ours" 127.0.3.1 --discovery-srv cluster.test
member s2 "$go" 127.0.3.2 --discovery-srv cluster.test
member s3 "$ours" 127.0.3.3 --discovery-srv cluster.test
started 127.0.3.1 3
# Only plaintext endpoints have records, and a client with TLS settings must not use them.
etcdctl=("$(dirname "$ours")/etcdctl" --discovery-srv cluster.test --command-timeout 2s)
"${etcdctl[@]}" get any
"${etcdctl[@]}" --insecure-skip-tls-verify get any 2>"$dir/etcdctl.log" && exit 1
grep -q 'ignoring discovered insecure endpoint' "$dir/etcdctl.log"
member s4 "$ours" 127.0.3.4 --discovery-srv cluster.test
status=0
wait $! || status=$?
[ "$status" = 1 ]
grep -q 'cannot find local etcd member \\"s4\\" in SRV records' "$dir/s4.log"
echo "founders of Go's and ours found each other both ways"
