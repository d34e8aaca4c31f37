{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
{{- if $v.pdb.create }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "quorate.metadata" (dict "s" $s) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- toYaml $s.selector | nindent 6 }}
{{- end }}
