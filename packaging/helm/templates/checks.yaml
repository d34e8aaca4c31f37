{{- /* Refuses the values that the schema cannot judge, and the upgrades that would harm the installed cluster. */}}
{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
{{- $rbac := $v.auth.rbac }}
{{- $client := $v.auth.client }}
{{- $stored := get $s.stored "etcd-root-password" | b64dec }}
{{- $firstClaim := and (not $s.live) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $s.name)) | default dict }}
{{- $hasData := or $s.pod $firstClaim }}
{{- $wantedClass := $s.storageClass | default "" | trimPrefix "-" }}
{{- $anew := "if the cluster has never run, uninstall it, delete its claims, and install again" }}
{{- $isMounted := hasPrefix (print $v.persistence.mountPath "/") $v.restore.url }}
{{- range $s.extraVolumeMounts | default list }}{{ $isMounted = or $isMounted (hasPrefix .mountPath $v.restore.url) }}{{ end }}
{{- /* Argo CD passes the cluster's kinds, and may prune what is not rendered. `helm template` alone knows no kinds. */}}
{{- $mayPrune := and (not $s.isConnected) (.Capabilities.APIVersions.Has "networking.k8s.io/v1/NetworkPolicy") }}
{{- $pods := list }}
{{- range until (int $v.replicaCount) }}{{ $pods = append $pods (printf "%s-%d" $s.name .) }}{{ end }}
{{- $rules := dict
  "image.repository must say where you have pushed Quorate's image"
    (regexMatch "^$|(bitnami[a-z]*|milvusdb)/etcd$" $v.image.repository)
  "image.tag is one of Bitnami's: empty it, or give the tag of Quorate's image"
    (regexMatch "-debian-[0-9]+-r[0-9]+$" (toString $v.image.tag))
  "recover.lost must not list the survivor in recover.pod"
    (has $v.recover.pod $v.recover.lost)
  "fullnameOverride must shorten the name to 45 characters"
    (and (not $s.isMigration) (or (not $s.pod) $v.backup.url) (gt (len $s.name) 45))
  "without a cluster, a password cannot be generated and kept: set auth.rbac.existingSecret, or auth.rbac.create=false"
    (and (not $s.isConnected) $s.hasPassword (not $rbac.existingSecret) (not $rbac.rootPassword))
  "without a cluster, a secret cannot be generated and kept: set auth.secret.existingSecret, or auth.peer.secureTransport=false"
    (and (not $s.isConnected) $s.hasSecret (not $v.auth.secret.existingSecret))
  "auth.token.privateKey.existingSecret is needed without a cluster, and for an auth.token.signMethod without RSA"
    (and $s.hasJwt (not $v.auth.token.privateKey.existingSecret) (not (and $s.isConnected (regexMatch "^[RP]S" $v.auth.token.signMethod))))
  "auth.rbac.rootPassword and auth.rbac.existingSecret exclude each other"
    (and $rbac.rootPassword $rbac.existingSecret)
  "the installed cluster has no password: to use the given one, set auth.rbac.create=true"
    (and (not $s.hasPassword) (kindIs "invalid" $s.asksPassword) (or $rbac.rootPassword $rbac.existingSecret))
  "auth.rbac.allowNoneAuthentication=false needs auth.rbac.create=true"
    (and (not $s.hasPassword) (not (dig "allowNoneAuthentication" true $rbac)))
  "auth.rbac.rootPassword cannot change the password: run `etcdctl user passwd root` and update the Secret first"
    (and $hasData $s.hasPassword $rbac.rootPassword $stored (ne $stored $rbac.rootPassword))
  "the data has its own password: set auth.rbac.existingSecret or auth.rbac.rootPassword, or auth.rbac.create=false if it has none"
    (and $s.hasPassword (or $s.hadPassword $v.restore.enabled) (not (or $stored $rbac.rootPassword $rbac.existingSecret)))
  "the members have their own secret: set auth.secret.existingSecret as before"
    (and ($s.liveEnv).ETCD_QUORATE_SECRET_FILE $s.hasSecret (not (or $v.auth.secret.existingSecret (get $s.stored "quorate-secret"))))
  "claims exist without their StatefulSet: set auth.rbac.create, auth.peer.secureTransport and clusterVersion as their data needs"
    (and $hasData (not $s.pod) (not (and $stored (get $s.stored "quorate-secret")))
      (or (kindIs "invalid" $s.asksPassword) (kindIs "invalid" $v.auth.peer.secureTransport) (not $v.clusterVersion)))
  "auth.client.existingSecret and auth.client.enableAuthentication need auth.client.secureTransport=true"
    (and (not $client.secureTransport) (or $client.existingSecret $client.enableAuthentication))
  "auth.client.secureTransport needs auth.client.existingSecret, or the secret of auth.peer.secureTransport"
    (and $client.secureTransport (not $client.existingSecret) (not $s.hasSecret))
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
  "restore.url needs restore.enabled=true at the installation"
    (and $s.isConnected (not $hasData) $v.restore.url (not $v.restore.enabled))
  "restore.enabled and founding=true exclude each other"
    (and $v.restore.enabled $v.founding)
  "recover.pod must name a pod of this release, and needs persistence.enabled"
    (and $v.recover.pod (not (and (has $v.recover.pod $pods) $v.persistence.enabled)))
  "volumePermissions.enabled needs volumePermissions.image.repository"
    (and $v.volumePermissions.enabled (not $v.volumePermissions.image.repository))
  "volumePermissions.enabled needs a fixed user: set global.compatibility.openshift.adaptSecurityContext=disabled"
    (and $v.volumePermissions.enabled $s.isUserAssigned)
  "the chart cannot see whether this release has a NetworkPolicy: set networkPolicy.enabled, to true if it has one"
    (and $mayPrune (not $s.hasPolicy) (kindIs "invalid" $v.networkPolicy.enabled))
  "networkPolicy.egress has no effect while networkPolicy.enabled is false"
    (and $v.networkPolicy.egress (not $s.hasPolicy))
  "the claims of an earlier installation wait for another persistence.storageClass: delete them first"
    (and $s.storageClass (eq (dig "status" "phase" "" $firstClaim) "Pending") (not $firstClaim.spec.dataSource)
      (ne (dig "spec" "storageClassName" $wantedClass $firstClaim) $wantedClass))
  "the release has neither its StatefulSet nor a pod to follow: set auth.token.type and clusterVersion as they were"
    (and $hasData $s.liveSelector (not $s.pod) (not (and $v.auth.token.type $v.clusterVersion)))
  "service.nodePorts.client needs another service.type"
    (and $v.service.nodePorts.client (eq $v.service.type "ClusterIP"))
  "metrics.prometheusRule.enabled needs metrics.podMonitor.enabled"
    (and $v.metrics.prometheusRule.enabled (not $v.metrics.podMonitor.enabled))
}}
{{- if $s.pod }}
  {{- $peerUrl := get $s.liveEnv "ETCD_INITIAL_ADVERTISE_PEER_URLS" }}
  {{- $extraNames := list }}
  {{- range $v.extraEnvVars }}{{ $extraNames = append $extraNames .name }}{{ end }}
  {{- $isRolledOut := and $s.live (eq $s.live.status.currentRevision $s.live.status.updateRevision) }}
  {{- $_ := merge $rules (dict
    "these pods remove their member as they stop: first upgrade Bitnami's chart with removeMemberOnContainerTermination=false"
      (dig "lifecycle" "preStop" "exec" "" $s.liveContainer)
    "the installed image's tag names no release: set clusterVersion to `etcdcluster` of /version, such as 3.6"
      (not $s.version)
    "a cluster with Bitnami's auth.peer.secureTransport, or without persistence.enabled, cannot be migrated in place"
      (and $s.isMigration (or (eq $s.livePeers "true") (not $v.persistence.enabled) (and $s.live (not $s.live.spec.volumeClaimTemplates))))
    "auth.peer.secureTransport goes from false to prepare to true, each in a finished upgrade after the migration, and not back from true"
      (and (ne $s.peers $s.livePeers) (or $s.isMigration (eq $s.livePeers "true")
        (and (eq $s.peers "true") (or (eq $s.livePeers "false") (not $isRolledOut)))))
    "the installed cluster has TLS for clients: set auth.client.secureTransport"
      (and (get $s.liveEnv "ETCD_LISTEN_CLIENT_URLS" | hasPrefix "https") (kindIs "invalid" $client.secureTransport))
    "the installed cluster demands a certificate from clients: set auth.client.enableAuthentication"
      (and (eq (get $s.liveEnv "ETCD_CLIENT_CERT_AUTH") "true") (kindIs "invalid" $client.enableAuthentication)
        (not (has "ETCD_CLIENT_CERT_AUTH" $extraNames)))
    (printf "clusterDomain and headlessServiceName must fit the installed %s; %s" $peerUrl $anew)
      (not ($peerUrl | replace (printf ".%s.svc" $s.namespace) ".$(NAMESPACE).svc" | hasSuffix (printf ".%s.%s:2380" $s.headless $s.domain)))
  ) }}
{{- end }}
{{- with $s.live }}
  {{- $claim := .spec.volumeClaimTemplates | default (list dict) | first }}
  {{- $size := dig "spec" "resources" "requests" "storage" "" $claim }}
  {{- $class := dig "spec" "storageClassName" "" $claim }}
  {{- $isRecovering := false }}
  {{- range $s.pod.spec.initContainers }}{{ $isRecovering = or $isRecovering (eq .name "recover") }}{{ end }}
  {{- $_ := merge $rules (dict
    "wait until the installed StatefulSet has finished its rollout, and all its pods are ready"
      (and $s.isMigration (or (ne (int .status.observedGeneration) (int .metadata.generation))
        (ne (min .status.updatedReplicas .status.readyReplicas) (int64 .spec.replicas))))
    (printf "keep replicaCount=%v until the migration is over" .spec.replicas)
      (and $s.isMigration (ne (int .spec.replicas) (int $v.replicaCount)))
    "half of the pods or more must serve until they are removed: before this replicaCount, roll out terminationGracePeriodSeconds=300"
      (and (le (mul 2 $v.replicaCount) (int64 .status.readyReplicas)) (lt (int $s.pod.spec.terminationGracePeriodSeconds) 300))
    (printf "the claims cannot change: keep persistence.enabled and persistence.storageClass=%s; %s" $class $anew)
      (or (eq $v.persistence.enabled (empty $claim)) (and $claim (ne $class $wantedClass)))
    (printf "keep persistence.size=%s, or first enlarge the claims and run `kubectl delete statefulset %s --cascade=orphan`" $size $s.name)
      (and $claim (ne $size $v.persistence.size))
    "recover.pod is for a cluster without a quorum, but a pod is ready"
      (and $v.recover.pod $s.liveContainer.readinessProbe .status.readyReplicas (not $isRecovering))
  ) }}
{{- end }}
{{- $errors := list }}
{{- range $message, $isBroken := $rules }}
  {{- if $isBroken }}{{ $errors = append $errors $message }}{{ end }}
{{- end }}
{{- with $errors }}{{ fail (printf "\n- %s" (join "\n- " .)) }}{{ end }}
