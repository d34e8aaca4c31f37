{{- /* Complete values name the operator's Secrets, so only _inferred.tpl lists any here. */}}
{{- $s := include "quorate.settings" . | fromJson }}
{{- range $name, $secret := $s.secrets }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "quorate.metadata" (merge (dict "s" $s "name" $name) $secret) | nindent 2 }}
data: {{- toYaml $secret.data | nindent 2 }}
{{- end }}
