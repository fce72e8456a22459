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
    {{- range include "hanzo-stream.listeners" . | fromYamlArray }}
    - {name: kafka{{ .suffix }}, port: {{ .client.port }}, targetPort: kafka{{ .suffix }}}
    {{- if include "hanzo-stream.replicated" $ }}
    - {name: controller{{ .suffix }}, port: {{ .controller.port }}, targetPort: controller{{ .suffix }}}
    {{- end }}
    {{- end }}
    - {name: http, port: 8080, targetPort: http}
    - {name: registry, port: 8081, targetPort: registry}
