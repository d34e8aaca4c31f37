{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
{{- if $v.pdb.create }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $s.name }}
  labels: {{- toYaml $s.labels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- toYaml $s.selector | nindent 6 }}
{{- end }}
