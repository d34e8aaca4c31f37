# Complete values for a release that still runs Bitnami's chart 8. They state that chart's defaults, so give your own values AFTER this
# file. docs/bitnami.md shows how to copy Bitnami's Secrets.
complete: true

image:
  registry: registry.example.com
  repository: quorate/etcd
  # A parent chart may have set these for the old image.
  tag: ""
  digest: ""
# The number of pods that run now. Bitnami's default is 1.
replicaCount: 3
# The release of etcd that runs now. While this stays, Go etcd can take its data back.
clusterVersion: "3.5"
founding: false

auth:
  # Bitnami's image can leave a cluster open in spite of its password. If `etcdctl auth status` says false, keepOpenCluster: false closes it.
  rbac: {create: true, keepOpenCluster: true, existingSecret: my-etcd-credentials}
  peer: {secureTransport: false}
  # These apply if your values name a Secret for TLS.
  client: {certFilename: cert.pem, certKeyFilename: key.pem, caFilename: "", caDemandsCertificates: true}
  token:
    type: jwt
    privateKey: {existingSecret: my-etcd-credentials}

networkPolicy:
  enabled: false
  # These apply if your values enable the policy.
  allowExternal: true
  allowExternalEgress: false

serviceAccount: {create: false}
# Your own policies may select the pods by this label.
podLabels: {app.kubernetes.io/managed-by: Helm}

# Bitnami's pods request nothing, so their nodes may have no room for our default.
resources: {requests: {cpu: null, memory: null}}

# Unlike Bitnami's image, ours runs as root if your values disable both this and podSecurityContext.
containerSecurityContext: {runAsUser: 1001, runAsNonRoot: true}

persistence:
  size: 8Gi
