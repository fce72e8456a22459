{{- if .Values.rest.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ trunc 55 .Release.Name }}-rest
  labels: {{- include "hanzo-stream.labels" . | nindent 4 }}
spec:
  selector: {{- include "hanzo-stream.labels" . | nindent 4 }}
  ports:
    - {name: rest, port: 8082, targetPort: rest}
{{- end }}
