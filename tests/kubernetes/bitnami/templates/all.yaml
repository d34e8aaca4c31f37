{{- $v := .Values }}
{{- $name := print .Release.Name "-etcd" }}
{{- $is12 := eq (int $v.layout) 12 }}
{{- $selector := dict "app.kubernetes.io/name" "etcd" "app.kubernetes.io/instance" .Release.Name }}
{{- $domain := printf "%s-headless.%s.svc.cluster.local" $name .Release.Namespace }}
{{- $members := list }}
{{- range until (int $v.replicaCount) }}{{ $members = append $members (printf "%s-%d=http://%s-%d.%s:2380" $name . $name . $domain) }}{{ end }}
{{- $check := dict "exec" (dict "command" (list "/opt/bitnami/scripts/etcd/healthcheck.sh")) "periodSeconds" 3 "timeoutSeconds" 5 }}
{{- $liveness := $check }}
{{- $isCluster := gt (int $v.replicaCount) 1 }}
{{- $client := $v.auth.client }}
{{- $scheme := empty $client.secureTransport | ternary "http" "https" }}
{{- $home := "/opt/bitnami/etcd" }}
{{- $podContext := omit $v.podSecurityContext "enabled" }}
{{- $context := omit $v.containerSecurityContext "enabled" }}
{{- if $is12 }}
{{- $_ := set $selector "app.kubernetes.io/component" "etcd" }}
{{- $_ = merge $podContext (dict "fsGroupChangePolicy" "Always") }}
{{- $_ = merge $context (dict "runAsGroup" 1001 "readOnlyRootFilesystem" true) }}
{{- $_ = merge $context (dict "capabilities" (dict "drop" (list "ALL")) "seccompProfile" (dict "type" "RuntimeDefault")) }}
{{- if not $client.secureTransport }}{{ $liveness = dict "httpGet" (dict "path" "/livez" "port" 2379) "timeoutSeconds" 5 }}{{ end }}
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
    metadata: {labels: {{ merge (dict "app.kubernetes.io/managed-by" "Helm") $selector | toJson }}}
    spec:
      serviceAccountName: {{ $is12 | ternary $name "default" }}
      {{- if $v.podSecurityContext.enabled }}
      securityContext: {{ toJson $podContext }}
      {{- end }}
      containers:
        - name: etcd
          image: {{ $v.image.registry }}/{{ $v.image.repository }}:{{ $v.image.tag }}
          {{- if $v.containerSecurityContext.enabled }}
          securityContext: {{ toJson $context }}
          {{- end }}
          {{- if $v.resources }}
          resources: {{ toJson $v.resources }}
          {{- else if and $is12 (eq $v.resourcesPreset "micro") }}
          resources:
            requests: {cpu: 250m, memory: 256Mi, ephemeral-storage: 50Mi}
            limits: {cpu: 375m, memory: 384Mi, ephemeral-storage: 2Gi}
          {{- end }}
          ports: [{name: client, containerPort: 2379}, {name: peer, containerPort: 2380}]
          readinessProbe: {{ $v.customReadinessProbe | default $check | toJson }}
          livenessProbe: {{ $v.customLivenessProbe | default (merge (dict "periodSeconds" 60) $liveness) | toJson }}
          {{- if and (not $is12) $isCluster $v.removeMemberOnContainerTermination }}
          lifecycle: {preStop: {exec: {command: [/opt/bitnami/scripts/etcd/prestop.sh]}}}
          {{- end }}
          env:
            - {name: MY_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: MY_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: MY_STS_NAME, value: {{ $name }}}
            - {name: ETCD_NAME, value: $(MY_POD_NAME)}
            - {name: ETCD_DATA_DIR, value: /bitnami/etcd/data}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "{{ $scheme }}://0.0.0.0:2379"}
            - {name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: {{ $scheme }}://$(MY_POD_NAME).{{ $domain }}:2379,{{ $scheme }}://{{ replace "-headless." "." $domain }}:2379
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://$(MY_POD_NAME).{{ $domain }}:2380"}
            {{- if or $is12 $isCluster }}
            - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: etcd-cluster-k8s}
            - {name: ETCD_INITIAL_CLUSTER, value: "{{ join "," $members }}"}
            {{- end }}
            {{- if and (not $is12) $isCluster }}
            - {name: ETCD_INITIAL_CLUSTER_STATE, value: {{ $v.initialClusterState | default (.Release.IsUpgrade | ternary "existing" "new") }}}
            {{- end }}
            {{- $secrets := dict }}
            {{- if $client.secureTransport }}
            {{- $_ := set $secrets "client" $client.existingSecret }}
            - {name: ETCD_CERT_FILE, value: {{ $home }}/certs/client/{{ $client.certFilename }}}
            - {name: ETCD_KEY_FILE, value: {{ $home }}/certs/client/{{ $client.certKeyFilename }}}
            {{- with or $client.caFilename (and $client.enableAuthentication "ca.crt") }}
            - {name: ETCD_TRUSTED_CA_FILE, value: {{ $home }}/certs/client/{{ . }}}
            {{- end }}
            {{- if $client.enableAuthentication }}
            - {name: ETCD_CLIENT_CERT_AUTH, value: "true"}
            {{- end }}
            {{- end }}
            {{- $hasPasswordFile := and $is12 $v.auth.rbac.create }}
            {{- if $hasPasswordFile }}
            - {name: ETCD_ROOT_PASSWORD_FILE, value: {{ $home }}/secrets/etcd-root-password}
            {{- else if $v.auth.rbac.create }}
            - {name: ETCD_ROOT_PASSWORD, valueFrom: {secretKeyRef: {name: {{ $name }}, key: etcd-root-password}}}
            {{- end }}
            {{- if $v.auth.token.enabled }}
            {{- $_ := set $secrets "token" (print $name "-jwt-token") }}
            - {name: ETCD_AUTH_TOKEN, value: "jwt,priv-key={{ $home }}/certs/token/jwt-token.pem,sign-method=RS256,ttl=10m"}
            {{- end }}
            {{- with $v.extraEnvVars }}{{ toYaml . | nindent 12 }}{{ end }}
          volumeMounts:
            - {name: data, mountPath: /bitnami/etcd}
            {{- if $is12 }}
            - {name: temporary, mountPath: /tmp}
            {{- end }}
            {{- if $hasPasswordFile }}
            - {name: password, mountPath: {{ $home }}/secrets}
            {{- end }}
            {{- range $folder, $_ := $secrets }}
            - {name: {{ $folder }}, mountPath: {{ $home }}/certs/{{ $folder }}/}
            {{- end }}
      volumes:
        - {name: temporary, emptyDir: {}}
        {{- if $hasPasswordFile }}
        - {name: password, projected: {sources: [{secret: {name: {{ $name }}}}]}}
        {{- end }}
        {{- range $folder, $secret := $secrets }}
        - {name: {{ $folder }}, secret: {secretName: {{ $secret }}, defaultMode: 0400}}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: {{ $v.persistence.size }}}}}
