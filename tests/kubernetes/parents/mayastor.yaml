# The kinds of values that Mayastor's chart passes on.
externalUrl: ""
localpvScConfig: {enabled: true}
podLabels: {app: store}
clusterDomain: cluster.local
client: {secureTransport: false}
peer: {secureTransport: false}
persistence: {storageClass: local, size: 1Gi, reclaimPolicy: Delete}
removeMemberOnContainerTermination: false
autoCompactionMode: revision
autoCompactionRetention: 2000000
auth: {rbac: {create: false, enabled: false, allowNoneAuthentication: true}}
volumePermissions: {enabled: true, image: {registry: localhost, repository: pause, tag: "1", pullSecrets: []}}
debug: false
podAntiAffinityPreset: hard
service: {type: ClusterIP, nodePorts: {clientPort: 31000, peerPort: ""}}
nodeSelector: {}
tolerations: []
priorityClassName: ""
