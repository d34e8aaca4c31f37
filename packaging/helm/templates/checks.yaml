{{- /* Each template in checks/ adds to `rules`: a message, and whether its rule is broken. The operator gets all refusals at once. */}}
{{- $_ := include "quorate.settings" . }}
{{- $c := fromJson .Quorate }}
{{- $_ = set $c "top" . }}
{{- $_ = set $c "rules" dict }}
{{- range list "Values" "Credentials" "Policy" "Installed" "Complete" "Certificates" "Resources" "User" }}
  {{- $_ = include (print "quorate.check" .) $c }}
{{- end }}

{{- $errors := list }}
{{- range $message, $isBroken := $c.rules }}
  {{- if $isBroken }}{{ $errors = append $errors $message }}{{ end }}
{{- end }}
{{- with $errors }}{{ fail (printf "\n- %s" (join "\n- " .)) }}{{ end }}
