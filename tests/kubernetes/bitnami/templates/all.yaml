{{- $v := .Values }}
{{- $name := print .Release.Name "-etcd" }}
{{- $is12 := eq (int $v.layout) 12 }}
{{- $selector := dict "app.kubernetes.io/name" "etcd" "app.kubernetes.io/instance" .Release.Name }}
{{- $domain := printf "%s-headless.%s.svc.cluster.local" $name .Release.Namespace }}
{{- $members := list }}
{{- range until (int $v.replicaCount) }}{{ $members = append $members (printf "%s-%d=http://%s-%d.%s:2380" $name . $name . $domain) }}{{ end }}
{{- $check := dict "exec" (dict "command" (list "/opt/bitnami/scripts/etcd/healthcheck.sh")) "periodSeconds" 3 "timeoutSeconds" 5 }}
{{- if $is12 }}
{{- $_ := set $selector "app.kubernetes.io/component" "etcd" }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{ $name }}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: {{ $name }}}
spec:
  podSelector: {matchLabels: {{ toJson $selector }}}
  egress: [{}]
  ingress:
    - ports: [{port: 2379}, {port: 2380}]
      {{- if not $v.networkPolicy.allowExternal }}
      from: [{podSelector: {matchLabels: {{ toJson $selector }}}}, {podSelector: {matchLabels: { {{ $name }}-client: "true"}}}]
      {{- end }}
{{- end }}
{{- if $v.auth.rbac.create }}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}}
data: {etcd-root-password: {{ b64enc $v.auth.rbac.rootPassword }}}
{{- end }}
{{- if $v.auth.token.enabled }}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}-jwt-token}
data:
  jwt-token.pem: {{ or (lookup "v1" "Secret" .Release.Namespace (print $name "-jwt-token") | dig "data" "jwt-token.pem" "") (genPrivateKey "rsa" | b64enc) }}
{{- end }}
{{- range list "" "-headless" }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}{{ . }}}
spec:
  {{- if . }}
  clusterIP: None
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{ toJson $selector }}
  ports: [{name: client, port: 2379, targetPort: client}, {name: peer, port: 2380, targetPort: peer}]
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: {{ $name }}}
spec: {minAvailable: 51%, selector: {matchLabels: {{ toJson $selector }}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ $name }}}
spec:
  replicas: {{ $v.replicaCount }}
  serviceName: {{ $name }}-headless
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ toJson $selector }}}
  template:
    metadata: {labels: {{ toJson $selector }}}
    spec:
      serviceAccountName: {{ $is12 | ternary $name "default" }}
      securityContext: {fsGroup: 1001}
      containers:
        - name: etcd
          image: {{ $v.image.registry }}/{{ $v.image.repository }}:{{ $v.image.tag }}
          securityContext: {runAsUser: 1001}
          ports: [{name: client, containerPort: 2379}, {name: peer, containerPort: 2380}]
          readinessProbe: {{ $v.customReadinessProbe | default $check | toJson }}
          livenessProbe: {{ $v.customLivenessProbe | default (merge (dict "periodSeconds" 60) $check) | toJson }}
          {{- if and (not $is12) $v.removeMemberOnContainerTermination }}
          lifecycle: {preStop: {exec: {command: [/opt/bitnami/scripts/etcd/prestop.sh]}}}
          {{- end }}
          env:
            - {name: MY_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ETCD_NAME, value: $(MY_POD_NAME)}
            - {name: ETCD_DATA_DIR, value: /bitnami/etcd/data}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
            - {name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://$(MY_POD_NAME).{{ $domain }}:2379"}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://$(MY_POD_NAME).{{ $domain }}:2380"}
            - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: etcd-cluster-k8s}
            - {name: ETCD_INITIAL_CLUSTER, value: "{{ join "," $members }}"}
            {{- if not $is12 }}
            - {name: ETCD_INITIAL_CLUSTER_STATE, value: {{ $v.initialClusterState | default "new" }}}
            {{- end }}
            {{- if $v.auth.rbac.create }}
            - {name: ETCD_ROOT_PASSWORD, valueFrom: {secretKeyRef: {name: {{ $name }}, key: etcd-root-password}}}
            {{- end }}
            {{- if $v.auth.token.enabled }}
            - {name: ETCD_AUTH_TOKEN, value: "jwt,priv-key=/token/jwt-token.pem,sign-method=RS256,ttl=10m"}
            {{- end }}
            {{- with $v.extraEnvVars }}{{ toYaml . | nindent 12 }}{{ end }}
          volumeMounts: [{name: data, mountPath: /bitnami/etcd}, {name: token, mountPath: /token}]
      volumes: [{name: token, secret: {secretName: {{ $name }}-jwt-token, optional: true}}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: {{ $v.persistence.size }}}}}
