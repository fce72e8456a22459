{{- include "hanzo-stream.validate" . }}
{{- $speaksTls := include "hanzo-stream.tls" . }}
{{- $logsIn := include "hanzo-stream.sasl" . }}
{{- $replicated := include "hanzo-stream.replicated" . }}
{{- /* Logins for metrics and the console need TLS. */}}
{{- $https := and $speaksTls $logsIn }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hanzo-stream.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ int .Values.replicaCount }}
  {{- if $replicated }}
  # After a full stop no pod is ready before a majority runs.
  podManagementPolicy: Parallel
  {{- end }}
  selector:
    matchLabels: {{- include "hanzo-stream.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "hanzo-stream.labels" . | nindent 8 }}
    spec:
      terminationGracePeriodSeconds: {{ if .Values.diagnosticMode.enabled }}1{{ else }}60{{ end }}
      {{- with .Values.objectStore.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1001
        runAsGroup: 0
        fsGroup: 1001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- if and $replicated .Values.podAntiAffinityPreset }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.podAntiAffinityPreset "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "hanzo-stream.labels" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "hanzo-stream.labels" . | nindent 20 }}
          {{- end }}
      {{- end }}
      {{- with .Values.rack.topologyKey }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "hanzo-stream.labels" $ | nindent 14 }}
      {{- end }}
      containers:
        - name: kafka
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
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
            - {name: kafka, containerPort: 9092}
            - {name: http, containerPort: 8080}
            - {name: registry, containerPort: 8081}
            {{- if .Values.rest.enabled }}
            - {name: rest, containerPort: 8082}
            {{- end }}
            {{- if .Values.capture.enabled }}
            - {name: capture, containerPort: 3000}
            {{- end }}
            {{- if $replicated }}
            - {name: controller, containerPort: 9094}
            {{- end }}
          env:
            {{- include "hanzo-stream.env.cluster" . | nindent 12 }}
            - {name: KAFKA_CFG_HANZO_HTTP_LISTENER, value: "{{ if $https }}https://{{ end }}:8080"}
            {{- if $speaksTls }}
            {{- include "hanzo-stream.env.tls" . | nindent 12 }}
            {{- end }}
            {{- if $logsIn }}
            {{- include "hanzo-stream.env.sasl" . | nindent 12 }}
            {{- end }}
            {{- if .Values.rest.enabled }}
            - {name: KAFKA_CFG_HANZO_REST_LISTENER, value: "{{ if $speaksTls }}https://{{ end }}:8082"}
            {{- end }}
            {{- if .Values.capture.enabled }}
            {{- include "hanzo-stream.env.capture" . | nindent 12 }}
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
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /bitnami/kafka}
            {{- if $speaksTls }}
            - {name: tls, mountPath: /etc/hanzo-stream/tls, readOnly: true}
            {{- end }}
            {{- if or $speaksTls $logsIn }}
            - {name: client, mountPath: /etc/hanzo-stream/client, readOnly: true}
            {{- end }}
      {{- if or $speaksTls $logsIn .Values.persistence.existingClaim }}
      volumes:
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
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
