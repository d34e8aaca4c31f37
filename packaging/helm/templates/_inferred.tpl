{{/*
All that the chart guesses or generates. It serves first tries, and values that were written for Bitnami's chart. With `complete: true`,
nothing in this file runs. Do not add to it: a new fact needs a value.

Each template takes the root context, `top`, the values, `v`, the settings, `s`, and what is installed, `live`.
*/}}

{{/* Gives each unset value what the installed release has, or what a new one should have. */}}
{{- define "quorate.inferValues" }}
{{- $v := .v }}
{{- $live := .live }}
{{- $rbac := $v.auth.rbac }}

{{- /* An open cluster with keys stays open, as with Bitnami's image. Only a new request for a password closes it. */}}
{{- $keepsOpen := or $live.keepsOpen (not (or $rbac.create $live.hasPassword)) }}
{{- include "quorate.fill" (list $rbac "keepOpenCluster" $keepsOpen) }}
{{- include "quorate.fill" (list $rbac "create" (or $live.hasPassword (not $live.pod))) }}
{{- include "quorate.fill" (list $v.auth.peer "secureTransport" $live.peers) }}
{{- include "quorate.fill" (list $v.auth.token "type" $live.tokenType) }}
{{- include "quorate.fill" (list $v "clusterVersion" $live.version) }}
{{- $_ := set $v "selectorLabels" ($v.selectorLabels | default $live.selector) }}

{{- /* An administrator's policy may select Bitnami's pods by this label. */}}
{{- $label := "app.kubernetes.io/managed-by" }}
{{- if not (hasKey ($v.commonLabels | default dict) $label) }}
  {{- $_ = set $v "podLabels" (merge dict ($v.podLabels | default dict) (pick (dig "metadata" "labels" dict $live.pod) $label)) }}
{{- end }}

{{- if and $v.persistence.enabled (or $live.isMigration $live.hasQuorum (eq $live.founding "false")) }}
  {{- include "quorate.fill" (list $v "founding" false) }}
{{- end }}
{{- /* The members' account may be what grants the image. */}}
{{- $_ = set .s "recorder" (dict "pullSecrets" $live.pullSecrets) }}

{{- /* An inherited token is replaced in the first upgrade in which that is safe. */}}
{{- if not (include "quorate.mayChangeToken" .) }}
  {{- $_ = set $v "initialClusterToken" ($v.initialClusterToken | default $live.env.ETCD_INITIAL_CLUSTER_TOKEN) }}
{{- end }}

{{- /* Policies add up, so one more can void an administrator's. The chart makes none unasked, and keeps the rules that no value replaces. */}}
{{- $policy := $v.networkPolicy }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $live.policy) .top.Release.Name }}
  {{- include "quorate.fill" (list $policy "enabled" true) }}
  {{- if not .s.statesIngress }}
    {{- $rules := $live.policy.spec.ingress | default list }}
    {{- if $v.metrics.podMonitor.enabled }}{{ $rules = append $rules (include "quorate.rule" (list 2381 2382) | fromJson) }}{{ end }}
    {{- $_ = set $policy "ingress" (uniq $rules) }}
  {{- end }}
  {{- if not .s.statesEgress }}{{ $_ = set $policy "egress" ($live.policy.spec.egress | default list) }}{{ end }}
{{- else }}
  {{- if not .s.statesIngress }}{{ $_ = set $policy "clientsFrom" list }}{{ end }}
  {{- $hasList := or (and .s.statesIngress (kindIs "invalid" $policy.allowExternal)) $policy.egress }}
  {{- if not .s.statesEgress }}{{ $_ = set $policy "egress" (empty $policy.enabled | ternary list (list dict)) }}{{ end }}
  {{- include "quorate.fill" (list $policy "enabled" (not (empty $hasList))) }}
{{- end }}

