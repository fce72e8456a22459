apiVersion: v1
kind: Service
metadata:
  name: {{ include "hanzo-stream.registryService" . }}
  labels: {{- include "hanzo-stream.labels" . | nindent 4 }}
spec:
  selector: {{- include "hanzo-stream.labels" . | nindent 4 }}
  ports:
    - {name: registry, port: 8081, targetPort: registry}
