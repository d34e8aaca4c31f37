{{/* Parts of "quorate.settings". Each takes the root context, `top`, and the values, `v`, and adds its decisions to the settings, `s`. */}}

{{- define "quorate.decideLabels" }}
{{- $given := dict }}
{{- range $key := list "commonLabels" "commonAnnotations" "podLabels" "podAnnotations" "jobPodLabels" "jobPodAnnotations" }}
  {{- $value := get $.v $key | default dict }}
  {{- $_ := set $given $key (and $value (tpl (toYaml $value) $.top | fromYaml)) }}
{{- end }}
{{- $own := dict "app.kubernetes.io/name" .s.app "app.kubernetes.io/instance" .top.Release.Name }}
{{- $selector := coalesce .v.selectorLabels .s.liveSelector $own }}
{{- $labels := merge dict $selector $given.commonLabels $own (dict "app.kubernetes.io/component" "etcd") }}
{{- $_ := set .s "selector" $selector }}
{{- $_ = set .s "labels" $labels }}
{{- $_ = set .s "annotations" $given.commonAnnotations }}

{{- /* An administrator's policy may select Bitnami's pods by this label. */}}
{{- $kept := pick (dig "metadata" "labels" dict .s.pod) "app.kubernetes.io/managed-by" }}
{{- $annotations := merge dict $given.podAnnotations $given.commonAnnotations }}
{{- $_ = set .s "memberMetadata" (dict
  "labels" (merge dict $selector $given.podLabels $labels $kept)
  "annotations" (merge dict $annotations (dict "kubectl.kubernetes.io/default-container" "etcd"))) }}

{{- /* A job's pod must not match the selector, or the members would take it for one of them. */}}
{{- $jobLabels := merge (dict "app.kubernetes.io/name" (printf "%.59s-job" .s.name)) $given.jobPodLabels $given.podLabels $given.commonLabels $own }}
{{- if not (hasKey $selector "app.kubernetes.io/name") }}
  {{- range keys $selector }}{{ $_ = unset $jobLabels . }}{{ end }}
{{- end }}
{{- $_ = set .s "jobMetadata" (dict "labels" $jobLabels "annotations" (merge dict $given.jobPodAnnotations $annotations)) }}
{{- end }}

{{/* `founding` is "true" or "false". It is empty while the record of founding.yaml decides. */}}
{{- define "quorate.decideFounding" }}
{{- $founding := "" }}
{{- if kindIs "bool" .v.founding }}{{ $founding = toString .v.founding }}
{{- else if .v.restore.enabled }}{{ $founding = "false" }}
{{- else if not .v.persistence.enabled }}{{ $founding = "true" }}
{{- else if or .s.isMigration .v.recover.pod (and .s.liveContainer.readinessProbe (.s.live.status).readyReplicas) }}{{ $founding = "false" }}
{{- else }}
  {{- /* No pod is ready, so the installed prohibition stays. As in a pod, the last source wins. */}}
  {{- range .s.liveContainer.envFrom }}
    {{- with .configMapRef }}
      {{- $founding = lookup "v1" "ConfigMap" $.s.namespace .name | dig "data" "ETCD_QUORATE_FOUNDING" $founding }}
    {{- end }}
  {{- end }}
  {{- if ne $founding "false" }}{{ $founding = "" }}{{ end }}
{{- end }}
{{- $_ := set .s "founding" $founding }}
{{- end }}

{{/*
The token names the namespace, so a copy in another one cannot join. A member refuses another token only from a new address or an
empty volume. So an inherited token is replaced in the first upgrade that has neither.
*/}}
{{- define "quorate.decideToken" }}
{{- $isSteady := and .v.persistence.enabled (eq .s.peers .s.livePeers) (eq (int (.s.live.status).readyReplicas) (int .v.replicaCount)) }}
{{- $kept := and (not $isSteady) .s.liveEnv.ETCD_INITIAL_CLUSTER_TOKEN }}
{{- $_ := set .s "token" (coalesce .v.initialClusterToken $kept (print .s.name ".$(NAMESPACE)")) }}
{{- end }}

{{- define "quorate.decidePolicy" }}
{{- $v := .v.networkPolicy }}
{{- $isStated := kindIs "bool" $v.enabled }}
{{- $live := dict }}
{{- with and (or $v.enabled (not $isStated)) (lookup "networking.k8s.io/v1" "NetworkPolicy" .s.namespace .s.name) }}
  {{- if eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.top.Release.Name }}{{ $live = .spec }}{{ end }}
{{- end }}
{{- $_ := set .s "livePolicy" $live }}
{{- $_ = set .s "hasPolicy" ($isStated | ternary $v.enabled (or $live (kindIs "slice" $v.clientsFrom) $v.egress)) }}
{{- end }}

{{/* OpenShift admits only the user and the groups that it assigns. Unasked, the chart drops only its own default, and only if no pod has run with it. */}}
{{- define "quorate.decideUser" }}
{{- $mode := dig "compatibility" "openshift" "adaptSecurityContext" "" (.v.global | default dict) }}
{{- $user := .v.containerSecurityContext.runAsUser | default .v.podSecurityContext.runAsUser | int }}
{{- $liveUser := (.s.liveContainer.securityContext).runAsUser | default (dig "spec" "securityContext" "runAsUser" 0 .s.pod) | int }}
{{- $isAdmitted := and (eq $liveUser $user) (or (not .s.live) .s.live.status.replicas) }}
{{- $isDefault := and (not $mode) (eq $user 1001) (not $isAdmitted) (not .v.volumePermissions.enabled) }}
{{- $isOpenShift := .top.Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- $_ := set .s "isUserAssigned" (or (eq $mode "force") (and $isOpenShift (or (eq $mode "auto") $isDefault))) }}
{{- range $key := list "podSecurityContext" "containerSecurityContext" }}
  {{- $context := get $.v $key }}
  {{- if $.s.isUserAssigned }}{{ $context = omit $context "runAsUser" "runAsGroup" "fsGroup" }}{{ end }}
  {{- $_ = set $.s $key (and $context.enabled (omit $context "enabled")) }}
{{- end }}
{{- end }}
