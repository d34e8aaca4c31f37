{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
apiVersion: v1
kind: Service
metadata: {{- include "quorate.metadata" (dict "s" $s "name" $s.headless) | nindent 2 }}
spec:
  clusterIP: None
  # Pods must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- toYaml $s.selector | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    # Pods ask each other here before a restore, and a strict mesh passes only the listed ports.
    - {name: metrics, port: 2381}
---
apiVersion: v1
kind: Service
metadata: {{- include "quorate.metadata" (dict "s" $s "annotations" $v.service.annotations) | nindent 2 }}
spec:
  type: {{ $v.service.type }}
  {{- with $v.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- toYaml $s.selector | nindent 4 }}
  ports:
    - {name: client, port: {{ $s.port }}, targetPort: client{{ with $v.service.nodePorts.client }}, nodePort: {{ . }}{{ end }}}
