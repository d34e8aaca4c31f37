# Complete values for a new cluster. docs/helm.md shows how to make the Secret.
# `founding` is unset, so empty pods may bootstrap a cluster only until it has first run.
complete: true

image:
  repository: registry.example.com/quorate/etcd
replicaCount: 3
clusterVersion: latest

auth:
  rbac: {create: true, existingSecret: my-etcd-credentials}
  secret: {existingSecret: my-etcd-credentials}
  peer: {secureTransport: true}
  token: {type: simple}

networkPolicy:
  enabled: true
  # Give your clients this label. The pod of `helm test` has it, if the release is named `my`.
  clientsFrom:
    - podSelector: {matchLabels: {my-etcd-client: "true"}}
  # The backup needs its location, and the record of the bootstrap needs the API server.
  egress: [{}]

# Keep an hour of history, or five minutes while the database is nearly full.
autoCompactionRetention: 1h
extraEnvVars:
  - {name: ETCD_QUORATE_RECLAIM, value: 5m}

persistence:
  size: 8Gi
