{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $s.name }}-settings
  labels: {{- toYaml $s.labels | nindent 4 }}
data:
  size: {{ quote $v.replicaCount }}
  # A pod reads this at its start. Once the cluster runs, "false" keeps empty pods from founding another.
  ETCD_QUORATE_FOUNDING: {{ kindIs "bool" $v.founding | ternary $v.founding (not (or $s.isConnected $v.restore.enabled)) | quote }}
{{- if $v.serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $v.serviceAccount.name | default $s.name }}
  labels: {{- toYaml $s.labels | nindent 4 }}
  annotations: {{ toJson $v.serviceAccount.annotations }}
{{- end }}
