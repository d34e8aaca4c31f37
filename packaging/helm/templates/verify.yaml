{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
{{- $c := dict "s" $s "v" $v.AsMap "reads" true }}
{{- if and $v.backup.url $v.backup.verify.enabled }}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "quorate.metadata" (dict "s" $s "name" (print $s.name "-verify")) | nindent 2 }}
spec:
  schedule: {{ quote $v.backup.verify.schedule }}
  concurrencyPolicy: Replace
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata: {{- toYaml $s.jobMetadata | nindent 10 }}
        spec:
          {{- include "quorate.pod" $c | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: verify
              {{- include "quorate.container" $c | nindent 14 }}
              command: [quorate, backup, verify, {{ print "--from=" $v.backup.url | quote }}, --max-age=10m
                {{- if $v.backup.identitySecret }}, --identity=/key/backup.key
                {{- if has "--unencrypted" $v.backup.extraArgs }}, --unencrypted{{ end }}{{ end }}]
              args: {{ toJson $v.backup.verify.extraArgs }}
              # It needs memory for the keys, as a member does.
              resources: {{ toJson $v.resources }}
              {{- include "quorate.storeAccess" $c | nindent 14 }}
          volumes: {{- include "quorate.storeVolumes" $c | nindent 12 }}
            {{- with $s.extraVolumes }}{{ toYaml . | nindent 12 }}{{ end }}
{{- end }}
