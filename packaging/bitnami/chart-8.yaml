# Runs Quorate in Bitnami's chart 8, with three or more replicas. In a parent chart, put these values under `etcd:`.
# First roll out removeMemberOnContainerTermination=false alone, with the old image.
removeMemberOnContainerTermination: false
initialClusterState: auto
image: {registry: registry.example.com, repository: quorate/etcd, tag: 3.7.5-quorate.0.7.0}
# The old image has this user by itself.
containerSecurityContext: {enabled: true, runAsUser: 1001}
customLivenessProbe: {tcpSocket: {port: 2380}, failureThreshold: 6}
customReadinessProbe: {httpGet: {path: /readyz, port: 2381}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 8}
# This list replaces the parent's, so add its entries, except ETCD_INITIAL_CLUSTER_STATE.
extraEnvVars:
  # The release that the cluster runs now.
  - {name: ETCD_QUORATE_CLUSTER_VERSION_MAX, value: "3.5"}
  # Leave this out until a new cluster runs.
  - {name: ETCD_QUORATE_FOUNDING, value: "false"}
  - {name: ETCD_QUORATE_REPLACE_AFTER, value: 30s}
  - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381"}
