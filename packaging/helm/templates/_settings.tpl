{{/* The decisions that follow from the values and from the installed StatefulSet, as JSON. */}}
{{- define "quorate.settings" }}
{{- $v := .Values }}
{{- $app := $v.nameOverride | default "etcd" }}
{{- $name := contains $app .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $app) }}
{{- $name = $v.fullnameOverride | default $name }}
{{- $s := dict "name" $name "app" $app "headless" ($v.headlessServiceName | default (print $name "-headless")) }}
{{- $_ := set $s "domain" (list "$(NAMESPACE).svc" $v.clusterDomain | compact | join ".") }}
{{- $_ = set $s "port" (dig "ports" "client" $v.service.port $v.service) }}

{{- /* Even an empty list has fields, so only a tool without a cluster gets nothing. */}}
{{- $_ = set $s "isConnected" (lookup "apps/v1" "StatefulSet" .Release.Namespace "" | empty | not) }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $container := dict }}
{{- range dig "spec" "template" "spec" "containers" list $live }}
  {{- if eq .name "etcd" }}{{ $container = . }}{{ end }}
{{- end }}
{{- $env := dict }}
{{- range $container.env }}{{ $_ = set $env .name (.value | default "-") }}{{ end }}
{{- $_ = merge $s (dict "live" $live "liveContainer" $container "liveEnv" $env) }}
{{- $_ = set $s "isMigration" (and $live (not $env.ETCD_QUORATE_CLUSTER_SIZE_FILE) | empty | not) }}
{{- $_ = set $s "stored" (lookup "v1" "Secret" .Release.Namespace $name | dig "data" dict) }}

{{- $labels := dict "app.kubernetes.io/name" $app "app.kubernetes.io/instance" .Release.Name }}
{{- $_ = set $s "selector" ($v.selectorLabels | default (dig "spec" "selector" "matchLabels" $labels $live)) }}
{{- $_ = set $s "labels" (merge dict $s.selector $labels (dict "app.kubernetes.io/component" "etcd")) }}

{{- /* ETCD_ROOT_PASSWORD_FILE leaves an open cluster with keys open, as Bitnami's image does. Only a new request closes it. */}}
{{- $asked := or $v.auth.rbac.enabled (kindIs "bool" $v.auth.rbac.create | ternary $v.auth.rbac.create $v.auth.rbac.enabled) }}
{{- $spares := or $env.ETCD_ROOT_PASSWORD $env.ETCD_ROOT_PASSWORD_FILE }}
{{- $_ = set $s "asksPassword" $asked }}
{{- $_ = set $s "hadPassword" (or $spares $env.ETCD_QUORATE_ROOT_PASSWORD_FILE) }}
{{- $_ = set $s "hasPassword" (kindIs "bool" $asked | ternary $asked (or $s.hadPassword (not $live))) }}
{{- $_ = set $s "password" (dict "name" $name "key" "etcd-root-password") }}
{{- with $v.auth.rbac.existingSecret }}
  {{- $_ = set $s "password" (dict "name" (tpl . $) "key" ($v.auth.rbac.existingSecretPasswordKey | default $s.password.key)) }}
{{- end }}
{{- $closes := and (not $spares) (or $asked $s.hadPassword) }}
{{- $_ = set $s "passwordVariable" (empty $closes | ternary "ETCD_ROOT_PASSWORD_FILE" "ETCD_QUORATE_ROOT_PASSWORD_FILE") }}

{{- $peers := "false" }}
{{- if or (not $live) (get $env "ETCD_LISTEN_PEER_URLS" | hasPrefix "https") }}{{ $peers = "true" }}
{{- else if $env.ETCD_QUORATE_SECRET_FILE }}{{ $peers = "prepare" }}{{ end }}
{{- $_ = set $s "livePeers" $peers }}
{{- if not (kindIs "invalid" $v.auth.peer.secureTransport) }}{{ $peers = toString $v.auth.peer.secureTransport }}{{ end }}
{{- $_ = set $s "peers" $peers }}
{{- $_ = set $s "hasSecret" (ne $peers "false") }}
{{- $_ = set $s "peerScheme" (eq $peers "true" | ternary "https" "http") }}
{{- $_ = set $s "scheme" (empty $v.auth.client.secureTransport | ternary "http" "https") }}
{{- $token := $v.auth.token.type | default (get $env "ETCD_AUTH_TOKEN") }}
{{- $_ = set $s "hasJwt" (and (dig "enabled" true $v.auth.token) (hasPrefix "jwt" $token)) }}

{{- $tag := get $container "image" | regexFind ":v?3\\.[4-7]([.@-]|$)" | regexFind "3\\.[4-7]" }}
{{- $_ = set $s "version" (coalesce $v.clusterVersion $env.ETCD_QUORATE_CLUSTER_VERSION_MAX ($s.isMigration | ternary $tag "latest")) }}
{{- $_ = set $s "storageClass" (coalesce ($v.global).storageClass $v.persistence.storageClass ($v.global).defaultStorageClass) }}
{{- $_ = set $s "tag" .Chart.AppVersion }}
{{- toJson $s }}
{{- end }}
