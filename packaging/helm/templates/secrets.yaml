{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
{{- $data := dict }}
{{- if not $v.auth.rbac.existingSecret }}
  {{- $given := and $s.hasPassword ($v.auth.rbac.rootPassword | b64enc) }}
  {{- with or $given (get $s.stored "etcd-root-password") (and $s.hasPassword (randAlphaNum 32 | b64enc)) }}
    {{- $_ := set $data "etcd-root-password" . }}
  {{- end }}
{{- end }}
{{- if and $s.hasSecret (not $v.auth.secret.existingSecret) }}
  {{- $new := print "quorate1-" (randBytes 32 | sha256sum) }}
  {{- $_ := set $data "quorate-secret" (get $s.stored "quorate-secret" | default (printf "%s-%.8s\n" $new (sha256sum $new) | b64enc)) }}
{{- end }}
{{- if $data }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $s.name }}
  labels: {{- toYaml $s.labels | nindent 4 }}
  # The claims outlive the release, and their data needs this password.
  annotations: {helm.sh/resource-policy: keep}
data: {{- merge $data $s.stored | toYaml | nindent 2 }}
{{- end }}
{{- if and $s.hasJwt (not $v.auth.token.privateKey.existingSecret) }}
{{- $file := $v.auth.token.privateKey.filename }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace (print $s.name "-jwt-token") | dig "data" $file "" }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $s.name }}-jwt-token
  labels: {{- toYaml $s.labels | nindent 4 }}
data:
  {{ $file }}: {{ or $stored (genPrivateKey "rsa" | b64enc) }}
{{- end }}
