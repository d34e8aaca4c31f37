{{/* The decisions that follow from the values, as JSON. */}}
{{- define "quorate.settings" }}
{{- /* The result is kept in the root context, so that all files get the same view of the cluster and the same generated keys. */}}
{{- if not .Quorate }}
  {{- $live := dict "founding" "" }}
  {{- range list "set" "pod" "container" "env" "keys" "secrets" "claim" "policy" }}{{ $_ := set $live . dict }}{{ end }}
  {{- $c := dict "top" . "v" (deepCopy .Values.AsMap) "s" dict "live" $live }}

  {{- $steps := list "readValues" "lookUp" "inferValues" "decide" "inferSecrets" }}
  {{- if .Values.complete }}{{ $steps = list "readValues" "decide" "lookUp" }}{{ end }}
  {{- range $steps }}{{ $_ := include (print "quorate." .) $c }}{{ end }}
  {{- $_ := set . "Quorate" (omit $c "top" | toJson) }}
{{- end }}
{{- (fromJson .Quorate).s | toJson }}
{{- end }}

{{/* These steps take the root context, `top`, and a copy of the values, `v`. They add to the settings, `s`. */}}

{{- define "quorate.readValues" }}
{{- $v := .v }}
{{- $s := .s }}
{{- $name := include "quorate.fullname" (list .top "etcd") }}
{{- $_ := set $s "name" $name }}
{{- $_ = set $s "namespace" .top.Release.Namespace }}
{{- $_ = set $s "app" ($v.nameOverride | default "etcd") }}
{{- $_ = set $s "headless" ($v.headlessServiceName | default (print $name "-headless")) }}
{{- $_ = set $s "domain" (list "$(NAMESPACE).svc" $v.clusterDomain | compact | join ".") }}

{{- /* This chart or Bitnami's may make Secrets of these names, so a deployment tool may delete them. */}}
{{- $_ = set $s "ownSecrets" (dict "main" $name "added" (print $name "-generated") "jwt" (print $name "-jwt-token")) }}
{{- $_ = set $s "operatorSecret" (print $name "-credentials") }}
{{- $_ = set $s "secrets" dict }}

{{- /* Bitnami's chart has a second name for these two. */}}
{{- $rbac := $v.auth.rbac }}
{{- if or $rbac.enabled (kindIs "invalid" $rbac.create) }}{{ $_ = set $rbac "create" $rbac.enabled }}{{ end }}
{{- if not (dig "enabled" true $v.auth.token) }}{{ $_ = set $v.auth.token "type" "simple" }}{{ end }}

