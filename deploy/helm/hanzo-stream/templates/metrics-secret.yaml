{{- $name := include "hanzo-stream.metricsSecret" . }}
{{- if and $name (not .Values.metrics.serviceMonitor.existingSecret) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "hanzo-stream.labels" . | nindent 4 }}
data:
  username: {{ b64enc "hanzo-metrics" }}
  {{- /* An upgrade keeps the password. `helm template` cannot look it up: use existingSecret there. */}}
  password: {{ lookup "v1" "Secret" .Release.Namespace $name | dig "data" "password" (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
