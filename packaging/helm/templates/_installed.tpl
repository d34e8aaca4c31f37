{{/*
The installed release, as JSON. It takes a dict of the root context, `top`, and the names, `s`. `live` is the StatefulSet, and `pod` is its
template. While the StatefulSet is deleted to change its claims, a running pod and the headless Service stand in for it.
*/}}
{{- define "quorate.installed" }}
{{- $namespace := .top.Release.Namespace }}
{{- $live := lookup "apps/v1" "StatefulSet" $namespace .s.name }}
{{- $pod := dig "spec" "template" dict $live }}
{{- $selector := dig "spec" "selector" "matchLabels" dict $live }}
{{- with and (not $live) (lookup "v1" "Service" $namespace .s.headless) }}
  {{- $selector = .spec.selector }}
  {{- range until (int $.top.Values.replicaCount) }}
    {{- $pod = or $pod (lookup "v1" "Pod" $namespace (printf "%s-%d" $.s.name .)) }}
  {{- end }}
{{- end }}
{{- $container := dict }}
{{- range dig "spec" "containers" list $pod }}
  {{- if eq .name "etcd" }}{{ $container = . }}{{ end }}
{{- end }}
{{- $env := dict }}
{{- range $container.env }}{{ $_ := set $env .name (.value | default "-") }}{{ end }}
{{- dict "live" $live "pod" $pod "liveSelector" $selector "liveContainer" $container "liveEnv" $env | toJson }}
{{- end }}
