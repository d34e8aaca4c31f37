{{- $s := include "quorate.settings" . | fromJson }}
{{- if $s.policy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "quorate.metadata" (dict "s" $s) | nindent 2 }}
spec: {{- toYaml $s.policy | nindent 2 }}
{{- if and (has dict ($s.policy.egress | default list)) (or .Values.backup.url (not $s.founding)) }}
---
# The jobs need the API server and the backup's store.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "quorate.metadata" (dict "s" $s "name" (print $s.name "-job")) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- pick $s.jobMetadata.labels "app.kubernetes.io/name" | toYaml | nindent 6 }}
  policyTypes: [Egress]
  egress: [{}]
{{- end }}
{{- end }}
