{{/* The decisions that follow from the values and from the installed release, as JSON. */}}
{{- define "quorate.settings" }}
{{- $v := .Values }}
{{- $app := $v.nameOverride | default "etcd" }}
{{- $name := include "quorate.fullname" (list . "etcd") }}
{{- $s := dict "name" $name "namespace" .Release.Namespace "app" $app "headless" ($v.headlessServiceName | default (print $name "-headless")) }}
{{- $_ := set $s "domain" (list "$(NAMESPACE).svc" $v.clusterDomain | compact | join ".") }}
{{- $_ = set $s "port" (dig "ports" "client" $v.service.port $v.service) }}

{{- /* Even an empty list has fields, so only a tool without a cluster gets nothing. */}}
{{- $_ = set $s "isConnected" (lookup "apps/v1" "StatefulSet" .Release.Namespace "" | empty | not) }}
{{- $s = include "quorate.installed" (dict "top" . "s" $s) | fromJson | mergeOverwrite $s }}
{{- $env := $s.liveEnv }}
{{- $_ = set $s "isMigration" (and $s.pod (not $env.ETCD_QUORATE_CLUSTER_SIZE_FILE) | empty | not) }}
{{- $_ = set $s "liveSecret" (lookup "v1" "Secret" .Release.Namespace $name) }}
{{- $_ = set $s "stored" (dig "data" dict $s.liveSecret) }}

{{- /* ETCD_ROOT_PASSWORD_FILE leaves an open cluster with keys open, as Bitnami's image does. Only a new request closes it. */}}
{{- $asked := or $v.auth.rbac.enabled (kindIs "bool" $v.auth.rbac.create | ternary $v.auth.rbac.create $v.auth.rbac.enabled) }}
{{- $spares := or $env.ETCD_ROOT_PASSWORD $env.ETCD_ROOT_PASSWORD_FILE }}
{{- $_ = set $s "asksPassword" $asked }}
{{- $_ = set $s "hadPassword" (or $spares $env.ETCD_QUORATE_ROOT_PASSWORD_FILE) }}
{{- $_ = set $s "hasPassword" (kindIs "bool" $asked | ternary $asked (or $s.hadPassword (not $s.pod))) }}
{{- $_ = set $s "password" (dict "name" $name "key" "etcd-root-password") }}
{{- with $v.auth.rbac.existingSecret }}
  {{- $_ = set $s "password" (dict "name" (tpl . $) "key" ($v.auth.rbac.existingSecretPasswordKey | default $s.password.key)) }}
{{- end }}
{{- $closes := and (not $spares) (or $asked $s.hadPassword) }}
{{- $_ = set $s "passwordVariable" (empty $closes | ternary "ETCD_ROOT_PASSWORD_FILE" "ETCD_QUORATE_ROOT_PASSWORD_FILE") }}

{{- $peers := "false" }}
{{- if or (not $s.pod) (get $env "ETCD_LISTEN_PEER_URLS" | hasPrefix "https") }}{{ $peers = "true" }}
{{- else if $env.ETCD_QUORATE_SECRET_FILE }}{{ $peers = "prepare" }}{{ end }}
{{- $_ = set $s "livePeers" $peers }}
{{- if not (kindIs "invalid" $v.auth.peer.secureTransport) }}{{ $peers = toString $v.auth.peer.secureTransport }}{{ end }}
{{- $_ = set $s "peers" $peers }}
{{- $_ = set $s "hasSecret" (ne $peers "false") }}
{{- $_ = set $s "peerScheme" (eq $peers "true" | ternary "https" "http") }}
{{- $_ = set $s "scheme" (empty $v.auth.client.secureTransport | ternary "http" "https") }}
{{- $token := $v.auth.token.type | default (get $env "ETCD_AUTH_TOKEN") }}
{{- $_ = set $s "hasJwt" (and (dig "enabled" true $v.auth.token) (hasPrefix "jwt" $token)) }}

{{- $tag := get $s.liveContainer "image" | regexFind ":v?3\\.[4-7]([.@-]|$)" | regexFind "3\\.[4-7]" }}
{{- $_ = set $s "version" (coalesce $v.clusterVersion $env.ETCD_QUORATE_CLUSTER_VERSION_MAX ($s.isMigration | ternary $tag "latest")) }}
{{- $_ = set $s "storageClass" (coalesce ($v.global).storageClass $v.persistence.storageClass ($v.global).defaultStorageClass) }}
{{- $_ = set $s "tag" .Chart.AppVersion }}
{{- /* `helm upgrade --reuse-values` gives no defaults to the values that the installed chart lacked. */}}
{{- $_ = set $s "grace" ($v.terminationGracePeriodSeconds | default 300) }}
{{- range $key := list "extraVolumes" "extraVolumeMounts" }}
  {{- $_ = set $s $key (and (get $v $key) (tpl (get $v $key | toYaml) $ | fromYamlArray)) }}
{{- end }}
{{- range list "Labels" "Founding" "Token" "Policy" "User" }}
  {{- $_ = include (print "quorate.decide" .) (dict "top" $ "s" $s "v" $v.AsMap) }}
{{- end }}
{{- toJson $s }}
{{- end }}

{{/* Takes a list of a chart's context and its default name. */}}
{{- define "quorate.fullname" }}
{{- $top := first . }}
{{- $app := $top.Values.nameOverride | default (last .) }}
{{- $name := contains $app $top.Release.Name | ternary $top.Release.Name (printf "%s-%s" $top.Release.Name $app) }}
{{- $top.Values.fullnameOverride | default $name }}
{{- end }}

{{/* An object's metadata. It takes the settings, `s`, and may take a `name`, and further `labels` and `annotations`. */}}
{{- define "quorate.metadata" -}}
name: {{ .name | default .s.name }}
namespace: {{ quote .s.namespace }}
labels: {{- merge dict (.labels | default dict) .s.labels | toYaml | nindent 2 }}
{{- with merge dict (.annotations | default dict) .s.annotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