{{- /* On OpenShift, the chart drops only its own default user, and only if no pod has run with it. */}}
{{- if and .s.isOpenShift (not .s.adaptation) }}
  {{- $user := $v.containerSecurityContext.runAsUser | default $v.podSecurityContext.runAsUser | int }}
  {{- $liveUser := ($live.container.securityContext).runAsUser | default (dig "spec" "securityContext" "runAsUser" 0 $live.pod) | int }}
  {{- $isAdmitted := and (eq $liveUser $user) (or (not $live.set) $live.set.status.replicas) }}
  {{- $_ = set .s "adaptation" (and (eq $user 1001) (not $isAdmitted) (not $v.volumePermissions.enabled) | ternary "force" "disabled") }}
{{- end }}
{{- end }}

{{/* Takes a list of a dict, a key and a value, and sets the key if it is unset. Unlike `merge`, it keeps false. */}}
{{- define "quorate.fill" }}
{{- if kindIs "invalid" (index (first .) (index . 1)) }}{{ $_ := set (first .) (index . 1) (last .) }}{{ end }}
{{- end }}

{{/*
Finds a Secret for each of `s.keys` that the values do not name one for, and lists the Secrets to render in `s.secrets`.

A rollback replays a manifest, so it would put an old password back, or take a later key away. Therefore a new password or secret goes into
a hook, which no revision holds. A Secret that a manifest has made never gains a key, and never becomes a hook.
*/}}
{{- define "quorate.inferSecrets" }}
{{- $s := .s }}
{{- $live := .live }}
{{- $own := $s.ownSecrets }}
{{- $main := get $live.secrets $own.main }}
{{- $hook := or (not $main) (dig "metadata" "annotations" "helm.sh/hook" "" $main) | empty | ternary $own.added $own.main }}

{{- $new := dict }}
{{- range $file, $ref := $s.keys }}
  {{- if $ref.name }}{{ continue }}{{ end }}
  {{- $isJwt := eq $file "jwt.pem" }}
  {{- range $isJwt | ternary (list $own.jwt) (list $own.main $own.added) }}
    {{- if dig . "data" $ref.key "" $live.secrets }}{{ $_ := set $ref "name" . }}{{ end }}
  {{- end }}
  {{- if $ref.name }}{{ continue }}{{ end }}

  {{- $given := and (eq $file "password") $.v.auth.rbac.rootPassword }}
  {{- $_ := set $ref "name" ($isJwt | ternary $own.jwt $hook) }}
  {{- $_ = set $ref "isGenerated" (not $given) }}
  {{- with or $given (and $live.isConnected (include "quorate.generate" $file)) }}
    {{- $_ = merge $new (dict $ref.name (dict $ref.key (b64enc .))) }}
  {{- end }}
{{- end }}

{{- /* The checks let a given password replace the stored one only where no data is left. */}}
{{- with and .v.auth.rbac.rootPassword (not .v.auth.rbac.existingSecret) $s.keys.password }}
  {{- $given := b64enc $.v.auth.rbac.rootPassword }}
  {{- if ne $given (dig .name "data" .key "" $live.secrets) }}{{ $_ := merge $new (dict .name (dict .key $given)) }}{{ end }}
{{- end }}

