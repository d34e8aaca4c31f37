{{/* Refuses to generate a key that exists elsewhere, and to mount one that is missing or may be deleted. */}}
{{- define "quorate.checkCredentials" }}
{{- $s := .s }}
{{- $v := .top.Values }}
{{- $live := .live }}
{{- $rbac := $v.auth.rbac }}
{{- $password := $s.keys.password | default dict }}
{{- $jwt := get $s.keys "jwt.pem" | default dict }}
{{- $stored := and $password (dig $password.name "data" $password.key "" $live.secrets | b64dec) }}
{{- $isEmpty := and (eq (dig "status" "phase" "" $live.claim) "Pending") (not $live.claim.spec.dataSource) (not $live.claim.spec.volumeName) }}
{{- $hasLoneData := and $live.claim (not $isEmpty) (not $live.pod) }}

{{- $_ := merge .rules (dict
  "the installed cluster has no password: to use the given one, set auth.rbac.create=true"
    (and (not $s.hasPassword) (not $s.statesPassword) (or $rbac.rootPassword $rbac.existingSecret))
  "auth.rbac.rootPassword cannot change the password: run `etcdctl user passwd root` and update the Secret first"
    (and (or $live.pod $live.claim) $rbac.rootPassword $stored (ne $stored $rbac.rootPassword))
  "the data has its own password: set auth.rbac.existingSecret or auth.rbac.rootPassword, or auth.rbac.create=false if it has none"
    (and $password.isGenerated $live.isConnected (or $live.hasPassword $v.restore.enabled $hasLoneData))
  "the members have their own secret: set auth.secret.existingSecret as before"
    (and ($s.keys.secret).isGenerated $live.env.ETCD_QUORATE_SECRET_FILE)
  "the members have their own key for tokens: set auth.token.privateKey.existingSecret as before"
    (and $jwt.isGenerated (get $live.keys "jwt.pem"))
  "auth.token.privateKey.existingSecret is needed for an auth.token.signMethod without RSA"
    (and $jwt (not $v.auth.token.privateKey.existingSecret) (not (regexMatch "^[RP]S" $v.auth.token.signMethod)))
) }}

{{- $isRendered := and (not $live.isConnected) (not (include "quorate.isPreview" .)) }}

{{- /* The first sync of a migration prunes Bitnami's Secrets. It has a capped cluster version, and no secret for the peers yet. */}}
{{- $prunable := list }}
{{- if $v.complete }}
  {{- $prunable = values $s.ownSecrets }}
{{- else if and $isRendered (ne (toString $s.version) "latest") (not $s.hasSecret) }}
  {{- $prunable = list $s.ownSecrets.jwt }}
  {{- /* Bitnami's chart makes the main Secret only for a password, and only with this key. */}}
  {{- $isForeign := or (not $password) (and (eq $password.name $s.name) (ne $password.key "etcd-root-password")) }}
  {{- if not (or $isForeign (hasKey $s.secrets $s.name)) }}{{ $prunable = append $prunable $s.name }}{{ end }}
{{- end }}

{{- range $file, $ref := $s.keys }}
  {{- $isNamed := not (hasKey $ref "isGenerated") }}
  {{- $_ = merge $.rules (dict
    (printf "without a cluster, the key %s cannot be generated and kept: set %s, or use --dry-run=server" $ref.key $ref.value)
      (and $isRendered $ref.isGenerated)
    (printf "a chart may delete the Secret %s: copy its key %s to %s, and set %s to that" $ref.name $ref.key $s.operatorSecret $ref.value)
      (and $isNamed (has $ref.name $prunable))
  ) }}

  {{- if and $ref.name (or $live.pod $hasLoneData) }}
    {{- /* Without a pod, only a kept Secret tells the data's password. */}}
    {{- $old := get $live.keys $file | default (dict "name" "" "key" "") }}
    {{- if and $hasLoneData (eq $file "password") }}{{ $old = dict "name" $s.name "key" "etcd-root-password" }}{{ end }}
    {{- $before := dig $old.name "data" $old.key "" $live.secrets | b64dec | trim }}
    {{- $after := dig $ref.name "data" $ref.key "" $live.secrets | b64dec | trim }}
    {{- $changesOwner := has (empty $v.complete | ternary $ref.name $old.name) (values $s.ownSecrets) }}
    {{- $_ = merge $.rules (dict
      (printf "%s: there is no Secret %s with the key %s" $ref.value $ref.name $ref.key)
        (and $v.complete $live.pod (not $after) (ne (print $old.name "/" $old.key) (print $ref.name "/" $ref.key)))
      (printf "%s: the key %s differs between %s and %s; correct the one that the cluster does not have, or delete a left-over Secret" $ref.value $ref.key $ref.name $old.name)
        (and $changesOwner $before $after (ne $before $after))
    ) }}
  {{- end }}
{{- end }}

{{- /* Complete values render no Secret, so Helm would delete the release's own while the old pods still need them to restart. */}}
{{- range $old := and $v.complete $live.keys | default dict }}
  {{- $annotations := dig $old.name "metadata" "annotations" dict $live.secrets }}
  {{- $isOwn := and (has $old.name (values $s.ownSecrets)) (include "quorate.isOfRelease" (list (get $live.secrets $old.name) $.top)) }}
  {{- $command := printf "kubectl -n %s annotate secret %s helm.sh/resource-policy=keep argocd.argoproj.io/sync-options=Prune=false" $s.namespace $old.name }}
  {{- $_ = set $.rules (printf "the pods mount a Secret that this upgrade would delete: first run `%s`" $command)
    (and $isOwn (ne (get $annotations "helm.sh/resource-policy") "keep")) }}
{{- end }}
{{- end }}

{{/* Prints something under `helm upgrade --dry-run`, which knows the cluster's kinds, but allows no lookup. Argo CD never claims an upgrade. */}}
{{- define "quorate.isPreview" }}
{{- if and (not .live.isConnected) .top.Release.IsUpgrade (.top.Capabilities.APIVersions.Has "apps/v1/StatefulSet") }}true{{ end }}
{{- end }}

{{/* Takes a list of an object and the root context. Prints something if the release has made the object. Only Helm writes the annotation. */}}
{{- define "quorate.isOfRelease" }}
{{- $owner := dig "metadata" "labels" "app.kubernetes.io/instance" "" (first .) }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" $owner (first .)) (last .).Release.Name }}true{{ end }}
{{- end }}
