# Three members that assemble and repair their cluster. Set the image, and apply this file in any namespace. Clients
# connect to http://etcd:2379. Traffic is not encrypted; only the NetworkPolicy protects the ports.
apiVersion: v1
kind: Service
metadata:
  name: etcd-peers
spec:
  clusterIP: None
  # Pods must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: etcd}
  ports:
    - {name: peer, port: 2380}
---
apiVersion: v1
kind: Service
metadata:
  name: etcd
spec:
  selector: {app.kubernetes.io/name: etcd}
  ports:
    - {name: client, port: 2379}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
spec:
  # Keep this equal to --quorate-cluster-size. A spare pod never becomes ready, and would block rolling updates.
  replicas: 3
  serviceName: etcd-peers
  # The first pod cannot become ready without the others.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # With the feature gate MaxUnavailableStatefulSet, a rollout deletes no healthy pod while another is down.
    rollingUpdate: {maxUnavailable: 1}
  selector:
    matchLabels: {app.kubernetes.io/name: etcd}
  template:
    metadata:
      labels: {app.kubernetes.io/name: etcd}
    spec:
      # The service would add variables such as ETCD_PORT, which look like settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # This covers --quorate-stop-wait, and a minute for the shutdown.
      terminationGracePeriodSeconds: 604860
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: etcd}
      containers:
        - name: etcd
          image: registry.example.com/quorate:latest
          command:
            - /usr/local/bin/etcd
            - --initial-cluster-state=auto
            - --quorate-cluster-size=3
            # A deleted pod keeps serving while the quorum needs it. Kubernetes cannot take a deletion back, so the wait
            # must outlast the repair of another pod. `kubectl delete pod --grace-period=1` ends it.
            - --quorate-stop-wait=168h
            # When the database nears its quota, history older than this is compacted.
            - --quorate-reclaim=5m
            - --quorate-peers-dns=http://etcd-peers.$(NAMESPACE).svc:2380
            - --initial-cluster-token=etcd.$(NAMESPACE)
            - --data-dir=/var/lib/etcd/data
            - --listen-peer-urls=http://0.0.0.0:2380
            - --listen-client-urls=http://0.0.0.0:2379
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --initial-advertise-peer-urls=http://$(POD).etcd-peers.$(NAMESPACE).svc:2380
            - --advertise-client-urls=http://$(POD).etcd-peers.$(NAMESPACE).svc:2379
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # A learner is not ready, so a rolling update waits until the new pod votes.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          # The peer port is the only one that is open from the start, also while a large database is loaded.
          livenessProbe:
            tcpSocket: {port: peer}
            periodSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 8Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: etcd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: etcd}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: etcd
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: etcd}
  ingress:
    # Any pod that reaches the peer port can become a member.
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: etcd}
    # Clients must be in this namespace.
    - ports: [{port: 2379}]
      from: [{podSelector: {}}]
    # The metrics of the member and of its backup.
    - ports: [{port: 2381}, {port: 2382}]