{{- range $name := values $own | sortAlpha }}
  {{- $stored := get $live.secrets $name }}
  {{- $annotations := dig "metadata" "annotations" dict $stored }}
  {{- $isInherited := and (eq (get $annotations "meta.helm.sh/release-name") $.top.Release.Name) (not (get $annotations "helm.sh/hook")) }}

  {{- /*
  An inherited Secret stays in the manifest for one upgrade, to get the annotation without which Helm would delete it. An older Helm cannot
  roll back to an object that has left the release, so there it stays while the way back to Go is open. The token's key always stays.
  */}}
  {{- $leadsBack := and (ne $.v.clusterVersion "latest") (semverCompare "<4.2.0-0" $.top.Capabilities.HelmVersion.Version) }}
  {{- $stays := and $isInherited (or (ne (get $annotations "helm.sh/resource-policy") "keep") $leadsBack (eq $name $own.jwt)) }}
  {{- if or $stays (hasKey $new $name) }}
    {{- $secret := dict "data" (merge dict (dig $name dict $new) (dig "data" dict $stored)) }}
    {{- $_ := set $secret "annotations" (dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false") }}
    {{- if and $live.isConnected (eq $name $hook) }}
      {{- $owner := dict "meta.helm.sh/release-name" $.top.Release.Name "meta.helm.sh/release-namespace" $s.namespace }}
      {{- $_ = merge $secret.annotations (dict "helm.sh/hook" "pre-install,pre-upgrade") $owner $annotations }}
      {{- $_ = set $secret "labels" (merge (dict "app.kubernetes.io/managed-by" $.top.Release.Service) (dig "metadata" "labels" dict $stored)) }}
    {{- end }}
    {{- $_ = set $s.secrets $name $secret }}
  {{- end }}
{{- end }}

{{- /* A script that applies all that `helm template` prints would start the test's pod. */}}
{{- $_ := set $s "omitsTest" (not $live.isConnected) }}
{{- end }}

{{/* Takes the name of a file in /etc/quorate, and prints new contents for it. */}}
{{- define "quorate.generate" }}
{{- if eq . "password" }}{{ randAlphaNum 32 }}
{{- else if eq . "jwt.pem" }}{{ genPrivateKey "rsa" }}
{{- else }}
  {{- $secret := print "quorate1-" (randBytes 32 | sha256sum) }}
  {{- printf "%s-%.8s\n" $secret (sha256sum $secret) }}
{{- end }}
{{- end }}

{{/* Prints the release's values with all that was inferred, and without credentials. The keys move to the Secret `s.operatorSecret`. */}}
{{- define "quorate.completeValues" }}
{{- $s := .s }}
{{- $v := deepCopy .v }}
{{- $_ := set $v "complete" true }}
{{- $_ = set $v "selectorLabels" $s.selector }}
{{- $_ = set $v.auth.rbac "existingSecretPasswordKey" ($s.keys.password).key }}
{{- $_ = set $v.auth.rbac "keepOpenCluster" (and $s.hasPassword $v.auth.rbac.keepOpenCluster) }}
{{- if not $s.policy }}{{ $_ = set $v "networkPolicy" (dict "enabled" false) }}{{ end }}
{{- range $file, $section := dict "password" $v.auth.rbac "secret" $v.auth.secret "jwt.pem" $v.auth.token.privateKey }}
  {{- with get $s.keys $file }}{{ $_ = set $section "existingSecret" (has .name (values $s.ownSecrets) | ternary $s.operatorSecret .name) }}{{ end }}
{{- end }}

{{- /* Notes end up in logs. A parent's globals may hold its passwords, and the schema refuses a variable until its value is put back. */}}
{{- $_ = unset $v.auth.rbac "rootPassword" }}
{{- $_ = set $v "global" (pick ($v.global | default dict) "imageRegistry" "imagePullSecrets" "storageClass" "defaultStorageClass") }}
{{- with $s.adaptation }}{{ $_ = set $v.global "compatibility" (dict "openshift" (dict "adaptSecurityContext" .)) }}{{ end }}
{{- range $v.extraEnvVars }}
  {{- if and .value (regexMatch "(PASSWORD|SECRET|KEY|_USER|SESSION_TOKEN)$" .name) }}{{ $_ = set . "value" (list "put it back") }}{{ end }}
{{- end }}

{{- /* An empty value is left out, except where it differs from an unset one. */}}
{{- $meaningful := list "clientsFrom" "ingress" "egress" "loadBalancerSourceRanges" "podAntiAffinityPreset" "clusterDomain" "caFilename" }}
{{- $sections := pick $v "image" "auth" "backup" "restore" "recover" "persistence" "service" "networkPolicy" "serviceAccount" | values }}
{{- range $section := concat (values $v.auth) $sections (list $v) }}
  {{- range $key, $value := $section }}
    {{- if or (kindIs "invalid" $value) (not (or $value (kindIs "bool" $value) (has $key $meaningful))) }}{{ $_ = unset $section $key }}{{ end }}
  {{- end }}
{{- end }}
{{- range $key, $value := $v }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
