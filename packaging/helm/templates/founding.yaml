{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
{{- $c := dict "s" $s "v" $v.AsMap }}
{{- /*
Pods may found a cluster only while this ConfigMap exists. One hook creates it, a Job waits for the cluster, and another hook
deletes it. After a failed installation, the next upgrade takes the last two steps.
*/}}
{{- $isOpen := or .Release.IsInstall (lookup "v1" "ConfigMap" .Release.Namespace (print $s.name "-founding")) }}
{{- if and $isOpen $s.isConnected (kindIs "invalid" $v.founding) (not $v.restore.enabled) (not $v.recover.pod) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $s.name }}-founding
  annotations: {helm.sh/hook: pre-install}
data: {ETCD_QUORATE_FOUNDING: "true"}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $s.name }}-founding
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
spec:
  backoffLimit: 20
  template:
    spec:
      {{- include "quorate.pod" $c | nindent 6 }}
      restartPolicy: OnFailure
      containers:
        - name: wait
          {{- include "quorate.container" $c | nindent 10 }}
          command: [etcdctl, endpoint, health, --dial-timeout=1m, --command-timeout=1m]
          args: ["--endpoints={{ $s.scheme }}://{{ $s.name }}.{{ $s.domain }}:{{ $s.port }}"]
          env: {{- include "quorate.login" $c | nindent 12 }}
          resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {cpu: 500m, memory: 128Mi}}
          volumeMounts: [{name: settings, mountPath: /etc/quorate, readOnly: true}]
      volumes: {{- include "quorate.settingsVolume" $c | nindent 8 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $s.name }}-founding
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
