apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hanzo-stream.labels" . | nindent 4 }}
spec:
  # Headless: clients talk to the broker by its own name.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "hanzo-stream.labels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: http, port: 8080, targetPort: http}
    - {name: registry, port: 8081, targetPort: registry}
    {{- if include "hanzo-stream.replicated" . }}
    - {name: controller, port: 9094, targetPort: controller}
    {{- end }}
