#!/bin/bash
# Stands in for `etcd`: takes a member's flags, and starts a member behind a gRPC proxy that listens on the client
# address. QUORATE_MEMBER_ETCD and QUORATE_PROXY_ETCD name the two programs, and QUORATE_PROXY_FLAGS are passed to the
# proxy. The script ends when either program does.
set -u
args=()
while [ $# -gt 0 ]; do
    case $1 in
        --listen-client-urls | --advertise-client-urls)
            port=${2##*:}
            args+=("$1" "http://127.0.0.1:$((port + 50))")
            shift
            ;;
        *) args+=("$1") ;;
    esac
    shift
done
# If this script is killed, the kit kills both programs.
kit exact --program "$QUORATE_MEMBER_ETCD" -- "${args[@]}" &
member=$!
# QUORATE_PROXY_FLAGS is split into words on purpose.
# shellcheck disable=SC2086
kit exact --program "$QUORATE_PROXY_ETCD" -- grpc-proxy start --listen-addr "127.0.0.1:$port" --endpoints "127.0.0.1:$((port + 50))" \
    --advertise-client-url= ${QUORATE_PROXY_FLAGS:-} &
proxy=$!
trap 'kill $proxy $member 2>/dev/null' TERM INT
wait -n $member $proxy
kill $proxy $member 2>/dev/null
wait $member $proxy
