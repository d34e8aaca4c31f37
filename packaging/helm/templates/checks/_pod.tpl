{{/* Refuses a pod that could not start, or that would lose what the installed one has. With one replica, no other pod serves meanwhile. */}}

{{- define "quorate.checkCertificates" }}
{{- $s := .s }}
{{- $live := .live }}
{{- $client := .v.auth.client }}
{{- if $live.pod }}
  {{- /* A trusted CA alone makes etcd demand certificates. */}}
  {{- $ca := get $live.env "ETCD_TRUSTED_CA_FILE" }}
  {{- $hasCaAlone := and $ca (ne (get $live.env "ETCD_CLIENT_CERT_AUTH") "true") (or $live.isMigration (eq $ca "/etc/quorate/ca.crt")) }}
  {{- $isDecided := or $s.demandsCertificates (eq (toString $client.caDemandsCertificates) "false") (has "ETCD_TRUSTED_CA_FILE" $s.extraNames) }}
  {{- $_ := merge .rules (dict
    "the installed cluster has TLS for clients: set auth.client.secureTransport"
      (and (get $live.env "ETCD_LISTEN_CLIENT_URLS" | hasPrefix "https") (kindIs "invalid" $client.secureTransport))
    "the installed cluster demands a certificate from clients: set auth.client.enableAuthentication"
      (and (eq (get $live.env "ETCD_CLIENT_CERT_AUTH") "true") (kindIs "invalid" $client.enableAuthentication)
        (not (has "ETCD_CLIENT_CERT_AUTH" $s.extraNames)))
    "the installed cluster demands a certificate from clients: set auth.client.caDemandsCertificates and auth.client.caFilename"
      (and $hasCaAlone $client.secureTransport (not $isDecided))
  ) }}

  {{- /* A parent chart may change its own Secret in the same upgrade. */}}
  {{- $secret := dig (toString $client.existingSecret) dict $live.secrets }}
  {{- if and $secret.data (or $live.isMigration (not (include "quorate.isOfRelease" (list $secret .top)))) }}
    {{- $needed := set (pick $client "certFilename" "certKeyFilename") "caFilename" (or $s.caKey (and .v.backup.url "ca.crt")) }}
    {{- $present := keys $secret.data | sortAlpha | join ", " }}
    {{- range $value, $key := $needed }}
      {{- $_ = set $.rules (printf "auth.client.%s: the Secret %s has no key %s, only %s" $value $client.existingSecret $key $present)
        (and $key (not (hasKey $secret.data $key))) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- range $s.extraEnvVars }}
  {{- $path := toString .value }}
  {{- $isMissing := and (regexMatch "^ETCD_(CERT|KEY|TRUSTED_CA|CLIENT_CRL)_FILE$" .name) (hasPrefix "/opt/bitnami/" $path) }}
  {{- range $s.extraVolumeMounts | default list }}{{ $isMissing = and $isMissing (not (hasPrefix .mountPath $path)) }}{{ end }}
  {{- $_ := set $.rules (printf "%s in extraEnvVars names %s, which only Bitnami's chart mounts: use auth.client or extraVolumeMounts" .name $path)
    (and $isMissing $live.isMigration) }}
{{- end }}
{{- end }}

{{- define "quorate.checkResources" }}
{{- $live := .live }}
{{- $requests := (.v.resources).requests | default dict }}
{{- $isLost := and $live.dropsLimit (or .v.complete $live.isGoverned) }}

{{- /* Any resources of the operator have replaced Bitnami's preset, but Helm merges them with the example's. */}}
{{- $preset := dict "cpu" "375m" "memory" "384Mi" }}
{{- range $resource, $quantity := (.v.resources).limits }}
  {{- $limit := include "quorate.thousandths" $quantity | int64 }}
  {{- $request := get $requests $resource }}
  {{- $_ := set $.rules (printf "resources.requests.%s is %v, which exceeds its limit of %v" $resource $request $quantity)
    (and $quantity (gt (include "quorate.thousandths" $request | int64) $limit)) }}

  {{- if and $live.isMigration $.v.complete (eq (toString $quantity) (get $preset $resource)) }}
    {{- $before := dig "resources" "limits" $resource "" $live.container }}
    {{- $isLost = or $isLost (not $before) (lt $limit (include "quorate.thousandths" $before | int64)) }}
  {{- end }}
{{- end }}
{{- $_ := set .rules (printf "keep the limits until the migration is over: replace resources, in each file, with %s" (toJson $live.container.resources)) $isLost }}
{{- end }}

{{- define "quorate.checkUser" }}
{{- $s := .s }}
{{- $live := .live }}
{{- $user := int $s.process.runAsUser }}
{{- $_ := set .rules "runAsUser=0 needs runAsNonRoot=false" (and (hasKey $s.process "runAsUser") (not $user) $s.process.runAsNonRoot) }}

{{- if and $live.isMigration (not (or $s.isOpenShift $s.isUserAssigned)) }}
  {{- /* Bitnami's image has the user 1001, and ours has root. Go etcd could not take root's files back. */}}
  {{- $owner := dig "securityContext" "runAsUser" (dig "spec" "securityContext" "runAsUser" 1001 $live.pod) $live.container | int }}
  {{- $isHandedOver := or .v.volumePermissions.enabled (and $s.process.fsGroup (or
    (ne (toString $s.process.fsGroupChangePolicy) "OnRootMismatch")
    (ne (int $s.process.fsGroup) (dig "spec" "securityContext" "fsGroup" $s.process.fsGroup $live.pod | int)))) }}
  {{- $_ = set .rules (printf "the data belongs to the user %d: set containerSecurityContext.enabled=true,containerSecurityContext.runAsUser=%d" $owner $owner)
    (and (ne $user $owner) (not (and $user $isHandedOver))) }}
{{- end }}
{{- end }}
