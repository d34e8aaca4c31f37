replicaCount: 1
removeMemberOnContainerTermination: true
auth:
  rbac: {create: true}
  token: {enabled: true}
  client: {certFilename: cert.pem, certKeyFilename: key.pem, caFilename: ""}
networkPolicy: {allowExternal: true}
persistence: {size: 8Gi}
# Only layout 12 has a preset. Any other name stands for `none`.
resourcesPreset: micro
podSecurityContext: {enabled: true, fsGroup: 1001}
containerSecurityContext: {enabled: true, runAsUser: 1001, runAsNonRoot: true, allowPrivilegeEscalation: false}
