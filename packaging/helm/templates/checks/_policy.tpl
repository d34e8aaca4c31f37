{{/* Refuses values that would change who reaches the members, without saying so. */}}
{{- define "quorate.checkPolicy" }}
{{- $s := .s }}
{{- $v := .top.Values }}
{{- $live := .live }}
{{- $policy := $v.networkPolicy }}
{{- $isUndecided := and (not $s.policy) (kindIs "invalid" $policy.enabled) (not (include "quorate.isPreview" .)) }}
{{- $isOwn := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $live.policy) .top.Release.Name }}

{{- /* Argo CD passes the cluster's kinds, and may prune what is not rendered. `helm template` alone knows no kinds. */}}
{{- $mayPrune := and (not $live.isConnected) (.top.Capabilities.APIVersions.Has "networking.k8s.io/v1/NetworkPolicy") }}
{{- $hasBitnamiValues := or (kindIs "bool" $policy.allowExternal) (kindIs "bool" $policy.allowExternalEgress) $policy.extraIngress $policy.extraEgress }}
{{- $ways := list (kindIs "slice" $policy.clientsFrom) (kindIs "slice" $policy.ingress) (kindIs "bool" $policy.allowExternal) }}

{{- /* No store listens on the ports of DNS or of the members. */}}
{{- $mayReachStore := not $s.policy.egress }}
{{- range $s.policy.egress }}
  {{- range .ports | default (list dict) }}{{ $mayReachStore = or $mayReachStore (not (has (toString .port) (list "53" "2379" "2380" "2381"))) }}{{ end }}
{{- end }}

{{- $installed := $live.policy.spec | default dict }}
{{- $exact := dict "enabled" false }}
{{- with $installed }}
  {{- $exact = dict "enabled" true "ingress" (.ingress | default list) "egress" (.egress | default list) }}
  {{- range $key, $value := omit $policy "enabled" "ingress" "egress" }}
    {{- if or $value (kindIs "bool" $value) (and (eq $key "clientsFrom") (kindIs "slice" $value)) }}{{ $_ := set $exact $key nil }}{{ end }}
  {{- end }}
{{- end }}
{{- $before := include "quorate.grants" (dict "spec" $installed "selector" $s.selector) }}
{{- $after := include "quorate.grants" (dict "spec" $s.policy "selector" $s.selector) }}
{{- $mustEqual := or
  (and (or $live.endsInheritance (and $live.isMigration $hasBitnamiValues $s.policy)) (or $s.policy (include "quorate.isOfRelease" (list $live.policy .top))))
  (and $installed $s.policy (not $isOwn) (not (and $s.statesIngress $s.statesEgress))) }}

{{- $_ := merge .rules (dict
  "the chart cannot see whether this release has a NetworkPolicy: set networkPolicy.enabled, to true if it has one"
    (and $isUndecided (or $mayPrune $hasBitnamiValues))
  "networkPolicy.egress has no effect while networkPolicy.enabled is false"
    (and $policy.egress (not $s.policy))
  "networkPolicy.clientsFrom and networkPolicy.ingress have no effect while networkPolicy.enabled is false"
    (and (not $s.policy) (or $policy.ingress (and $v.complete $policy.clientsFrom)))
  "the policy keeps the pods from the backup location: add a rule to networkPolicy.egress, or to networkPolicy.extraEgress beside Bitnami's values"
    (and (or $v.complete $hasBitnamiValues) (contains "://" (print $v.backup.url $v.restore.url)) (not $mayReachStore))
  "networkPolicy.extraIngress needs networkPolicy.allowExternal or networkPolicy.clientsFrom"
    (and $s.policy $policy.extraIngress (not $s.statesIngress))
  "the claims' earlier release may have had a NetworkPolicy, and its peers are not authenticated: set networkPolicy.enabled and its rules"
    (and $isUndecided $live.claim (not $live.pod) (not $live.service) (ne $s.peers "true"))
  "networkPolicy takes only one of clientsFrom, ingress and allowExternal: set the others to null"
    (gt (len (compact $ways)) 1)
  "networkPolicy takes only one of egress and allowExternalEgress: set the other to null"
    (and (kindIs "slice" $policy.egress) (kindIs "bool" $policy.allowExternalEgress))
  "networkPolicy.extraEgress needs networkPolicy.allowExternalEgress, which is false for Bitnami's chart 8"
    (and $s.policy $policy.extraEgress (kindIs "invalid" $policy.allowExternalEgress))
  "networkPolicy.ingressNSMatchLabels and networkPolicy.ingressNSPodMatchLabels need networkPolicy.allowExternal"
    (and $s.policy (or $policy.ingressNSMatchLabels $policy.ingressNSPodMatchLabels) (kindIs "invalid" $policy.allowExternal))
  (printf "these values would change what the NetworkPolicy allows; to keep it, add to this chart's values networkPolicy: %s" (toJson $exact))
    (and $mustEqual (ne $before $after))
  (printf "the load balancer admits only some sources: set service.loadBalancerSourceRanges to %s" (toJson $live.service.loadBalancerSourceRanges))
    (and $live.isMigration $live.service.loadBalancerSourceRanges (eq $v.service.type "LoadBalancer") (kindIs "invalid" $v.service.loadBalancerSourceRanges))
) }}
{{- end }}
