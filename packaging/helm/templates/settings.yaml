{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "quorate.metadata" (dict "s" $s "name" (print $s.name "-settings")) | nindent 2 }}
data:
  size: {{ quote $v.replicaCount }}
  {{- with $s.founding }}
  # A pod reads this at its start. Once the cluster runs, "false" keeps empty pods from founding another.
  ETCD_QUORATE_FOUNDING: {{ quote . }}
  {{- end }}
{{- if $v.serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "quorate.metadata" (dict "s" $s "name" $v.serviceAccount.name "annotations" $v.serviceAccount.annotations) | nindent 2 }}
{{- end }}
