{{- $speaksTls := include "hanzo-stream.tls" . }}
{{- $logsIn := include "hanzo-stream.sasl" . }}
{{- if or $speaksTls $logsIn }}
# For commands inside a pod, as in NOTES.txt.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-client
  labels: {{- include "hanzo-stream.labels" . | nindent 4 }}
data:
  client.properties: |
    config.providers=env
    config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
    bootstrap.servers=${env:POD_NAME}.{{ include "hanzo-stream.domain" . }}:{{ include "hanzo-stream.clientPort" . }}
    security.protocol={{ .Values.listeners.client.protocol }}
    {{- if $speaksTls }}
    schema.registry.url=https://${env:POD_NAME}.{{ include "hanzo-stream.domain" . }}:8081
    ssl.truststore.type=PEM
    ssl.truststore.location=/etc/hanzo-stream/tls/ca.crt
    {{- else }}
    schema.registry.url=http://localhost:8081
    {{- end }}
    {{- if $logsIn }}
    sasl.mechanism=SCRAM-SHA-256
    sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="{{ first .Values.sasl.client.users }}" password="${env:PASSWORD}";
    {{- end }}
{{- end }}
