{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
{{- $c := dict "s" $s "v" $v.AsMap }}
{{- $name := print $s.name "-founded" }}
{{- if ne $s.founding "true" }}
# Only the recorder writes here. The chart states no data, so neither an upgrade nor a rollback takes the record back.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "quorate.metadata" (dict "s" $s "name" $name) | nindent 2 }}
{{- end }}
{{- if not $s.founding }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "quorate.metadata" (dict "s" $s "name" $name) | nindent 2 }}
{{- with ($s.recorder).pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "quorate.metadata" (dict "s" $s "name" $name) | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $s.name }}], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}], verbs: [patch]}
  - {apiGroups: [apps], resources: [deployments/scale], resourceNames: [{{ $name }}], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "quorate.metadata" (dict "s" $s "name" $name) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote $s.namespace }}}]
---
{{- $selector := dict "quorate/recorder" $s.name }}
{{- $pod := include "quorate.recorder" (merge (dict "account" $name "selector" $selector) $c) }}
# The recorder never becomes ready. It scales this Deployment to zero once the record exists, and only then is the Deployment healthy.
# So each tool that waits at all waits for the record. The chart states no number of replicas, so that no sync undoes this.
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "quorate.metadata" (dict "s" $s "name" $name) | nindent 2 }}
spec:
  strategy: {type: Recreate}
  revisionHistoryLimit: 0
  selector: {matchLabels: {{ toJson $selector }}}
  template: {{- nindent 4 $pod }}
{{- end }}

{{- define "quorate.recorder" -}}
metadata: {{- merge (dict "labels" (deepCopy .selector)) .s.jobMetadata | toYaml | nindent 2 }}
spec:
  {{- include "quorate.pod" . | nindent 2 }}
  readinessGates: [{conditionType: quorate/founding-recorded}]
  containers:
    - name: record
      {{- include "quorate.container" . | nindent 6 }}
      command: [quorate, pod, end-founding, --stateful-set={{ .s.name }}, --config-map={{ .s.name }}-founded, --deployment={{ .s.name }}-founded]
      {{- if not .v.readinessProbe.enabled }}
      # A pod is ready once it has started, and every founder must start with the permission.
      args: [--ready={{ .v.replicaCount }}]
      {{- end }}
      resources: {{ toJson .s.jobResources }}
{{- end }}
