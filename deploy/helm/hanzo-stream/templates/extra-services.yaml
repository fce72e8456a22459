{{- $taken := list (include "hanzo-stream.registryService" .) }}
{{- range list "capture" "rest" }}
{{- if (get $.Values .).enabled }}{{ $taken = append $taken (printf "%s-%s" (trunc 55 $.Release.Name) .) }}{{ end }}
{{- end }}
{{- range $ordinal, $_ := (include "hanzo-stream.external" . | fromYaml).addresses }}
{{- $taken = append $taken (printf "%s-%d-external" (trunc 50 $.Release.Name) $ordinal) }}
{{- end }}
{{- /* The Service with the release's name has the client ports already. */}}
{{- range $name := without ((.Values.service | default dict).extraNames | default list | uniq) .Release.Name }}
{{- if not (and (kindIs "string" $name) (regexMatch "^[a-z]([-a-z0-9]{0,61}[a-z0-9])?$" (toString $name))) }}
{{- fail (printf "service.extraNames: '%v' is not a Service name: give up to 63 lower-case letters, digits and hyphens, such as kafka" $name) }}
{{- end }}
{{- if has $name $taken }}
{{- fail (printf "service.extraNames: %s is another Service of this release: remove it" $name) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  labels: {{- include "hanzo-stream.labels" $ | nindent 4 }}
spec:
  selector: {{- include "hanzo-stream.labels" $ | nindent 4 }}
  ports:
    {{- range include "hanzo-stream.listeners" $ | fromYamlArray }}
    - {name: kafka{{ .suffix }}, port: {{ .client.port }}, targetPort: kafka{{ .suffix }}}
    {{- end }}
{{- end }}
