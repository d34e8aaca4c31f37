{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
{{- $c := dict "s" $s "v" $v.AsMap }}
{{- $name := print $s.name "-founded" }}
{{- if ne $s.founding "true" }}
# Only the Job writes here. The chart states no data, so neither an upgrade nor a rollback takes the record back.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "quorate.metadata" (dict "s" $s "name" $name) | nindent 2 }}
{{- end }}
{{- if not $s.founding }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "quorate.metadata" (dict "s" $s "name" $name) | nindent 2 }}
{{- /* The members' account may be what grants the image. */}}
{{- with and (not $v.serviceAccount.create) (lookup "v1" "ServiceAccount" $s.namespace ($v.serviceAccount.name | default "default")).imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "quorate.metadata" (dict "s" $s "name" $name) | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $s.name }}], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "quorate.metadata" (dict "s" $s "name" $name) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote $s.namespace }}}]
---
{{- $pod := include "quorate.foundedPod" (merge (dict "account" $name) $c) }}
apiVersion: batch/v1
kind: Job
{{- /* A Job's pod cannot be changed, so other values need another Job. */}}
metadata: {{- include "quorate.metadata" (dict "s" $s "name" (printf "%.48s-founded-%.6s" $s.name (sha256sum $pod))) | nindent 2 }}
spec:
  # Evictions count as failures.
  backoffLimit: 1000
  template: {{- nindent 4 $pod }}
{{- end }}

{{- define "quorate.foundedPod" -}}
metadata: {{- toYaml .s.jobMetadata | nindent 2 }}
spec:
  {{- include "quorate.pod" . | nindent 2 }}
  restartPolicy: OnFailure
  containers:
    - name: record
      {{- include "quorate.container" . | nindent 6 }}
      command: [quorate, pod, end-founding, --stateful-set={{ .s.name }}, --config-map={{ .s.name }}-founded]
      {{- if not .v.readinessProbe.enabled }}
      # A pod is ready once it has started, and every founder must start with the permission.
      args: [--ready={{ .v.replicaCount }}]
      {{- end }}
      resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {cpu: 500m, memory: 128Mi}}
{{- end }}
