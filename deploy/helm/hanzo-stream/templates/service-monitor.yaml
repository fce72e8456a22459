{{- if .Values.metrics.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hanzo-stream.labelsWith" (list . .Values.metrics.serviceMonitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "hanzo-stream.labels" . | nindent 6 }}
  endpoints:
    - port: http
      path: /metrics
      interval: 30s
      {{- with include "hanzo-stream.metricsSecret" . }}
      scheme: https
      tlsConfig:
        ca:
          secret: {name: {{ $.Values.tls.existingSecret }}, key: ca.crt}
        serverName: {{ $.Release.Name }}-0.{{ include "hanzo-stream.domain" $ }}
      basicAuth:
        username: {name: {{ . }}, key: username}
        password: {name: {{ . }}, key: password}
      {{- end }}
{{- end }}
