# Complete values for a release that Bitnami's chart 12 has installed. They state that chart's defaults, so give your own values AFTER this
# file. docs/kubernetes.md shows how to copy Bitnami's Secrets.
complete: true

image:
  registry: registry.example.com
  repository: quorate
# The number of pods that run now. Bitnami's default is 1.
replicaCount: 3
# The release of etcd that runs now. While this stays, Go etcd can take its data back.
clusterVersion: "3.6"
founding: false

auth:
  # If `etcdctl auth status` says false although the release has a password, add keepOpenCluster: true. Otherwise, clients need that password.
  rbac: {create: true, existingSecret: my-etcd-credentials}
  peer: {secureTransport: false}
  token:
    type: jwt
    privateKey: {existingSecret: my-etcd-credentials}

networkPolicy:
  enabled: true
  # This admits every pod, unless your values say false.
  allowExternal: true
  allowExternalEgress: true

selectorLabels:
  app.kubernetes.io/name: '{{ .Values.nameOverride | default "etcd" }}'
  app.kubernetes.io/instance: "{{ .Release.Name }}"
  app.kubernetes.io/component: etcd
# Your own policies may select the pods by this label.
podLabels: {app.kubernetes.io/managed-by: Helm}

persistence:
  size: 8Gi
