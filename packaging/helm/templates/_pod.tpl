{{/* The parts that the members and the jobs share. Each takes a dict of the values, `v`, and the settings, `s`. */}}

{{/* With `account`, the pod gets the token of that service account. */}}
{{- define "quorate.pod" -}}
# A Service named etcd would add variables such as ETCD_PORT, which look like settings.
enableServiceLinks: false
automountServiceAccountToken: {{ not (empty .account) }}
{{- if .account }}
serviceAccountName: {{ .account }}
{{- else }}
{{- /* Without a name, Kubernetes would keep the installed account, which the upgrade may delete. */}}
serviceAccountName: {{ .v.serviceAccount.name | default (.v.serviceAccount.create | ternary .s.name "default") }}
{{- end }}
{{- with .s.podSecurityContext }}
securityContext: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with concat .v.image.pullSecrets .v.volumePermissions.image.pullSecrets ((.v.global).imagePullSecrets | default list) | uniq }}
imagePullSecrets:
  {{- range . }}
  - {{ kindIs "map" . | ternary . (dict "name" .) | toJson }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick .v "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "quorate.container" -}}
{{- $image := list ((.v.global).imageRegistry | default .v.image.registry) .v.image.repository | compact | join "/" -}}
image: {{ $image }}{{ with .v.image.digest }}@{{ . }}{{ else }}:{{ .v.image.tag | default .s.tag }}{{ end }}
{{- with .v.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
terminationMessagePolicy: FallbackToLogsOnError
{{- with .s.containerSecurityContext }}
securityContext: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "quorate.identity" -}}
- {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
{{- end }}

{{/* The variables with which a tool connects as root. */}}
{{- define "quorate.login" -}}
{{ include "quorate.identity" . }}
{{- if .v.auth.client.existingSecret }}
- {name: ETCDCTL_CACERT, value: /etc/quorate/ca.crt}
{{- if .s.demandsCertificates }}
- {name: ETCDCTL_CERT, value: /etc/quorate/tls.crt}
- {name: ETCDCTL_KEY, value: /etc/quorate/tls.key}
{{- end }}
{{- else if .v.auth.client.secureTransport }}
- {name: ETCDCTL_SECRET_FILE, value: /etc/quorate/secret}
{{- end }}
{{- if .s.hasPassword }}
- {name: ETCDCTL_USER, value: root}
{{- end }}
{{- end }}

{{/* The volume for /etc/quorate. The kubelet updates it in running pods. */}}
{{- define "quorate.settingsVolume" -}}
- name: settings
  projected:
    defaultMode: {{ .s.fileMode }}
    sources:
      - configMap: {name: {{ .s.name }}-settings, items: [{key: size, path: size}]}
      {{- range $file := list "password" "secret" "jwt.pem" }}
      {{- with get $.s.keys $file }}
      - secret: {name: {{ quote .name }}, items: [{key: {{ quote .key }}, path: {{ $file }}}]}
      {{- end }}
      {{- end }}
      {{- if .v.auth.client.existingSecret }}
      - secret:
          name: {{ quote .v.auth.client.existingSecret }}
          items:
            - {key: {{ quote .v.auth.client.certFilename }}, path: tls.crt}
            - {key: {{ quote .v.auth.client.certKeyFilename }}, path: tls.key}
      {{- if .s.caKey }}
            - {key: {{ quote .s.caKey }}, path: ca.crt}
      {{- else }}
      - secret: {name: {{ quote .v.auth.client.existingSecret }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}
      {{- end }}
      {{- end }}
{{- end }}

{{/* The end of a container that uses the backup's store. With `reads`, it gets the private key. */}}
{{- define "quorate.storeAccess" -}}
{{- with .v.backup.existingSecret -}}
envFrom: [{secretRef: {name: {{ quote . }}}}]
{{ end -}}
volumeMounts:
  - {name: work, mountPath: /var/tmp}
  {{- with .s.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
  {{- if .v.backup.existingClaim }}
  - {name: store, mountPath: /backup}
  {{- end }}
  {{- if and .reads .v.backup.identitySecret }}
  - {name: key, mountPath: /key, readOnly: true}
  {{- end }}
{{- end }}

{{- define "quorate.storeVolumes" -}}
- {name: work, emptyDir: {}}
{{- with .v.backup.existingClaim }}
- {name: store, persistentVolumeClaim: {claimName: {{ quote . }}}}
{{- end }}
{{- if and .reads .v.backup.identitySecret }}
- {name: key, secret: {secretName: {{ quote .v.backup.identitySecret }}, defaultMode: {{ .s.fileMode }}}}
{{- end }}
{{- end }}
