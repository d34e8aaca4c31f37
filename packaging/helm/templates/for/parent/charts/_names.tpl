{{- /*
APISIX' chart finds the password's Secret by this template of Bitnami's library. Templates are global, and of two with one name, Helm
takes that with the shorter path. This folder is so deep that the library wins wherever a sibling chart brings it.
*/}}
{{- define "common.names.fullname" }}
{{- include "quorate.fullname" (list . (.Chart.Name | replace "quorate" "etcd")) }}
{{- end }}
