{{- include "hanzo-stream.validate" . }}
{{- include "hanzo-stream.validateUpgrade" . }}
{{- $speaksTls := include "hanzo-stream.tls" . }}
{{- $logsIn := include "hanzo-stream.sasl" . }}
{{- /* Logins for metrics and the console need TLS. */}}
{{- $https := and $speaksTls $logsIn }}
{{- with include "hanzo-stream.unknownValues" . }}
# WARNING: {{ . }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hanzo-stream.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ int .Values.replicaCount }}
  podManagementPolicy: {{ include "hanzo-stream.podManagementPolicy" . }}
  minReadySeconds: {{ hasKey .Values "minReadySeconds" | ternary .Values.minReadySeconds 30 }}
  selector:
    matchLabels: {{- include "hanzo-stream.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "hanzo-stream.labels" . | fromYaml) (.Values.podLabels | default dict) | include "hanzo-stream.strings" | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- include "hanzo-stream.strings" . | nindent 8 }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ if .Values.diagnosticMode.enabled }}1{{ else }}{{ .Values.terminationGracePeriodSeconds | default 60 }}{{ end }}
      {{- with .Values.objectStore.serviceAccountName | default (.Values.serviceAccount).name }}
      serviceAccountName: {{ . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{- include "hanzo-stream.podSecurityContext" . | nindent 8 }}
      {{- with include "hanzo-stream.pullSecrets" . }}
      imagePullSecrets: {{- nindent 8 . }}
      {{- end }}
      {{- with include "hanzo-stream.scheduling" . }}
      {{- nindent 6 . }}
      {{- end }}
      {{- with .Values.initContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: kafka
          image: {{ include "hanzo-stream.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if .Values.diagnosticMode.enabled }}
          command: [sleep, infinity]
          {{- else if .Values.config }}
          args:
            - server
            {{- range $key, $value := .Values.config }}
            {{- /* A values file gives every number as a float, which would be printed as 6.048e+08. */}}
            {{- if and (kindIs "float64" $value) (eq (floor $value) $value) }}{{ $value = int64 $value }}{{ end }}
            - --set
            - {{ printf "%s=%v" $key $value | quote }}
            {{- end }}
          {{- end }}
          ports:
            {{- range include "hanzo-stream.listeners" . | fromYamlArray }}
            - {name: kafka{{ .suffix }}, containerPort: {{ .client.port }}}
            {{- if include "hanzo-stream.replicated" $ }}
            - {name: controller{{ .suffix }}, containerPort: {{ .controller.port }}}
            {{- end }}
            {{- end }}
            {{- with include "hanzo-stream.external" . | fromYaml }}
            - {name: external, containerPort: {{ .port }}}
            {{- end }}
            - {name: http, containerPort: 8080}
            - {name: registry, containerPort: 8081}
            {{- if .Values.rest.enabled }}
            - {name: rest, containerPort: 8082}
            {{- end }}
            {{- if .Values.capture.enabled }}
            - {name: capture, containerPort: 3000}
            {{- end }}
          env:
            {{- include "hanzo-stream.env.cluster" . | nindent 12 }}
            - {name: KAFKA_CFG_HANZO_HTTP_LISTENER, value: "{{ if $https }}https://{{ end }}:8080"}
            {{- if $speaksTls }}
            {{- include "hanzo-stream.env.tls" . | nindent 12 }}
            {{- end }}
            {{- if $logsIn }}
            {{- include "hanzo-stream.env.sasl" . | nindent 12 }}
            {{- else if and .Values.metrics.serviceMonitor.enabled (include "hanzo-stream.external" .) }}
            {{- /* The external listener's certificates would be required here too, and Prometheus has none. */}}
            - {name: KAFKA_CFG_HANZO_HTTP_METRICS_AUTH, value: open}
            {{- end }}
            {{- if .Values.rest.enabled }}
            - {name: KAFKA_CFG_HANZO_REST_LISTENER, value: "{{ if $speaksTls }}https://{{ end }}:8082"}
            {{- end }}
            {{- if .Values.capture.enabled }}
            {{- include "hanzo-stream.env.capture" . | nindent 12 }}
            {{- end }}
            {{- if (.Values.mirror).existingSecret }}
            - {name: KAFKA_CFG_HANZO_MIRROR_SOURCE_FILE, value: /etc/hanzo-stream/mirror/source.properties}
            {{- end }}
            {{- if .Values.objectStore.url }}
            {{- include "hanzo-stream.env.store" .Values.objectStore | nindent 12 }}
            {{- end }}
            {{- if or $speaksTls $logsIn }}
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- end }}
            {{- with .Values.extraEnvVars }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          {{- if not .Values.diagnosticMode.enabled }}
          startupProbe:
            httpGet: {path: /healthz, port: http{{ if $https }}, scheme: HTTPS{{ end }}}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: http{{ if $https }}, scheme: HTTPS{{ end }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http{{ if $https }}, scheme: HTTPS{{ end }}}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- if or .Values.capture.enabled .Values.rest.enabled }}
          # The pod gets requests until every proxy has removed its endpoint.
          lifecycle:
            preStop:
              exec: {command: [sleep, "10"]}
          {{- end }}
          {{- end }}
          securityContext: {{- include "hanzo-stream.containerSecurityContext" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /bitnami/kafka}
            {{- if $speaksTls }}
            - {name: tls, mountPath: /etc/hanzo-stream/tls, readOnly: true}
            {{- end }}
            {{- if or $speaksTls $logsIn }}
            - {name: client, mountPath: /etc/hanzo-stream/client, readOnly: true}
            {{- end }}
            {{- if (.Values.mirror).existingSecret }}
            - {name: mirror, mountPath: /etc/hanzo-stream/mirror, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if or $speaksTls $logsIn .Values.persistence.existingClaim .Values.extraVolumes (.Values.mirror).existingSecret }}
      volumes:
        {{- with (.Values.mirror).existingSecret }}
        - name: mirror
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if or $speaksTls $logsIn }}
        - name: client
          configMap: {name: {{ .Release.Name }}-client}
        {{- end }}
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
        {{- with include "hanzo-stream.storageClass" . }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
