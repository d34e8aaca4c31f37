{{/* With `complete: true`, refuses wherever _inferred.tpl would have guessed. */}}
{{- define "quorate.checkComplete" }}
{{- if .v.complete }}
{{- $s := .s }}
{{- $v := .v }}
{{- $live := .live }}

{{- $stated := dict
  "auth.rbac.create" $s.statesPassword
  "auth.peer.secureTransport" (not (kindIs "invalid" $v.auth.peer.secureTransport))
  "auth.token.type" $v.auth.token.type
  "clusterVersion" $v.clusterVersion
  "networkPolicy.enabled" (kindIs "bool" $v.networkPolicy.enabled)
  "networkPolicy.clientsFrom, networkPolicy.ingress or networkPolicy.allowExternal" (or (not $s.policy) $s.statesIngress)
  "networkPolicy.egress or networkPolicy.allowExternalEgress" (or (not $s.policy) $s.statesEgress)
  "global.compatibility.openshift.adaptSecurityContext, as force or disabled" (or (not $s.isOpenShift) $s.adaptation)
}}
{{- range $s.keys }}{{ $_ := set $stated .value .name }}{{ end }}
{{- range $name, $isStated := $stated }}{{ $_ := set $.rules (print "complete values need " $name) (not $isStated) }}{{ end }}

{{- with $live.env.ETCD_INITIAL_CLUSTER_TOKEN }}
  {{- $isReplaced := has "ETCD_INITIAL_CLUSTER_TOKEN" $s.extraNames }}
  {{- $_ := set $.rules (printf "the token can change only while all members are ready and keep their URLs: set initialClusterToken=%s" .)
    (and (ne . $s.token) (not $isReplaced) (not $live.isMigration) (not (include "quorate.mayChangeToken" $))) }}
{{- end }}

{{- $isLowered := and $s.version $live.pod (not $live.isMigration) (lt $s.version (replace "latest" "3.7" $live.version)) }}
{{- $downgrade := "for a downgrade, give ETCD_QUORATE_CLUSTER_VERSION_MAX in extraEnvVars" }}
{{- $_ := set .rules (printf "no member starts below the cluster's version: keep clusterVersion=%s; %s" $live.version $downgrade) $isLowered }}

{{- /* The examples have Bitnami's defaults. One that does not fit this release must not change it. */}}
{{- if $live.isMigration }}
  {{- $label := "app.kubernetes.io/managed-by" }}
  {{- $manager := dig "metadata" "labels" $label "" $live.pod }}
  {{- $_ := merge .rules (dict
    (printf "keep auth.rbac.create=%v until the migration is over" $live.hasPassword)
      (ne $live.hasPassword $s.hasPassword)
    (printf "keep auth.token.type=%s until the migration is over" $live.tokenType)
      (ne (eq $live.tokenType "jwt") $s.hasJwt)
    (printf "keep clusterVersion=%s until the migration is over" $live.version)
      (and $live.version (ne $live.version (toString $s.version)))
    (printf "a policy may select the pods by %s=%s: add that to podLabels" $label $manager)
      (and $manager (ne $manager (get $s.memberMetadata.labels $label)))
  ) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Prints something if no member would refuse another cluster token. One does so only from a new address or an empty volume. */}}
{{- define "quorate.mayChangeToken" }}
{{- $keepsUrls := eq (toString .v.auth.peer.secureTransport) (toString .live.peers) }}
{{- if and .v.persistence.enabled $keepsUrls (eq (int (.live.set.status).readyReplicas) (int .v.replicaCount)) }}true{{ end }}
{{- end }}
