{{- if .Values.capture.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ trunc 55 .Release.Name }}-capture
  labels: {{- include "hanzo-stream.labels" . | nindent 4 }}
spec:
  selector: {{- include "hanzo-stream.labels" . | nindent 4 }}
  ports:
    - {name: capture, port: 3000, targetPort: capture}
{{- end }}
