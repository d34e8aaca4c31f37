{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
{{- /* The rules are for one cluster, so each release has its own jobs. */}}
{{- $job := printf "%s/%s" .Release.Namespace $s.name }}
{{- $targets := list (dict "port" "metrics" "job" $job "rules" "alerts/alerts.yaml") }}
{{- if $v.backup.url }}
  {{- $targets = append $targets (dict "port" "backup-metrics" "job" (print $job "-backup") "rules" "alerts/backup-alerts.yaml") }}
{{- end }}
{{- if $v.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "quorate.metadata" (dict "s" $s "labels" $v.metrics.podMonitor.additionalLabels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- toYaml $s.selector | nindent 6 }}
  podMetricsEndpoints:
    {{- range $targets }}
    - port: {{ .port }}
      interval: {{ $v.metrics.podMonitor.interval }}
      relabelings:
        - {targetLabel: job, replacement: {{ .job }}}
        # A pod's address changes at each restart.
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
    {{- end }}
{{- end }}
{{- if $v.metrics.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "quorate.metadata" (dict "s" $s "labels" $v.metrics.prometheusRule.additionalLabels) | nindent 2 }}
spec:
  groups:
    {{- range $targets }}
    {{- ($.Files.Get .rules | replace "_up)" "_up{job=\"etcd\"})" | replace "=\"etcd" (print "=\"" $job) | fromYaml).groups | toYaml | nindent 4 }}
    {{- end }}
{{- end }}
