{{/* Refuses the values that the schema cannot judge. */}}
{{- define "quorate.checkValues" }}
{{- $s := .s }}
{{- $v := .top.Values }}
{{- $rbac := $v.auth.rbac }}
{{- $client := $v.auth.client }}
{{- $isMounted := hasPrefix (print $v.persistence.mountPath "/") $v.restore.url }}
{{- range $s.extraVolumeMounts | default list }}{{ $isMounted = or $isMounted (hasPrefix .mountPath $v.restore.url) }}{{ end }}
{{- $pods := list }}
{{- range until (int $v.replicaCount) }}{{ $pods = append $pods (printf "%s-%d" $s.name .) }}{{ end }}

{{- $_ := merge .rules (dict
  "image.repository must say where you have pushed Quorate's image"
    (regexMatch "^$|(bitnami[a-z]*|milvusdb)/etcd$" $v.image.repository)
  "image.tag is one of Bitnami's: empty it, or give the tag of Quorate's image"
    (regexMatch "-debian-[0-9]+-r[0-9]+$" (toString $v.image.tag))
  "recover.lost must not list the survivor in recover.pod"
    (has $v.recover.pod $v.recover.lost)
  "auth.rbac.rootPassword and auth.rbac.existingSecret exclude each other"
    (and $rbac.rootPassword $rbac.existingSecret)
  "auth.rbac.keepOpenCluster would keep a later password from closing the cluster: set it to false while auth.rbac.create is"
    (and $rbac.keepOpenCluster (not $s.hasPassword))
  "auth.rbac.allowNoneAuthentication=false needs auth.rbac.create=true"
    (and (not $s.hasPassword) (not (dig "allowNoneAuthentication" true $rbac)))
  "auth.client.existingSecret and auth.client.enableAuthentication need auth.client.secureTransport=true"
    (and (not $client.secureTransport) (or $client.existingSecret $client.enableAuthentication))
  "auth.client.secureTransport needs auth.client.existingSecret, or the secret of auth.peer.secureTransport"
    (and $client.secureTransport (not $client.existingSecret) (not $s.hasSecret))
  "the secret of auth.peer.secureTransport also guards the client port, and auth.client.existingSecret brings no other check: set auth.rbac.create or auth.client.enableAuthentication, or admit every client with ETCD_AUTO_TLS=true in extraEnvVars"
    (and $s.hasSecret $client.existingSecret (not $s.hasPassword) (not $s.demandsCertificates)
      (not (has "ETCD_AUTO_TLS" $s.extraNames)) (not (has "ETCD_TRUSTED_CA_FILE" $s.extraNames)))
  "auth.secret has no effect while auth.peer.secureTransport is false"
    (and (not $s.hasSecret) (or $v.auth.secret.existingSecret $v.auth.secret.hosts))
  "backup.url is missing beside the other values of backup"
    (and (not (or $v.backup.url $v.restore.url)) (or $v.backup.recipient $v.backup.existingSecret $v.backup.existingClaim $v.restore.enabled))
  "a directory in backup.url or restore.url needs backup.existingClaim"
    (and (or (hasPrefix "/" $v.backup.url) (and (hasPrefix "/backup/" $v.restore.url) (not $isMounted))) (not $v.backup.existingClaim))
  "a path in restore.url must lie below /backup, persistence.mountPath or one of extraVolumeMounts"
    (and (hasPrefix "/" $v.restore.url) (not (hasPrefix "/backup/" $v.restore.url)) (not $isMounted))
  "a bucket needs backup.recipient, or --unencrypted in backup.extraArgs"
    (and (contains "://" $v.backup.url) (not $v.backup.recipient) (not (has "--unencrypted" $v.backup.extraArgs)))
  "backup.identitySecret is needed for backup.verify.enabled and for restore.enabled"
    (and $v.backup.recipient (or $v.backup.verify.enabled $v.restore.enabled) (not $v.backup.identitySecret))
  "restore.enabled and founding=true exclude each other"
    (and $v.restore.enabled $v.founding)
  "recover.pod must name a pod of this release, and needs persistence.enabled"
    (and $v.recover.pod (not (and (has $v.recover.pod $pods) $v.persistence.enabled)))
  "volumePermissions.enabled needs volumePermissions.image.repository"
    (and $v.volumePermissions.enabled (not $v.volumePermissions.image.repository))
  "volumePermissions.enabled needs a fixed user: set global.compatibility.openshift.adaptSecurityContext=disabled"
    (and $v.volumePermissions.enabled $s.isUserAssigned)
  "service.nodePorts.client needs another service.type"
    (and $v.service.nodePorts.client (eq $v.service.type "ClusterIP"))
  "metrics.prometheusRule.enabled needs metrics.podMonitor.enabled"
    (and $v.metrics.prometheusRule.enabled (not $v.metrics.podMonitor.enabled))
  "service.loadBalancerSourceRanges needs service.type=LoadBalancer"
    (and $v.service.loadBalancerSourceRanges (ne $v.service.type "LoadBalancer"))
) }}
{{- end }}
