#!/bin/bash
# A further node, which node.sh starts as the first process of new namespaces. Killing it is a loss of power. It has its own kubelet,
# runtime and processes, and shares the first node's bridge and volumes.
#
#   worker.sh NUMBER KUBELET-FLAG...
set -euo pipefail
[ $$ = 1 ] || { echo "worker: only node.sh runs this" >&2; exit 2; }
name=node$1 work=/var/lib/containers
mkdir -p /run/node/sys "$work/$name/pod-logs"
# The new /proc must hide the host's settings as the old one does.
mount --rbind /proc/sys /run/node/sys
mount -t proc proc /proc
mount --rbind /run/node/sys /proc/sys
hostname "$name"
for dir in /run/containerd /run/netns /var/lib/kubelet /var/log/containers /etc/kubernetes/manifests; do
    mkdir -p $dir
    mount -t tmpfs tmpfs $dir
done
mount --bind "$work/$name/pod-logs" /var/log/pods
mount --make-rshared /

containerd --config /run/node/containerd.toml --root "$work/$name/containerd" &
until ctr version; do sleep 1; done
tests/kubernetes/import.sh
kubelet --root-dir "$work/$name/kubelet" --port "1035$1" --healthz-port 0 "${@:2}" &
wait
