#!/bin/bash
# Prints etcd.yaml. The names, the selector, the user and the paths are those of installed copies, and cannot change.
set -euo pipefail
cat <<'TEXT'
# Three members that assemble and repair their cluster. Set the image, and apply this file in any namespace. Clients
# connect to http://etcd:2379. Traffic is not encrypted; only the NetworkPolicy protects the ports.
# render.sh makes this file from the Helm chart.
TEXT
helm template etcd "$(dirname "$0")/../helm" --kube-version 1.25.0 --values - <<'VALUES' | grep -v -e '^# Source:' -e '^$' -e '^  namespace:'
image: {repository: registry.example.com/quorate/etcd}
auth: {rbac: {create: false}, peer: {secureTransport: false}}
founding: true
extraEnvVars: [{name: ETCD_QUORATE_RECLAIM, value: 5m}]
headlessServiceName: etcd-peers
clusterDomain: ""
selectorLabels: {app.kubernetes.io/name: etcd}
persistence: {mountPath: /var/lib/etcd}
podSecurityContext: {runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
serviceAccount: {create: false}
networkPolicy: {clientsFrom: [{podSelector: {}}]}
podAntiAffinityPreset: ""
topologySpreadConstraints:
  - topologyKey: kubernetes.io/hostname
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: {matchLabels: {app.kubernetes.io/name: etcd}}
VALUES
