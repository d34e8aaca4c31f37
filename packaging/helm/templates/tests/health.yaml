{{- $s := include "quorate.settings" . | fromJson }}
{{- $c := dict "s" $s "v" .Values.AsMap }}
{{- if not $s.omitsTest }}
{{- $labels := merge (dict (printf "%.56s-client" $s.name) "true") $s.jobMetadata.labels }}
# `helm test`: a client finds the members through the Service, logs in at each, and reads.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $s.name }}-test
  namespace: {{ quote $s.namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
  annotations: {{- merge (dict "helm.sh/hook" "test") $s.jobMetadata.annotations | toYaml | nindent 4 }}
spec:
  {{- include "quorate.pod" $c | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: test
      {{- include "quorate.container" $c | nindent 6 }}
      command: [etcdctl, endpoint, health, --cluster, --dial-timeout=20s, --command-timeout=20s]
      args: ["--endpoints={{ $s.scheme }}://{{ $s.name }}.{{ $s.domain }}:{{ $s.port }}"]
      env:
        {{- include "quorate.login" $c | nindent 8 }}
        {{- with $s.keys.password }}
        - {name: ETCDCTL_PASSWORD, valueFrom: {secretKeyRef: {{ pick . "name" "key" | toJson }}}}
        {{- end }}
        {{- if not $s.founding }}
        # The container cannot start without the record of the founding.
        - {name: RECORD, valueFrom: {configMapKeyRef: {name: {{ $s.name }}-founded, key: ETCD_QUORATE_FOUNDING}}}
        {{- end }}
      resources: {{ toJson $s.jobResources }}
      volumeMounts: [{name: settings, mountPath: /etc/quorate, readOnly: true}]
  volumes: {{- include "quorate.settingsVolume" $c | nindent 4 }}
{{- end }}
