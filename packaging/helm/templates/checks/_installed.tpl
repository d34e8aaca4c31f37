{{/* Refuses the upgrades that would harm the installed cluster, or that Kubernetes would refuse halfway. */}}
{{- define "quorate.checkInstalled" }}
{{- $s := .s }}
{{- $v := .top.Values }}
{{- $live := .live }}
{{- $hasData := or $live.pod $live.claim }}
{{- $wantedClass := $s.storageClass | default "" | trimPrefix "-" }}
{{- $anew := "if the cluster has never run, uninstall it, delete its claims, and install again" }}
{{- $stored := dig $s.name "data" dict $live.secrets }}

{{- $_ := merge .rules (dict
  "fullnameOverride must shorten the name to 45 characters"
    (and (gt (len $s.name) 45) (not $live.isMigration) (or $v.backup.url (and (not $live.pod) (ne $s.founding "false"))))
  "claims exist without their StatefulSet: set auth.rbac.create, auth.peer.secureTransport and clusterVersion as their data needs"
    (and $hasData (not $live.pod) (not (and (get $stored "etcd-root-password") (get $stored "quorate-secret")))
      (or (not $s.statesPassword) (kindIs "invalid" $v.auth.peer.secureTransport) (not $v.clusterVersion)))
  "restore.url needs restore.enabled=true at the installation"
    (and $live.isConnected (not $hasData) $v.restore.url (not $v.restore.enabled))
  "the claims of an earlier installation wait for another persistence.storageClass: delete them first"
    (and $s.storageClass (eq (dig "status" "phase" "" $live.claim) "Pending") (not $live.claim.spec.dataSource)
      (ne (dig "spec" "storageClassName" $wantedClass $live.claim) $wantedClass))
  "the release has neither its StatefulSet nor a pod to follow: set auth.token.type and clusterVersion as they were"
    (and $hasData $live.selector (not $live.pod) (not $v.complete) (not (and $v.auth.token.type $v.clusterVersion)))
) }}

{{- if $live.pod }}
  {{- $peers := toString $live.peers }}
  {{- $peerUrl := get $live.env "ETCD_INITIAL_ADVERTISE_PEER_URLS" }}
  {{- $isRolledOut := and $live.set (eq $live.set.status.currentRevision $live.set.status.updateRevision) }}
  {{- $_ = merge .rules (dict
    "these pods remove their member as they stop: first upgrade Bitnami's chart with removeMemberOnContainerTermination=false"
      (dig "lifecycle" "preStop" "exec" "" $live.container)
    "the installed image's tag names no release: set clusterVersion to `etcdcluster` of /version, such as 3.6"
      (not $s.version)
    "a cluster with Bitnami's auth.peer.secureTransport, or without persistence.enabled, cannot be migrated in place"
      (and $live.isMigration (or (eq $peers "true") (not $v.persistence.enabled) (and $live.set (not $live.set.spec.volumeClaimTemplates))))
    "auth.peer.secureTransport goes from false to prepare to true, each in a finished upgrade after the migration, and not back from true"
      (and (ne $s.peers $peers) (or $live.isMigration (eq $peers "true")
        (and (eq $s.peers "true") (or (eq $peers "false") (not $isRolledOut)))))
    (printf "clusterDomain and headlessServiceName must fit the installed %s; %s" $peerUrl $anew)
      (not ($peerUrl | replace (printf ".%s.svc" $s.namespace) ".$(NAMESPACE).svc" | hasSuffix (printf ".%s.%s:2380" $s.headless $s.domain)))
  ) }}
{{- end }}

{{- with $live.set }}
  {{- $claim := .spec.volumeClaimTemplates | default (list dict) | first }}
  {{- $size := dig "spec" "resources" "requests" "storage" "" $claim }}
  {{- $class := dig "spec" "storageClassName" "" $claim }}
  {{- $isRecovering := false }}
  {{- range $live.pod.spec.initContainers }}{{ $isRecovering = or $isRecovering (eq .name "recover") }}{{ end }}
  {{- $_ = merge $.rules (dict
    "wait until the installed StatefulSet has finished its rollout, and all its pods are ready"
      (and $live.isMigration (or (ne (int .status.observedGeneration) (int .metadata.generation))
        (ne (min .status.updatedReplicas .status.readyReplicas) (int64 .spec.replicas))))
    (printf "keep replicaCount=%v until the migration is over" .spec.replicas)
      (and $live.isMigration (ne (int .spec.replicas) (int $v.replicaCount)))
    "half of the pods or more must serve until they are removed: before this replicaCount, roll out terminationGracePeriodSeconds=300"
      (and (le (mul 2 $v.replicaCount) (int64 .status.readyReplicas)) (lt (int $live.pod.spec.terminationGracePeriodSeconds) 300))
    (printf "the claims cannot change: keep persistence.enabled and persistence.storageClass=%s; %s" $class $anew)
      (or (eq $v.persistence.enabled (empty $claim)) (and $claim (ne $class $wantedClass)))
    (printf "keep persistence.size=%s, or first enlarge the claims and run `kubectl delete statefulset %s --cascade=orphan`" $size $s.name)
      (and $claim (ne (include "quorate.thousandths" $size) (include "quorate.thousandths" $v.persistence.size)))
    (printf "the selector cannot change: set selectorLabels to %s" (toJson $live.selector))
      (ne (toJson $live.selector) (toJson $s.selector))
    "recover.pod is for a cluster without a quorum, but a pod is ready"
      (and $v.recover.pod $live.hasQuorum (not $isRecovering))
  ) }}
{{- end }}
{{- end }}

{{/* Prints a quantity in thousandths of its unit. The API server stores 1.5Gi as 1536Mi, and 1.1Gi in thousandths. */}}
{{- define "quorate.thousandths" }}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
{{- $unit := regexFind "[a-zA-Z]*$" (toString .) }}
{{- mulf (trimSuffix $unit (toString .)) (get $units $unit) 1000 | ceil | int64 }}
{{- end }}
