# The kinds of values that Milvus' chart passes on.
enabled: true
name: etcd
pdb: {create: false}
service: {type: ClusterIP, port: 2379, peerPort: 2380}
auth: {rbac: {enabled: false, create: false}, token: {enabled: false}}
persistence: {enabled: true, storageClass: null, accessMode: ReadWriteOnce, size: 5Gi}
livenessProbe: {enabled: true, timeoutSeconds: 9}
readinessProbe: {enabled: true, periodSeconds: 3, timeoutSeconds: 9}
autoCompactionMode: revision
autoCompactionRetention: "5000"
extraEnvVars: [{name: ETCD_QUOTA_BACKEND_BYTES, value: "3000000000"}]
