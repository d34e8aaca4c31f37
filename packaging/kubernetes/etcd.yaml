# Three members that assemble and repair their cluster. Set the image, and apply this file in any namespace. Clients
# connect to http://etcd:2379. Traffic is not encrypted; only the NetworkPolicy protects the ports.
# render.sh makes this file from the Helm chart.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: etcd
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: etcd
    app.kubernetes.io/name: etcd
spec:
  ingress:
  - from:
    - podSelector: {}
    ports:
    - port: 2379
      protocol: TCP
  - ports:
    - port: 2381
      protocol: TCP
    - port: 2382
      protocol: TCP
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: etcd
    ports:
    - port: 2379
      protocol: TCP
    - port: 2380
      protocol: TCP
    - port: 2381
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/name: etcd
  policyTypes:
  - Ingress
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: etcd
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: etcd
    app.kubernetes.io/name: etcd
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: etcd
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd-settings
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: etcd
    app.kubernetes.io/name: etcd
data:
  size: "3"
  # A pod reads this at its start. Once the cluster runs, "false" keeps empty pods from founding another.
  ETCD_QUORATE_FOUNDING: "true"
---
apiVersion: v1
kind: Service
metadata:
  name: etcd-peers
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: etcd
    app.kubernetes.io/name: etcd
spec:
  clusterIP: None
  # Pods must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: etcd
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    # Pods ask each other here before a restore, and a strict mesh passes only the listed ports.
    - {name: metrics, port: 2381}
---
apiVersion: v1
kind: Service
metadata:
  name: etcd
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: etcd
    app.kubernetes.io/name: etcd
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: etcd
  ports:
    - {name: client, port: 2379, targetPort: client}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
  labels:
    app.kubernetes.io/component: etcd
    app.kubernetes.io/instance: etcd
    app.kubernetes.io/name: etcd
spec:
  # Keep this equal to the ConfigMap's size. A spare pod never becomes ready, and would block rolling updates.
  replicas: 3
  serviceName: etcd-peers
  # The first pod cannot become ready without the others.
  podManagementPolicy: Parallel
  # Without a partition, a pod that is deleted during a stuck rollout may come back with the old template.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  selector:
    matchLabels:
      app.kubernetes.io/name: etcd
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: etcd
      labels:
        app.kubernetes.io/component: etcd
        app.kubernetes.io/instance: etcd
        app.kubernetes.io/name: etcd
    spec:
      # A Service named etcd would add variables such as ETCD_PORT, which look like settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      serviceAccountName: default
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 300
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/name: etcd
          maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: etcd
          image: registry.example.com/quorate/etcd:3.7.5-quorate.0.7.0
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command: [/usr/local/bin/etcd]
          envFrom:
            # The later source wins, so a stated value of `founding` overrides the record.
            - configMapRef: {name: etcd-founded, optional: true}
            - configMapRef: {name: etcd-settings}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://$(POD).etcd-peers.$(NAMESPACE).svc:2379"}
            - {name: ETCD_DATA_DIR, value: "/var/lib/etcd/data"}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://$(POD).etcd-peers.$(NAMESPACE).svc:2380"}
            - {name: ETCD_INITIAL_CLUSTER_STATE, value: "auto"}
            - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: "etcd.$(NAMESPACE)"}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
            - {name: ETCD_LISTEN_METRICS_URLS, value: "http://0.0.0.0:2381"}
            - {name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}
            - {name: ETCD_LOG_LEVEL, value: "info"}
            - {name: ETCD_NAME, value: "$(POD)"}
            - {name: ETCD_QUORATE_CLUSTER_SIZE_FILE, value: "/etc/quorate/size"}
            - {name: ETCD_QUORATE_PEERS_DNS, value: "http://etcd-peers.$(NAMESPACE).svc:2380"}
            - {name: ETCD_QUORATE_REPLACE_AFTER, value: "30s"}
            - {name: ETCD_QUORATE_STOP_WAIT, value: "270s"}
            - name: ETCD_QUORATE_RECLAIM
              value: 5m
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # A learner is not ready, so a rolling update waits until the new pod votes.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            failureThreshold: 8
            periodSeconds: 2
            timeoutSeconds: 5
          # The peer port is the only one that is open from the start, also while a large database is loaded.
          livenessProbe:
            tcpSocket: {port: peer}
            failureThreshold: 6
            periodSeconds: 10
          resources:
            requests:
              cpu: 100m
              memory: 512Mi
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            - {name: settings, mountPath: /etc/quorate, readOnly: true}
            - {name: scratch, mountPath: /tmp}
      volumes:
        - name: settings
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: etcd-settings, items: [{key: size, path: size}]}
        - {name: scratch, emptyDir: {}}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources: {requests: {storage: "8Gi"}}
