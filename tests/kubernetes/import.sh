#!/bin/bash
# Gives a node its images. Ours also gets the name that kubeadm wants, and the tag `next` for an upgrade.
set -euo pipefail
for archive in /var/lib/containers/images/*.tar; do ctr --namespace k8s.io images import "$archive" >/dev/null; done
ctr --namespace k8s.io images tag localhost/quorate{,/etcd}:"$TAG" localhost/quorate:next >/dev/null
