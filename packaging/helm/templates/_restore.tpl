{{/* The container that runs before each member while `recover.pod` or `restore.enabled` is set. Beside a quorum, it changes nothing. */}}
{{- define "quorate.restore" -}}
{{- $mount := .v.persistence.mountPath }}
{{- $peers := printf "%s.%s" .s.headless .s.domain }}
{{- $peerUrl := printf "%s://$(POD).%s:2380" .s.peerScheme $peers -}}
- name: {{ empty .v.recover.pod | ternary "restore" "recover" }}
  {{- include "quorate.container" . | nindent 2 }}
  command:
    - quorate
    {{- if .v.recover.pod }}
    - restore
    {{- /* Only these values make a new request. A later chart must give them the same file. */}}
    - --once={{ $mount }}/recover-{{ list (.v.recover.id | default "") .v.recover.pod .v.recover.lost | toJson | sha256sum | trunc 10 }}
    - --on={{ .v.recover.pod }}
    - --peer-urls={{ $peerUrl }}
    {{- range .v.recover.lost }}
    - {{ print "--lost=" . | quote }}
    {{- end }}
    {{- range .v.recover.survivors }}
    - {{ print "--survivor=" . | quote }}
    {{- end }}
    {{- else }}
    # The last pod restores, because a rollout begins with it, and waits until it is ready.
    - backup
    - seed
    - {{ print "--from=" (.v.restore.url | default .v.backup.url) | quote }}
    - --peer-url={{ $peerUrl }}
    {{- if .v.backup.identitySecret }}
    - --identity=/key/backup.key
    {{- if and (has "--unencrypted" .v.backup.extraArgs) (not .v.restore.url) }}
    - --unencrypted
    {{- end }}
    {{- end }}
    {{- end }}
    - --data-dir={{ $mount }}/data
    - --name=$(POD)
    {{- range until (int .v.replicaCount) }}
    - --hosts={{ $.s.name }}-{{ . }}=http://{{ $.s.name }}-{{ . }}.{{ $peers }}:2381
    {{- end }}
  args: {{ empty .v.recover.pod | ternary .v.restore.extraArgs .v.recover.extraArgs | toJson }}
  env: {{- include "quorate.identity" . | nindent 4 }}
  resources: {{ toJson .v.resources }}
  {{- include "quorate.storeAccess" . | nindent 2 }}
    - {name: data, mountPath: {{ $mount }}}
{{- end }}
