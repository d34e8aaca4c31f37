{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
{{- $c := dict "s" $s "v" $v.AsMap }}
{{- if $v.recover.pod }}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed, so corrected values need another.
  name: {{ $s.name }}-recover-{{ toJson $v.recover | sha256sum | trunc 5 }}
  labels: {{- toYaml $s.labels | nindent 4 }}
spec:
  # The command refuses until all pods have stopped.
  backoffLimit: 5
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $s.name }}-recover}
    spec:
      {{- include "quorate.pod" $c | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: recover
          {{- include "quorate.container" $c | nindent 10 }}
          command: [quorate, cluster, recover, --data-dir={{ $v.persistence.mountPath }}/data]
          args:
            - {{ print "--lost=" (join "," $v.recover.lost) | quote }}
            {{- range $v.recover.survivors }}
            - {{ print "--survivor=" . | quote }}
            {{- end }}
          resources: {{ toJson $v.resources }}
          volumeMounts: [{name: data, mountPath: {{ $v.persistence.mountPath }}}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data-{{ $v.recover.pod }}}}]
{{- end }}
