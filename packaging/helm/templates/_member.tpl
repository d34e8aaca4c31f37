{{/* The member's settings. They are variables, so that extraEnvVars can replace each. */}}
{{- define "quorate.variables" }}
{{- $peers := printf "%s.%s" .s.headless .s.domain }}
ETCD_NAME: $(POD)
ETCD_DATA_DIR: {{ .v.persistence.mountPath }}/data
ETCD_LOG_LEVEL: {{ .v.logLevel }}
ETCD_INITIAL_CLUSTER_STATE: auto
ETCD_INITIAL_CLUSTER_TOKEN: {{ quote .s.token }}
ETCD_QUORATE_CLUSTER_SIZE_FILE: /etc/quorate/size
ETCD_QUORATE_PEERS_DNS: {{ .s.peerScheme }}://{{ $peers }}:2380
# The only successor is the same pod with an empty volume, so a longer wait would gain nothing.
ETCD_QUORATE_REPLACE_AFTER: 30s
# The rest of the grace period is for the shutdown.
ETCD_QUORATE_STOP_WAIT: {{ max (sub .s.grace 30) (div .s.grace 3) }}s
ETCD_LISTEN_PEER_URLS: {{ .s.peerScheme }}://0.0.0.0:2380
ETCD_LISTEN_CLIENT_URLS: {{ .s.scheme }}://0.0.0.0:2379
ETCD_LISTEN_METRICS_URLS: http://0.0.0.0:2381
ETCD_INITIAL_ADVERTISE_PEER_URLS: {{ .s.peerScheme }}://$(POD).{{ $peers }}:2380
ETCD_ADVERTISE_CLIENT_URLS: {{ .s.scheme }}://$(POD).{{ $peers }}:2379
ETCD_AUTO_COMPACTION_MODE: {{ quote .v.autoCompactionMode }}
ETCD_AUTO_COMPACTION_RETENTION: {{ .v.autoCompactionRetention | default "" | toJson | trimAll "\"" | quote }}
ETCD_QUORATE_CLUSTER_VERSION_MAX: {{ toString .s.version | replace "latest" "" | quote }}
{{- if .s.hasPassword }}
{{ .s.passwordVariable }}: /etc/quorate/password
{{- if eq .s.passwordVariable "ETCD_ROOT_PASSWORD_FILE" }}
ALLOW_NONE_AUTHENTICATION: "yes"
{{- end }}
{{- end }}
{{- if .s.hasJwt }}
ETCD_AUTH_TOKEN: jwt,priv-key=/etc/quorate/jwt.pem,sign-method={{ .v.auth.token.signMethod }},ttl={{ .v.auth.token.ttl }}
{{- end }}
{{- if .s.hasSecret }}
{{- $names := list .s.name (print .s.name ".$(NAMESPACE)") (print .s.name ".$(NAMESPACE).svc") (print .s.name "." .s.domain) }}
ETCD_QUORATE_SECRET_FILE: /etc/quorate/secret
ETCD_QUORATE_SECRET_HOSTS: {{ concat $names .v.auth.secret.hosts | uniq | join "," | quote }}
ETCD_PEER_AUTO_TLS: {{ eq .s.peers "prepare" }}
{{- end }}
ETCD_CLIENT_CERT_AUTH: {{ .v.auth.client.enableAuthentication | default false }}
{{- if .v.auth.client.existingSecret }}
ETCD_CERT_FILE: /etc/quorate/tls.crt
ETCD_KEY_FILE: /etc/quorate/tls.key
{{- if .s.demandsCertificates }}
ETCD_TRUSTED_CA_FILE: /etc/quorate/ca.crt
{{- else if and .s.hasSecret .s.hasPassword }}
{{- /* The password guards the port. Clients may present the Secret's certificate, which the cluster's secret would refuse. */}}
ETCD_AUTO_TLS: true
{{- end }}
{{- end }}
{{- end }}