{{- $policy := $v.networkPolicy }}
{{- $_ = set $s "statesPassword" (kindIs "bool" $rbac.create) }}
{{- $_ = set $s "statesIngress" (or (kindIs "slice" $policy.clientsFrom) (kindIs "slice" $policy.ingress) (kindIs "bool" $policy.allowExternal)) }}
{{- $_ = set $s "statesEgress" (or (kindIs "slice" $policy.egress) (kindIs "bool" $policy.allowExternalEgress)) }}
{{- $_ = set $s "isOpenShift" (.top.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
{{- $_ = set $s "adaptation" (dig "compatibility" "openshift" "adaptSecurityContext" "" ($v.global | default dict)) }}
{{- end }}

{{- define "quorate.decide" }}
{{- $v := .v }}
{{- $s := .s }}
{{- $_ := set $s "port" (dig "ports" "client" $v.service.port $v.service) }}
{{- $_ = set $s "version" $v.clusterVersion }}
{{- $_ = set $s "storageClass" (coalesce ($v.global).storageClass $v.persistence.storageClass ($v.global).defaultStorageClass) }}
{{- $_ = set $s "tag" .top.Chart.AppVersion }}
{{- /* The token names the namespace, so a copy in another one cannot join. */}}
{{- $_ = set $s "token" ($v.initialClusterToken | default (print $s.name ".$(NAMESPACE)")) }}

{{- /* `helm upgrade --reuse-values` gives no defaults to the values that the installed chart lacked. */}}
{{- $_ = set $s "grace" ($v.terminationGracePeriodSeconds | default 300) }}
{{- $small := dict "requests" (dict "cpu" "10m" "memory" "32Mi") "limits" (dict "cpu" "500m" "memory" "128Mi") }}
{{- $_ = set $s "jobResources" ($v.jobResources | default $small) }}
{{- range $key := list "extraVolumes" "extraVolumeMounts" }}
  {{- $_ = set $s $key (and (get $v $key) (tpl (get $v $key | toYaml) $.top | fromYamlArray)) }}
{{- end }}

{{- /* This is "true" or "false". It is empty while the record of founding.yaml decides. */}}
{{- $founding := "" }}
{{- if kindIs "bool" $v.founding }}{{ $founding = toString $v.founding }}
{{- else if or $v.restore.enabled $v.recover.pod }}{{ $founding = "false" }}
{{- else if not $v.persistence.enabled }}{{ $founding = "true" }}{{ end }}
{{- $_ = set $s "founding" $founding }}

{{- /* OpenShift admits only the user and the groups that it assigns. */}}
{{- $_ = set $s "isUserAssigned" (or (eq (toString $s.adaptation) "force") (and $s.isOpenShift (eq (toString $s.adaptation) "auto"))) }}
{{- range $key := list "podSecurityContext" "containerSecurityContext" }}
  {{- $context := get $v $key }}
  {{- if $s.isUserAssigned }}{{ $context = omit $context "runAsUser" "runAsGroup" "fsGroup" }}{{ end }}
  {{- $_ = set $s $key (and $context.enabled (omit $context "enabled")) }}
{{- end }}

{{- /* A container's own settings win over the pod's. */}}
{{- $_ = set $s "process" dict }}
{{- range list $s.podSecurityContext $s.containerSecurityContext | compact }}
  {{- range $key, $value := . }}
    {{- if not (kindIs "invalid" $value) }}{{ $_ = set $s.process $key $value }}{{ end }}
  {{- end }}
{{- end }}
{{- /* Without fsGroup, mounted files belong to root's group. */}}
{{- $_ = set $s "fileMode" (and $s.process.runAsGroup (not (hasKey $s.process "fsGroup")) | empty | ternary "0440" "0444") }}

{{- range list "Auth" "Labels" "Policy" "Variables" }}{{ $_ = include (print "quorate.decide" .) $ }}{{ end }}
{{- end }}

{{/* Adapts the extraEnvVars that were written for Bitnami's chart. `extraNames` has the names of the given ones. */}}
{{- define "quorate.decideVariables" }}
{{- $names := list }}
{{- $usesDns := true }}
{{- range .v.extraEnvVars }}
  {{- $names = append $names .name }}
  {{- if eq .name "ETCD_QUORATE_PEERS_DNS" }}{{ $usesDns = .value }}{{ end }}
{{- end }}

{{- $variables := list }}
{{- $theirs := dict
  "MY_POD_IP" (dict "valueFrom" (dict "fieldRef" (dict "fieldPath" "status.podIP")))
  "MY_POD_NAME" (dict "value" "$(POD)")
  "MY_STS_NAME" (dict "value" .s.name)
}}
{{- range $name, $source := $theirs }}
  {{- if and (contains (printf "$(%s)" $name) (toJson $.v.extraEnvVars)) (not (has $name $names)) }}
    {{- $variables = append $variables (set $source "name" $name) }}
  {{- end }}
{{- end }}

{{- /* A member that finds its peers by DNS exits on a fixed state or list. */}}
{{- range .v.extraEnvVars }}
  {{- $isFixed := and (regexMatch "^ETCD_INITIAL_CLUSTER(_STATE)?$" .name) (ne (toString .value) "auto") }}
  {{- if not (and $usesDns $isFixed) }}{{ $variables = append $variables . }}{{ end }}
{{- end }}
{{- $_ := set .s "extraEnvVars" $variables }}
{{- $_ = set .s "extraNames" $names }}
{{- end }}

{{/* `keys` maps each credential's file in /etc/quorate to its Secret, its key there, and the value that names the Secret. */}}
{{- define "quorate.decideAuth" }}
{{- $s := .s }}
{{- $auth := .v.auth }}
{{- $_ := set $s "hasPassword" (not (empty $auth.rbac.create)) }}
{{- $_ = set $s "passwordVariable" (empty $auth.rbac.keepOpenCluster | ternary "ETCD_QUORATE_ROOT_PASSWORD_FILE" "ETCD_ROOT_PASSWORD_FILE") }}
{{- $_ = set $s "peers" ($auth.peer.secureTransport | default false | toString) }}
{{- $_ = set $s "hasSecret" (ne $s.peers "false") }}
{{- $_ = set $s "hasJwt" (eq (toString $auth.token.type) "jwt") }}
{{- $_ = set $s "peerScheme" (eq $s.peers "true" | ternary "https" "http") }}
{{- $_ = set $s "scheme" (empty $auth.client.secureTransport | ternary "http" "https") }}

{{- with $auth.client }}
  {{- $_ = set $s "demandsCertificates" (or .enableAuthentication (and .existingSecret .caFilename .caDemandsCertificates)) }}
  {{- /* This is empty if a member may start without a CA. */}}
  {{- $_ = set $s "caKey" (or .caFilename (and .enableAuthentication "ca.crt")) }}
{{- end }}

{{- $keys := dict }}
{{- if $s.hasPassword }}
  {{- $name := and $auth.rbac.existingSecret (tpl $auth.rbac.existingSecret .top) | default "" }}
  {{- $key := and $name $auth.rbac.existingSecretPasswordKey | default "etcd-root-password" }}
  {{- $_ = set $keys "password" (dict "name" $name "key" $key "value" "auth.rbac.existingSecret") }}
{{- end }}
{{- if $s.hasSecret }}
  {{- $_ = set $keys "secret" (dict "name" ($auth.secret.existingSecret | default "") "key" "quorate-secret" "value" "auth.secret.existingSecret") }}
{{- end }}
{{- with and $s.hasJwt $auth.token.privateKey }}
  {{- $_ = set $keys "jwt.pem" (dict "name" (.existingSecret | default "") "key" .filename "value" "auth.token.privateKey.existingSecret") }}
{{- end }}
{{- $_ = set $s "keys" $keys }}
{{- end }}

{{- define "quorate.decideLabels" }}
{{- $given := dict }}
{{- range $key := list "selectorLabels" "commonLabels" "commonAnnotations" "podLabels" "podAnnotations" "jobPodLabels" "jobPodAnnotations" }}
  {{- $value := get $.v $key | default dict }}
  {{- $_ := set $given $key (and $value (tpl (toYaml $value) $.top | fromYaml)) }}
{{- end }}
{{- $own := dict "app.kubernetes.io/name" .s.app "app.kubernetes.io/instance" .top.Release.Name }}
{{- $selector := $given.selectorLabels | default $own }}
{{- $labels := merge dict $selector $given.commonLabels $own (dict "app.kubernetes.io/component" "etcd") }}
{{- $_ := set .s "selector" $selector }}
{{- $_ = set .s "labels" $labels }}
{{- $_ = set .s "annotations" $given.commonAnnotations }}

{{- $annotations := merge dict $given.podAnnotations $given.commonAnnotations }}
{{- $_ = set .s "memberMetadata" (dict
  "labels" (merge dict $selector $given.podLabels $labels)
  "annotations" (merge dict $annotations (dict "kubectl.kubernetes.io/default-container" "etcd"))) }}

{{- /* A job's pod must not match the selector, or the members would take it for one of them. */}}
{{- $jobLabels := merge (dict "app.kubernetes.io/name" (printf "%.59s-job" .s.name)) $given.jobPodLabels $given.podLabels $given.commonLabels $own }}
{{- if not (hasKey $selector "app.kubernetes.io/name") }}
  {{- range keys $selector }}{{ $_ = unset $jobLabels . }}{{ end }}
{{- end }}
{{- $_ = set .s "jobMetadata" (dict "labels" $jobLabels "annotations" (merge dict $given.jobPodAnnotations $annotations)) }}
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
