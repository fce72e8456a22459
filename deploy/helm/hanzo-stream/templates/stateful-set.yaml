{{- $protocol := .Values.listeners.client.protocol }}
{{- $speaksTls := has $protocol (list "SSL" "SASL_SSL") }}
{{- $logsIn := has $protocol (list "SASL_PLAINTEXT" "SASL_SSL") }}
{{- if and $speaksTls (not .Values.tls.existingSecret) }}
{{- fail (printf "listeners.client.protocol=%s needs a certificate: set tls.existingSecret" $protocol) }}
{{- end }}
{{- if and $logsIn (not (and .Values.sasl.existingSecret .Values.sasl.client.users)) }}
{{- fail (printf "listeners.client.protocol=%s needs users: set sasl.client.users and sasl.existingSecret" $protocol) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hanzo-stream.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: 1
  selector:
    matchLabels: {{- include "hanzo-stream.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "hanzo-stream.labels" . | nindent 8 }}
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1001
        runAsGroup: 0
        fsGroup: 1001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: kafka
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- with .Values.config }}
          args:
            - server
            {{- range $key, $value := . }}
            - --set
            - {{ printf "%s=%v" $key $value | quote }}
            {{- end }}
          {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: http, containerPort: 8080}
          env:
            - {name: KAFKA_CFG_PROCESS_ROLES, value: "broker,controller"}
            - {name: KAFKA_CFG_NODE_ID, value: "0"}
            - {name: KAFKA_CFG_CONTROLLER_QUORUM_VOTERS, value: "0@localhost:9094"}
            - {name: KAFKA_CFG_LISTENERS, value: "CLIENT://:9092,CONTROLLER://localhost:9094"}
            - {name: KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP, value: "CLIENT:{{ $protocol }},CONTROLLER:PLAINTEXT"}
            - {name: KAFKA_CFG_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}
            - {name: KAFKA_CFG_INTER_BROKER_LISTENER_NAME, value: CLIENT}
            - {name: KAFKA_CFG_HANZO_HTTP_LISTENER, value: ":8080"}
            {{- if $speaksTls }}
            - {name: KAFKA_CFG_SSL_KEYSTORE_TYPE, value: PEM}
            - {name: KAFKA_CFG_SSL_KEYSTORE_LOCATION, value: /etc/hanzo-stream/tls/tls-combined.pem}
            {{- end }}
            {{- if $logsIn }}
            - {name: KAFKA_CFG_SASL_ENABLED_MECHANISMS, value: "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"}
            - {name: KAFKA_CLIENT_USERS, value: {{ join "," .Values.sasl.client.users | quote }}}
            - name: KAFKA_CLIENT_PASSWORDS
              valueFrom:
                secretKeyRef: {name: {{ .Values.sasl.existingSecret }}, key: client-passwords}
            {{- end }}
            {{- with .Values.extraEnvVars }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /bitnami/kafka}
            {{- if $speaksTls }}
            - {name: tls, mountPath: /etc/hanzo-stream/tls, readOnly: true}
            {{- end }}
      {{- if or $speaksTls .Values.persistence.existingClaim }}
      volumes:
        {{- if $speaksTls }}
        - name: tls
          secret: {secretName: {{ .Values.tls.existingSecret }}}
        {{- end }}
        {{- with .Values.persistence.existingClaim }}
        - name: data
          persistentVolumeClaim: {claimName: {{ . }}}
        {{- end }}
      {{- end }}
  {{- if not .Values.persistence.existingClaim }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
