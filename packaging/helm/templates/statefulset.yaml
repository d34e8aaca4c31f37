{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
{{- $c := dict "s" $s "v" $v.AsMap }}
{{- $restores := or $v.restore.enabled $v.recover.pod }}
{{- $restoring := merge (dict "reads" (or $v.restore.enabled (and $v.recover.pod $v.recover.extraArgs))) $c }}
{{- $peers := printf "%s.%s" $s.headless $s.domain }}
{{- $mount := $v.persistence.mountPath }}
apiVersion: apps/v1
kind: StatefulSet
{{- /* The checks are stricter in the upgrade that first has complete values. */}}
metadata: {{- include "quorate.metadata" (dict "s" $s "annotations" (and $v.complete (dict "quorate/values" "complete"))) | nindent 2 }}
spec:
  # Keep this equal to the ConfigMap's size. A spare pod never becomes ready, and would block rolling updates.
  replicas: {{ $v.replicaCount }}
  serviceName: {{ $s.headless }}
  # The first pod cannot become ready without the others.
  podManagementPolicy: Parallel
  # Without a partition, a pod that is deleted during a stuck rollout may come back with the old template.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  selector:
    matchLabels: {{- toYaml $s.selector | nindent 6 }}
  template:
    metadata: {{- toYaml $s.memberMetadata | nindent 6 }}
    spec:
      {{- include "quorate.pod" $c | nindent 6 }}
      terminationGracePeriodSeconds: {{ int $s.grace }}
      {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $s.selector) }}
      {{- if $v.affinity }}
      affinity: {{- tpl (toYaml $v.affinity) . | nindent 8 }}
      {{- else if eq $v.podAntiAffinityPreset "hard" }}
      affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $apart }}]}}
      {{- else if $v.podAntiAffinityPreset }}
      affinity: {podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $apart }}}]}}
      {{- end }}
      {{- with $v.topologySpreadConstraints }}
      topologySpreadConstraints: {{- tpl (toYaml .) $ | nindent 8 }}
      {{- end }}
      {{- if or $v.volumePermissions.enabled $restores }}
      initContainers:
        {{- if $v.volumePermissions.enabled }}
        {{- $image := $v.volumePermissions.image }}
        - name: volume-permissions
          image: {{ list (($v.global).imageRegistry | default $image.registry) $image.repository | compact | join "/" }}:{{ $image.tag }}
          command: [chown, -R, "{{ $v.containerSecurityContext.runAsUser | default $v.podSecurityContext.runAsUser | int }}:{{ int $v.podSecurityContext.fsGroup }}", {{ $mount }}]
          securityContext: {runAsUser: 0, runAsNonRoot: false}
          resources: {{ $v.volumePermissions.resources | default $v.resources | toJson }}
          volumeMounts: [{name: data, mountPath: {{ $mount }}}]
        {{- end }}
        {{- if $restores }}{{ include "quorate.restore" $restoring | nindent 8 }}{{ end }}
      {{- end }}
      containers:
        - name: etcd
          {{- include "quorate.container" $c | nindent 10 }}
          command: [/usr/local/bin/etcd]
          envFrom:
            # The later source wins, so a stated value of `founding` overrides the record.
            - configMapRef: {name: {{ $s.name }}-founded, optional: true}
            - configMapRef: {name: {{ $s.name }}-settings}
          env:
            {{- include "quorate.identity" $c | nindent 12 }}
            {{- $variables := include "quorate.variables" $c | fromYaml }}
            {{- range $s.extraEnvVars }}{{ $_ := unset $variables .name }}{{ end }}
            {{- range $name, $value := $variables }}
            {{- if $value }}
            - {name: {{ $name }}, value: {{ quote $value }}}
            {{- end }}
            {{- end }}
            {{- with $s.extraEnvVars }}{{ tpl (toYaml .) $ | nindent 12 }}{{ end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          {{- if $v.readinessProbe.enabled }}
          # A learner is not ready, so a rolling update waits until the new pod votes.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            {{- omit $v.readinessProbe "enabled" | toYaml | nindent 12 }}
          {{- end }}
          {{- if $v.livenessProbe.enabled }}
          # The peer port is the only one that is open from the start, also while a large database is loaded.
          livenessProbe:
            tcpSocket: {port: peer}
            {{- omit $v.livenessProbe "enabled" | toYaml | nindent 12 }}
          {{- end }}
          {{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
          # The Service sends new connections for a moment after the pod's deletion.
          lifecycle: {preStop: {sleep: {seconds: 3}}}
          {{- end }}
          resources: {{- toYaml $v.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: {{ $mount }}}
            - {name: settings, mountPath: /etc/quorate, readOnly: true}
            - {name: scratch, mountPath: /tmp}
            {{- with $s.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        {{- if $v.backup.url }}
        - name: backup
          {{- include "quorate.container" $c | nindent 10 }}
          command:
            - quorate
            - backup
            - run
            - {{ print "--to=" $v.backup.url | quote }}
            - --data-dir={{ $mount }}/data
            - --endpoints={{ $s.scheme }}://{{ empty $v.auth.client.existingSecret | ternary "127.0.0.1" (print "$(POD)." $peers) }}:2379
            - --listen-metrics=:2382
            # A container that exits would make the pod unready, and take the member from its clients.
            - --keep-trying
            {{- if $s.hasPassword }}
            - --password-file=/etc/quorate/password
            {{- end }}
            {{- with $v.backup.recipient }}
            - --recipient={{ . }}
            {{- end }}
          args: {{ toJson $v.backup.extraArgs }}
          env: {{- include "quorate.login" $c | nindent 12 }}
          ports: [{name: backup-metrics, containerPort: 2382}]
          resources: {{ toJson $v.backup.resources }}
          {{- include "quorate.storeAccess" $c | nindent 10 }}
            - {name: data, mountPath: {{ $mount }}, readOnly: true}
            - {name: settings, mountPath: /etc/quorate, readOnly: true}
        {{- end }}
      volumes:
        {{- include "quorate.settingsVolume" $c | nindent 8 }}
        - {name: scratch, emptyDir: {}}
        {{- with $s.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- if or $v.backup.url $restores }}{{ include "quorate.storeVolumes" $restoring | nindent 8 }}{{ end }}
  {{- if not $v.persistence.enabled }}
        - {name: data, emptyDir: {}}
  {{- else }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- range $key, $value := pick $v.persistence "annotations" "labels" }}
        {{- if $value }}
        {{ $key }}: {{ toJson $value }}
        {{- end }}
        {{- end }}
      spec:
        accessModes: {{ toJson $v.persistence.accessModes }}
        resources: {requests: {storage: {{ quote $v.persistence.size }}}}
        {{- with $s.storageClass }}
        storageClassName: {{ trimPrefix "-" . | quote }}
        {{- end }}
        {{- with $v.persistence.selector }}
        selector: {{ toJson . }}
        {{- end }}
  {{- end }}
