{{- /* Policies add up, so one more can void an administrator's. The chart makes none unasked, and keeps the rules that no value replaces. */}}
{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values.networkPolicy }}
{{- if $s.hasPolicy }}
{{- $members := list (dict "podSelector" (dict "matchLabels" $s.selector)) }}
{{- $memberPorts := include "quorate.ports" (list 2379 2380 2381) | fromJsonArray }}
{{- $metrics := dict "ports" (include "quorate.ports" (list 2381 2382) | fromJsonArray) }}

{{- $ingress := $s.livePolicy.ingress | default list }}
{{- if or (not $s.livePolicy) (kindIs "slice" $v.clientsFrom) }}
  {{- $clients := dict "ports" (include "quorate.ports" (list 2379) | fromJsonArray) }}
  {{- with $v.clientsFrom }}{{ $_ := set $clients "from" . }}{{ end }}
  {{- $ingress = list $clients $metrics }}
{{- else if .Values.metrics.podMonitor.enabled }}
  {{- $ingress = append $ingress $metrics }}
{{- end }}
{{- $ingress = append $ingress (dict "ports" $memberPorts "from" $members) }}

{{- $everywhere := dict }}
{{- $egress := $s.livePolicy.egress }}
{{- if kindIs "slice" $v.egress }}
  {{- $dns := dict "ports" (list (dict "port" 53 "protocol" "UDP") (dict "port" 53 "protocol" "TCP")) }}
  {{- $egress = and $v.egress (append $v.egress $dns) }}
{{- else if and $v.enabled (not $s.livePolicy) }}
  {{- $egress = list $everywhere }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "quorate.metadata" (dict "s" $s) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- toYaml $s.selector | nindent 6 }}
  policyTypes: [Ingress{{ if $egress }}, Egress{{ end }}]
  ingress: {{- uniq $ingress | toYaml | nindent 4 }}
  {{- with $egress }}
  egress: {{- append . (dict "ports" $memberPorts "to" $members) | uniq | toYaml | nindent 4 }}
  {{- end }}
{{- if and $egress (has $everywhere $egress) (or .Values.backup.url (not $s.founding)) }}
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

{{- /* Writes ports as the API server does, so that an installed rule is recognized and not added again. */}}
{{- define "quorate.ports" }}
{{- $ports := list }}
{{- range . }}{{ $ports = append $ports (dict "port" . "protocol" "TCP") }}{{ end }}
{{- toJson $ports }}
{{- end }}
