{{- define "hanzo-stream.labels" -}}
app.kubernetes.io/name: hanzo-stream
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* These three are "true" or empty. */}}
{{- define "hanzo-stream.tls" -}}
{{ if has .Values.listeners.client.protocol (list "SSL" "SASL_SSL") }}true{{ end }}
{{- end }}

{{- define "hanzo-stream.sasl" -}}
{{ if has .Values.listeners.client.protocol (list "SASL_PLAINTEXT" "SASL_SSL") }}true{{ end }}
{{- end }}

{{- define "hanzo-stream.replicated" -}}
{{ if gt (int .Values.replicaCount) 1 }}true{{ end }}
{{- end }}

{{/* What follows a pod's name in its DNS name. */}}
{{- define "hanzo-stream.domain" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "hanzo-stream.registryService" -}}
{{ .Values.schemaRegistry.serviceName | default (printf "%s-schema-registry" (trunc 47 .Release.Name)) }}
{{- end }}

{{/* The secret with the login of Prometheus; empty if it needs none. */}}
{{- define "hanzo-stream.metricsSecret" -}}
{{- if and .Values.metrics.serviceMonitor.enabled (eq .Values.listeners.client.protocol "SASL_SSL") -}}
{{ .Values.metrics.serviceMonitor.existingSecret | default (printf "%s-metrics" .Release.Name) }}
{{- end }}
{{- end }}

{{- define "hanzo-stream.validate" -}}
{{- $protocol := .Values.listeners.client.protocol }}
{{- if not (has $protocol (list "PLAINTEXT" "SSL" "SASL_PLAINTEXT" "SASL_SSL")) }}
{{- fail (printf "listeners.client.protocol=%v: give PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL" $protocol) }}
{{- end }}
{{- if and (include "hanzo-stream.tls" .) (not .Values.tls.existingSecret) }}
{{- fail (printf "listeners.client.protocol=%s needs a certificate: set tls.existingSecret" $protocol) }}
{{- end }}
{{- if and (include "hanzo-stream.sasl" .) (not (and .Values.sasl.existingSecret .Values.sasl.client.users)) }}
{{- fail (printf "listeners.client.protocol=%s needs users: set sasl.client.users and sasl.existingSecret" $protocol) }}
{{- end }}
{{- if or .Values.replicas (.Values.controller).replicaCount }}
{{- fail "the number of brokers is called replicaCount in this chart" }}
{{- end }}
{{- if lt (int .Values.replicaCount) 1 }}
{{- fail "replicaCount must be at least 1; upgrade an older release with --reset-then-reuse-values, not --reuse-values" }}
{{- end }}
{{- if and (include "hanzo-stream.replicated" .) (not .Values.clusterId) }}
{{- fail "several replicas need clusterId: any text for a new cluster, else the id that `hanzo-stream cluster status` prints" }}
{{- end }}
{{- if and (include "hanzo-stream.replicated" .) .Values.persistence.existingClaim }}
{{- fail "persistence.existingClaim is one volume, and each replica needs its own: unset it, or set replicaCount=1" }}
{{- end }}
{{- if not (has .Values.podAntiAffinityPreset (list "hard" "soft" "")) }}
{{- fail "podAntiAffinityPreset must be hard, soft or empty" }}
{{- end }}
{{- if and .Values.clusterId (not (kindIs "string" .Values.clusterId)) }}
{{- fail "clusterId must be text: put it in quotes, or use --set-string" }}
{{- end }}
{{- if and .Values.rack.names (not (kindIs "slice" .Values.rack.names)) }}
{{- fail "rack.names must be a list, such as --set 'rack.names={a,b,c}'" }}
{{- end }}
{{- range $key, $value := .Values.config }}
{{- if or (kindIs "map" $value) (kindIs "slice" $value) }}
{{- fail (printf "config.%s must be a single value: with --set, put a backslash before each dot of the key" $key) }}
{{- end }}
{{- end }}
{{- if and .Values.rest.enabled (eq $protocol "SASL_PLAINTEXT") }}
{{- fail "rest.enabled needs SASL_SSL instead of SASL_PLAINTEXT: the route accepts passwords only over TLS" }}
{{- end }}
{{- if and .Values.capture.enabled (not (and .Values.capture.tokens (kindIs "map" .Values.capture.tokens))) }}
{{- fail "capture.enabled needs tokens, such as --set capture.tokens.phc_example=team_1" }}
{{- end }}
{{- with .Values.objectStore }}
{{- if and (not .url) (or .tieredStorage .archiveUrl .endpoint .existingSecret) }}
{{- fail "the objectStore values need a bucket: set objectStore.url" }}
{{- end }}
{{- if and .url (not (or .existingSecret .serviceAccountName)) }}
{{- fail "objectStore.url needs credentials: set objectStore.existingSecret or objectStore.serviceAccountName" }}
{{- end }}
{{- end }}
{{- if and .Values.rack.topologyKey .Values.rack.names }}
{{- fail "set rack.topologyKey or rack.names, not both" }}
{{- end }}
{{- end }}
