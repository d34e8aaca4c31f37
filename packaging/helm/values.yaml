# docs/helm.md has the procedures, and examples/ has complete values. A value that Bitnami's chart has too has the same name there.
# helm-docs makes the table in README.md from the comments that begin with two dashes.

# -- The values say everything: the chart infers nothing, makes no Secret, and names each value that it lacks. Set it for any real use.
complete: false

image:
  # -- Where the image is. A published chart names the published image, with its registry; any other chart requires this value.
  repository: ""
  # -- The registry, unless the repository includes it.
  registry: ""
  # -- The chart's appVersion by default.
  tag: ""
  # -- Overrides the tag.
  digest: ""
  # -- Kubernetes' default if empty.
  pullPolicy: ""
  # -- The Secrets for the registry.
  pullSecrets: []

# -- The number of members.
replicaCount: 3
# -- Whether the pods bootstrap a new cluster if all of them are empty. Unset: until the cluster has first run, or always without persistence.
founding:
# -- The highest cluster version, such as "3.5", or "latest". Unset: as installed, so that Go etcd can take its data back.
clusterVersion:
# -- Tells this cluster from its copies. By default, it is made of the name and the namespace.
initialClusterToken: ""

auth:
  rbac:
    # -- Creates root and enables authentication. False does not disable it. Unset: as installed, or true for a new cluster.
    create:
    # -- Leaves a cluster open that has held keys without authentication, as Bitnami's image does. Unset: as installed, or false with `complete`.
    keepOpenCluster:
    # -- A Secret with root's password. Without `complete`, the chart can generate one.
    existingSecret: ""
    # -- The password's key in that Secret.
    existingSecretPasswordKey: etcd-root-password
    # -- The password itself, in place of a Secret. Not with `complete`.
    rootPassword: ""
  secret:
    # -- A Secret whose key quorate-secret is from `quorate secret new`. Without `complete`, the chart can generate one.
    existingSecret: ""
    # -- Further names for the members' certificates.
    hosts: []
  peer:
    # -- Mutual TLS from the secret: true, false, or "prepare" on the way to true. Unset: as installed, or true for a new cluster.
    secureTransport:
  client:
    # -- TLS for clients. Unset: false, and an error if the installed cluster has TLS.
    secureTransport:
    # -- A certificate for the Service and `*.HEADLESS.NAMESPACE.svc.DOMAIN`. Without it, the certificates come from the secret.
    existingSecret: ""
    # -- The certificate's key in that Secret.
    certFilename: tls.crt
    # -- The private key's key in that Secret.
    certKeyFilename: tls.key
    # -- The CA's key in that Secret. If empty, it is ca.crt, which then only enableAuthentication and the tools in the pods need.
    caFilename: ca.crt
    # -- As in Bitnami's chart, a caFilename that is not empty demands a certificate from every client, but takes no user from it.
    # Unset: false, and an error if the installed cluster does that.
    caDemandsCertificates:
    # -- Demands a certificate from every client. That of existingSecret must then be valid for a client too.
    # Unset: false, and an error if the installed cluster demands one.
    enableAuthentication:
  token:
    # -- "simple" or "jwt". Unset: as installed, or simple for a new cluster.
    type:
    # -- The algorithm that signs a JWT.
    signMethod: RS256
    # -- The lifetime of a JWT.
    ttl: 10m
    privateKey:
      # -- A Secret with the signing key. Without `complete`, the chart can generate an RSA key.
      existingSecret: ""
      # -- The signing key's key in that Secret.
      filename: jwt-token.pem

backup:
  # -- Turns the backup on: s3://BUCKET/PREFIX, or a directory below /backup with existingClaim.
  url: ""
  # -- A claim that all pods can mount at once.
  existingClaim: ""
  # -- A Secret with the backup location's variables, such as AWS_ACCESS_KEY_ID.
  existingSecret: ""
  # -- The public key from `quorate backup keygen`.
  recipient: ""
  # -- A Secret with the private key as backup.key. Only the verification and a restore mount it.
  identitySecret: ""
  # -- For `quorate backup run`.
  extraArgs: []
  # -- For the backup's container in each member's pod.
  resources: {requests: {cpu: 50m, memory: 200Mi}}
  # -- The CronJob that runs `quorate backup verify`.
  verify: {enabled: true, schedule: "17 3 * * *", extraArgs: []}

restore:
  # -- If all pods are empty, restores the backup. It uses the claim and the Secrets of `backup`.
  enabled: false
  # -- backup.url by default. It may also be a snapshot file, in the backup's claim, the last pod's volume or an extra volume.
  url: ""
  # -- For `quorate backup seed`, such as `--to-time=…` or `--chain=…`.
  extraArgs: []

recover:
  # -- After the loss of a majority: runs `quorate restore` once, at the next start of this pod. It does nothing if the cluster has a quorum.
  pod: ""
  # -- Any text, such as the date. A later recovery needs another.
  id: ""
  # -- Pods whose data is gone for good. A pod that runs on an empty volume need not be listed.
  lost: []
  # -- Other survivors that cannot run now, as NAME=TERM:INDEX. Running ones are asked.
  survivors: []
  # -- Further sources, such as `--from=FILE`, or `--from=s3://…` with `--identity=/key/backup.key`.
  extraArgs: []

metrics:
  # -- Has Prometheus' operator scrape the pods. Every pod has its metrics on the port 2381, also without this.
  podMonitor: {enabled: false, interval: 30s, additionalLabels: {}}
  # -- Gives Prometheus' operator the alerts.
  prometheusRule: {enabled: false, additionalLabels: {}}

