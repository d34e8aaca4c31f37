{{/* A step of "quorate.settings". It sets `s.policy` to the spec of the members' NetworkPolicy, if there is to be one. */}}
{{- define "quorate.decidePolicy" }}
{{- $v := .v.networkPolicy }}
{{- $members := list (dict "podSelector" (dict "matchLabels" .s.selector)) }}
{{- $memberPorts := include "quorate.rule" (list 2379 2380 2381) | fromJson }}
{{- $extra := dict }}
{{- range $key := list "extraIngress" "extraEgress" }}
  {{- $rules := get $v $key }}
  {{- $_ := set $extra $key (and $rules (tpl (toYaml $rules) $.top | fromYamlArray) | default list) }}
{{- end }}

{{- $ingress := list }}
{{- if kindIs "slice" $v.clientsFrom }}
  {{- $clients := include "quorate.rule" (list 2379) | fromJson }}
  {{- with $v.clientsFrom }}{{ $_ := set $clients "from" . }}{{ end }}
  {{- $ingress = list $clients (include "quorate.rule" (list 2381 2382) | fromJson) }}
{{- else if kindIs "slice" $v.ingress }}
  {{- $ingress = $v.ingress }}
{{- else }}
  {{- /* Bitnami's values admit to both ports, and they keep that meaning. */}}
  {{- $clients := include "quorate.rule" (list 2379 2380) | fromJson }}
  {{- $from := list (dict "podSelector" (dict "matchLabels" (dict (print .s.name "-client") "true"))) }}
  {{- with $v.ingressNSMatchLabels }}
    {{- $peer := dict "namespaceSelector" (dict "matchLabels" .) }}
    {{- with $v.ingressNSPodMatchLabels }}{{ $_ := set $peer "podSelector" (dict "matchLabels" .) }}{{ end }}
    {{- $from = append $from $peer }}
  {{- end }}
  {{- if not $v.allowExternal }}{{ $_ := set $clients "from" $from }}{{ end }}
  {{- $ingress = list $clients }}
  {{- if .v.metrics.podMonitor.enabled }}{{ $ingress = append $ingress (include "quorate.rule" (list 2381 2382) | fromJson) }}{{ end }}
{{- end }}
{{- $ingress = append (concat $ingress $extra.extraIngress) (merge (dict "from" $members) $memberPorts) }}
{{- $spec := dict "podSelector" (first $members).podSelector "policyTypes" (list "Ingress") "ingress" $ingress }}

{{- $everywhere := dict }}
{{- $dns := dict "ports" (list (dict "port" 53 "protocol" "UDP") (dict "port" 53 "protocol" "TCP")) }}
{{- with kindIs "slice" $v.egress | ternary $v.egress (list (empty $v.allowExternalEgress | ternary $dns $everywhere)) }}
  {{- $egress := concat . $extra.extraEgress }}
  {{- if not (has $everywhere $egress) }}{{ $egress = append $egress $dns }}{{ end }}
  {{- $_ := set $spec "egress" (append $egress (merge (dict "to" $members) $memberPorts)) }}
  {{- $_ = set $spec "policyTypes" (list "Ingress" "Egress") }}
{{- end }}

{{- /* Numbers from the cluster and from the values have different types. JSON makes them equal, so that no rule is added twice. */}}
{{- range $key, $rules := pick $spec "ingress" "egress" }}{{ $_ := set $spec $key (toJson $rules | fromJsonArray | uniq) }}{{ end }}
{{- $_ := set .s "policy" (and $v.enabled $spec | default dict) }}
{{- end }}

{{/* Takes a list of ports, and prints a rule for them as JSON, in the form that the API server stores. */}}
{{- define "quorate.rule" }}
{{- $ports := list }}
{{- range . }}{{ $ports = append $ports (dict "port" . "protocol" "TCP") }}{{ end }}
{{- dict "ports" $ports | toJson }}
{{- end }}

{{/*
Prints what the policy `spec` grants, in a form that does not depend on the order or grouping of its rules. It leaves out the traffic between
the members, whose labels are `selector`, and the ports of the metrics, which Go's pods do not have.
*/}}
{{- define "quorate.grants" }}
{{- $grants := .spec.policyTypes | default list }}
{{- range $direction, $field := dict "ingress" "from" "egress" "to" }}
  {{- $rules := get $.spec $direction | default list }}
  {{- range $rule := has dict $rules | ternary (list dict) $rules }}
    {{- range $peer := get $rule $field | default (list dict) }}
      {{- $labels := dig "podSelector" "matchLabels" dict $peer }}
      {{- if and (eq (len $peer) 1) (eq (toJson $labels) (merge dict $.selector $labels | toJson)) }}{{ continue }}{{ end }}
      {{- range $rule.ports | default (list dict) }}
        {{- if not (has (toString .port) (list "2381" "2382")) }}
          {{- $grants = append $grants (list $direction $peer (merge dict . (dict "protocol" "TCP")) | toJson) }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $grants | uniq | sortAlpha | join "\n" }}
{{- end }}
