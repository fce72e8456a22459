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
  minReadySeconds: {{ required "minReadySeconds must be a number, not null: remove it from your values" .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "hanzo-stream.labels" . | nindent 6 }}
  template:
    metadata:
      {{- /* AKS gives its token only to pods with this label. */}}
      {{- $identity := dict }}
      {{- if and .Values.objectStore.azureAccount (not .Values.objectStore.existingSecret) }}
      {{- $identity = dict "azure.workload.identity/use" "true" }}
      {{- end }}
      labels: {{- merge (include "hanzo-stream.labels" . | fromYaml) (.Values.podLabels | default dict) $identity | include "hanzo-stream.strings" | nindent 8 }}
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
      securityContext: {{- include "hanzo-stream.securityContext" .Values.podSecurityContext | nindent 8 }}
      {{- with include "hanzo-stream.pullSecrets" . }}
      imagePullSecrets: {{- nindent 8 . }}
      {{- end }}
      {{- with include "hanzo-stream.scheduling" . }}
      {{- nindent 6 . }}
      {{- end }}
      {{- $restores := and .Values.objectStore.restoreIfEmpty (not .Values.diagnosticMode.enabled) }}
      {{- if or .Values.initContainers $restores }}
      initContainers:
        {{- with .Values.initContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if $restores }}
        - name: restore
          image: {{ include "hanzo-stream.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - restore
            - --if-empty
            {{- include "hanzo-stream.configArguments" . | trim | nindent 12 }}
          env:
            {{- include "hanzo-stream.env" . | trim | nindent 12 }}
          resources: {{- include "hanzo-stream.resources" . | nindent 12 }}
          securityContext: {{- include "hanzo-stream.securityContext" .Values.containerSecurityContext | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            {{- include "hanzo-stream.volumeMounts" . | trim | nindent 12 }}
        {{- end }}
      {{- end }}
      containers:
        - name: kafka
          image: {{ include "hanzo-stream.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if .Values.diagnosticMode.enabled }}
          command: [sleep, infinity]
          {{- else if include "hanzo-stream.configArguments" . }}
          args:
            - server
            {{- include "hanzo-stream.configArguments" . | trim | nindent 12 }}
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
            {{- include "hanzo-stream.env" . | trim | nindent 12 }}
          resources: {{- include "hanzo-stream.resources" . | nindent 12 }}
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
          securityContext: {{- include "hanzo-stream.securityContext" .Values.containerSecurityContext | nindent 12 }}
          volumeMounts:
            {{- include "hanzo-stream.volumeMounts" . | trim | nindent 12 }}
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