# -- "periodic" or "revision".
autoCompactionMode: ""
# -- The history to keep, as a duration or a number of revisions.
autoCompactionRetention: ""
# -- The members' log level.
logLevel: info
# -- Any other setting of the member, as ETCD_NAME_OF_THE_FLAG. These replace the chart's own variables.
# The members find their cluster themselves, so ETCD_INITIAL_CLUSTER and ETCD_INITIAL_CLUSTER_STATE are ignored.
extraEnvVars: []
# -- For the members, the backup, its verification and a restore.
extraVolumes: []
# -- Where those containers mount the extra volumes.
extraVolumeMounts: []
# -- A deleted pod serves while the quorum needs it, until shortly before this time is over. Then it is killed, even if it hangs.
terminationGracePeriodSeconds: 300

persistence:
  # -- Without it, a deleted pod loses its data.
  enabled: true
  # -- The size of each claim.
  size: 8Gi
  # -- "-" for a claim without a class.
  storageClass:
  # -- For each claim.
  accessModes: [ReadWriteOnce]
  # -- For each claim.
  annotations: {}
  # -- For each claim.
  labels: {}
  # -- Selects the volumes for the claims.
  selector: {}
  # -- The data directory is `data` below it.
  mountPath: /bitnami/etcd
volumePermissions:
  # -- For volumes that ignore fsGroup: runs chown as root. The level `restricted` forbids that.
  enabled: false
  # -- An image that has chown.
  image: {registry: "", repository: "", tag: latest, pullSecrets: []}
  # -- The member's `resources` by default.
  resources: {}

service:
  # -- ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  # -- The port for clients.
  port: 2379
  # -- A fixed port on the nodes.
  nodePorts: {client: ""}
  # -- The networks that a load balancer admits; [] admits all.
  loadBalancerSourceRanges:
  # -- For the clients' Service.
  annotations: {}

networkPolicy:
  # -- Policies add up: this one also admits what yours refuse. The members always reach each other.
  # Unset: true if the release has a policy, or if clientsFrom, ingress or egress is given.
  enabled:
  # -- The `from` of the rule for clients; [] admits all. The metrics are open to all. Unset: as installed, or all.
  clientsFrom:
  # -- Whole rules, in place of clientsFrom.
  ingress:
  # -- Rules beside DNS and the members; [] leaves egress to other policies. Unset: as installed, or everything if `enabled` is true.
  egress:
  # -- Bitnami's alternative to clientsFrom, for the ports 2379 and 2380. False admits only pods with the label FULLNAME-client=true.
  allowExternal:
  # -- With allowExternal=false, also admits the namespaces with these labels.
  ingressNSMatchLabels: {}
  # -- In those namespaces, admits only the pods with these labels.
  ingressNSPodMatchLabels: {}
  # -- Further rules for ingress.
  extraIngress: []
  # -- Bitnami's alternative to egress. False allows only DNS, the members and extraEgress.
  allowExternalEgress:
  # -- Further rules beside allowExternalEgress.
  extraEgress: []
# -- A PodDisruptionBudget lets one pod be evicted at a time.
pdb: {create: true}
# -- The members' account. Its token is not mounted.
serviceAccount: {create: true, name: "", annotations: {}}

# -- For a member, a restore and the backup's verification. This memory fits a medium cluster; docs/tuning.md#memory has other sizes.
# A member sizes its caches and queues by `limits.memory`, or without that by the node's memory.
resources: {requests: {cpu: 100m, memory: 512Mi}}
# -- For the pod that forbids a second bootstrap, and for `helm test`. By default, 10m to 500m of CPU, and 32Mi to 128Mi of memory.
jobResources: {}
# -- Checks that the peer port is open.
livenessProbe: {enabled: true, periodSeconds: 10, failureThreshold: 6}
# -- Checks that the member votes, and serves reads.
readinessProbe: {enabled: true, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 8}
# -- Disable it only where the platform assigns a user: the image's own is root. On OpenShift, a new release leaves out these IDs.
# global.compatibility.openshift.adaptSecurityContext overrides that: "force", "disabled", or "auto" for any release on OpenShift.
# @default -- user and group 1001
podSecurityContext:
  enabled: true
  runAsNonRoot: true
  runAsUser: 1001
  runAsGroup: 1001
  fsGroup: 1001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# -- For all containers but that of volumePermissions.
# @default -- no privileges, and a read-only root
containerSecurityContext:
  enabled: true
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# -- Spreads the members over nodes: "soft", "hard" or "".
podAntiAffinityPreset: soft
# -- Replaces podAntiAffinityPreset.
affinity: {}
# -- For the members' pods.
topologySpreadConstraints: []
# -- For all pods.
nodeSelector: {}
# -- For all pods.
tolerations: []
# -- For all pods.
priorityClassName: ""
# -- For all objects and pods, but not for the claims.
commonLabels: {}
# -- For all objects and pods, but not for the claims.
commonAnnotations: {}
# -- For all pods.
podLabels: {}
# -- For all pods.
podAnnotations: {}
# -- These win in the pods that are not members, for example to keep a mesh's sidecar out.
jobPodLabels: {}
# -- These win in the pods that are not members.
jobPodAnnotations: {}

# -- Replaces "etcd" in names and labels. This value and the following cannot change after the installation.
nameOverride: ""
# -- The objects' name, FULLNAME. By default it is RELEASE-etcd, or RELEASE if that contains "etcd".
fullnameOverride: ""
# -- FULLNAME-headless by default.
headlessServiceName: ""
# -- The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local
# -- The StatefulSet's selector. Empty: as installed, or the labels for name and instance.
selectorLabels: {}
