# Complete values for a release that still runs Bitnami's chart 12. They state that chart's defaults, so give your own values AFTER this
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
clusterVersion: "3.6"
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

# Bitnami's preset `micro`. If your values have resources or resourcesPreset, put those of the running pods here.
resources:
  requests: {cpu: 250m, memory: 256Mi, ephemeral-storage: 50Mi}
  # With a backup, ephemeral-storage must have room for a copy of the database.
  limits: {cpu: 375m, memory: 384Mi, ephemeral-storage: 2Gi}

# Unlike Bitnami's image, ours runs as root if your values disable both this and podSecurityContext.
containerSecurityContext: {runAsUser: 1001, runAsGroup: 1001, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}

persistence:
  size: 8Gi
