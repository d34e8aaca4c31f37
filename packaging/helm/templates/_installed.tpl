{{/*
All lookups. It takes the root context, `top`, and the names, `s`, and adds what is installed to `live`. Only _inferred.tpl and the checks
read the result.
*/}}
{{- define "quorate.lookUp" }}
{{- $v := .top.Values }}
{{- $live := .live }}
{{- $name := .s.name }}
{{- $namespace := .s.namespace }}

{{- /* Even an empty list has fields, so only a tool without a cluster gets nothing. */}}
{{- $sets := lookup "apps/v1" "StatefulSet" $namespace "" }}
{{- $_ := set $live "isConnected" (not (empty $sets)) }}
{{- range $sets.items }}
  {{- if eq .metadata.name $name }}
    {{- $_ = mergeOverwrite $live (dict "set" . "pod" .spec.template "selector" .spec.selector.matchLabels) }}
  {{- end }}
{{- end }}
{{- $_ = set $live "service" (lookup "v1" "Service" $namespace $name | dig "spec" dict) }}

{{- if not $live.set }}
  {{- $_ = set $live "claim" (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name)) }}
  {{- /* While the StatefulSet is deleted to change its claims, a running pod and the Service stand in for it. */}}
  {{- with $live.service.selector }}
    {{- $_ = set $live "selector" . }}
    {{- range until (int $v.replicaCount) }}
      {{- $_ = set $live "pod" (or $live.pod (lookup "v1" "Pod" $namespace (printf "%s-%d" $name .))) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $_ = include "quorate.readPod" $live }}

{{- $secrets := append (values .s.ownSecrets) $v.auth.client.existingSecret }}
{{- range concat (values $live.keys) (values (.s.keys | default dict)) }}{{ $secrets = append $secrets .name }}{{ end }}
{{- range $secrets | compact | uniq }}{{ $_ = set $live.secrets . (lookup "v1" "Secret" $namespace .) }}{{ end }}

{{- /* Some deployers may not read quotas, so the chart asks only where a migration drops a limit. */}}
{{- range $resource := list "cpu" "memory" }}
  {{- if and $live.isMigration (dig "resources" "limits" $resource "" $live.container) (not (get (($v.resources).limits | default dict) $resource)) }}
    {{- $_ = set $live "dropsLimit" true }}
  {{- end }}
{{- end }}
{{- if and $live.dropsLimit (not $v.complete) }}
  {{- $quotas := (lookup "v1" "ResourceQuota" $namespace "").items | toJson }}
  {{- $_ = set $live "isGoverned" (or (regexMatch "limits[.](cpu|memory)" $quotas) (lookup "v1" "LimitRange" $namespace "").items | empty | not) }}
{{- end }}

{{- /* Until a migrated release has had complete values, Bitnami's rules may exist only in the installed policy. */}}
{{- $wasInferred := and $live.set (not (dig "metadata" "annotations" "quorate/values" "" $live.set)) (ne (toString $live.peers) "true") }}
{{- $_ = set $live "endsInheritance" (and $v.complete (or $live.isMigration $wasInferred)) }}

{{- /* Some deployers may not read policies, so the chart asks only where it could replace or delete one unnoticed. */}}
{{- $enabled := $v.networkPolicy.enabled }}
{{- $isOpen := and (kindIs "invalid" $enabled) (or $live.service $live.pod (kindIs "slice" $v.networkPolicy.clientsFrom) (values $v.networkPolicy | compact)) }}
{{- if or $enabled $isOpen $live.endsInheritance }}
  {{- $_ = set $live "policy" (lookup "networking.k8s.io/v1" "NetworkPolicy" $namespace $name) }}
{{- end }}

{{- if and (not $v.complete) (kindIs "invalid" $v.founding) (not $live.isMigration) (not $live.hasQuorum) }}
  {{- /* As in a pod, the last source wins. */}}
  {{- range $live.container.envFrom }}
    {{- with .configMapRef }}
      {{- $_ = set $live "founding" (lookup "v1" "ConfigMap" $namespace .name | dig "data" "ETCD_QUORATE_FOUNDING" $live.founding) }}
    {{- end }}
  {{- end }}
  {{- if not $v.serviceAccount.create }}
    {{- $_ = set $live "pullSecrets" (lookup "v1" "ServiceAccount" $namespace ($v.serviceAccount.name | default "default")).imagePullSecrets }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Adds the settings of `pod` to the dict that it takes. The pod may be ours or Bitnami's. */}}
{{- define "quorate.readPod" }}
{{- $live := . }}
{{- $env := .env }}
{{- range (.pod.spec).containers }}
  {{- if eq .name "etcd" }}{{ $_ := set $live "container" . }}{{ end }}
{{- end }}
{{- range .container.env }}
  {{- $_ := set $env .name (.value | default "-") }}
  {{- if and (eq .name "ETCD_ROOT_PASSWORD") (.valueFrom).secretKeyRef }}
    {{- $_ = set $live.keys "password" (pick .valueFrom.secretKeyRef "name" "key") }}
  {{- end }}
{{- end }}

{{- $_ := set . "isMigration" (and .pod (not $env.ETCD_QUORATE_CLUSTER_SIZE_FILE) | empty | not) }}
{{- $_ = set . "hasQuorum" (and .container.readinessProbe (.set.status).readyReplicas | empty | not) }}
{{- $_ = set . "keepsOpen" (or $env.ETCD_ROOT_PASSWORD $env.ETCD_ROOT_PASSWORD_FILE | empty | not) }}
{{- $_ = set . "hasPassword" (or .keepsOpen $env.ETCD_QUORATE_ROOT_PASSWORD_FILE | empty | not) }}
{{- $_ = set . "tokenType" (get $env "ETCD_AUTH_TOKEN" | hasPrefix "jwt" | ternary "jwt" "simple") }}

{{- $peers := false }}
{{- if or (not .pod) (get $env "ETCD_LISTEN_PEER_URLS" | hasPrefix "https") }}{{ $peers = true }}
{{- else if $env.ETCD_QUORATE_SECRET_FILE }}{{ $peers = "prepare" }}{{ end }}
{{- $_ = set . "peers" $peers }}

{{- $tag := get .container "image" | regexFind ":v?3\\.[4-7]([.@-]|$)" | regexFind "3\\.[4-7]" }}
{{- $_ = set . "version" ($env.ETCD_QUORATE_CLUSTER_VERSION_MAX | default (.isMigration | ternary $tag "latest")) }}

{{- /* Our pods project each key to a fixed file name. Bitnami's mount a whole Secret, and name the file in a variable. */}}
{{- $jwtFile := get $env "ETCD_AUTH_TOKEN" | regexFind "priv-key=[^,]*" | trimPrefix "priv-key=" }}
{{- $files := dict "password" (get $env "ETCD_ROOT_PASSWORD_FILE") "jwt.pem" $jwtFile }}
{{- range $volume := (.pod.spec).volumes }}
  {{- $secret := (.secret).secretName }}
  {{- range $source := (.projected).sources }}
    {{- $secret = $secret | default (.secret).name }}
    {{- range (.secret).items }}
      {{- if eq $volume.name "settings" }}{{ $_ = set $live.keys .path (dict "name" $source.secret.name "key" .key) }}{{ end }}
    {{- end }}
  {{- end }}
  {{- range $mount := $live.container.volumeMounts }}
    {{- range $file, $path := $files }}
      {{- if and $live.isMigration $secret (eq $mount.name $volume.name) (eq (clean $mount.mountPath) (dir $path)) }}
        {{- $_ = set $live.keys $file (dict "name" $secret "key" (base $path)) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
