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
{{- /*
A rollback would put back the password and the secret of its revision. So the Secret is a hook, which no revision holds, and which runs
only if a key is missing. Bitnami's Secret stays in the release for one upgrade, to get the annotation without which Helm would delete it.
An older Helm cannot roll back to an object that has left the release, so there it stays while the way back to Go is open.
*/}}
{{- $all := merge dict $data $s.stored }}
{{- $live := dig "metadata" "annotations" dict $s.liveSecret }}
{{- $annotations := dict "helm.sh/resource-policy" "keep" }}
{{- $isKept := eq (get $live "helm.sh/resource-policy") "keep" }}
{{- $isOwn := eq (get $live "meta.helm.sh/release-name") .Release.Name }}
{{- $leadsBack := and (ne (toString $s.version) "latest") (not (get $live "helm.sh/hook")) (semverCompare "<4.2.0-0" .Capabilities.HelmVersion.Version) }}
{{- $stays := and $isOwn (or (not $isKept) $leadsBack) }}
{{- $isHook := and $s.isConnected (or (not $s.liveSecret) $isOwn) (not $stays) }}
{{- $labels := dict }}
{{- if $isHook }}
  {{- $owner := dict "meta.helm.sh/release-name" .Release.Name "meta.helm.sh/release-namespace" .Release.Namespace }}
  {{- $annotations = merge $annotations (dict "helm.sh/hook" "pre-install,pre-upgrade") $owner $live }}
  {{- $labels = merge (dict "app.kubernetes.io/managed-by" .Release.Service) (dig "metadata" "labels" dict $s.liveSecret) }}
{{- end }}
{{- if or (ne (toJson $all) (toJson $s.stored)) $stays }}
apiVersion: v1
kind: Secret
metadata: {{- include "quorate.metadata" (dict "s" $s "labels" $labels "annotations" $annotations) | nindent 2 }}
data: {{- toYaml $all | nindent 2 }}
{{- end }}
{{- if and $s.hasJwt (not $v.auth.token.privateKey.existingSecret) }}
{{- $file := $v.auth.token.privateKey.filename }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace (print $s.name "-jwt-token") | dig "data" $file "" }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "quorate.metadata" (dict "s" $s "name" (print $s.name "-jwt-token")) | nindent 2 }}
data:
  {{ $file }}: {{ or $stored (genPrivateKey "rsa" | b64enc) }}
{{- end }}
