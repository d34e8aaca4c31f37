{{- $s := include "quorate.settings" . | fromJson }}
{{- $v := .Values }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $s.headless }}
  labels: {{- toYaml $s.labels | nindent 4 }}
spec:
  clusterIP: None
  # Pods must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- toYaml $s.selector | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $s.name }}
  labels: {{- toYaml $s.labels | nindent 4 }}
  {{- with $v.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ $v.service.type }}
  selector: {{- toYaml $s.selector | nindent 4 }}
  ports:
    - {name: client, port: {{ $s.port }}, targetPort: client{{ with $v.service.nodePorts.client }}, nodePort: {{ . }}{{ end }}}
{{- if $v.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $s.name }}
  labels: {{- toYaml $s.labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- toYaml $s.selector | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Without the secret, any pod that reaches the peer port can become a member.
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels: {{- toYaml $s.selector | nindent 14 }}
    - ports: [{port: 2379}]
      {{- with $v.networkPolicy.clientsFrom }}
      from: {{- toYaml . | nindent 8 }}
        - podSelector:
            matchLabels: {{- toYaml $s.selector | nindent 14 }}
        - podSelector:
            matchLabels: {job-name: {{ $s.name }}-founding}
      {{- end }}
    # The metrics of the member and of its backup.
    - ports: [{port: 2381}, {port: 2382}]
{{- end }}
