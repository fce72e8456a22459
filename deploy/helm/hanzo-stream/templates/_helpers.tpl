{{- define "hanzo-stream.labels" -}}
app.kubernetes.io/name: hanzo-stream
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The listeners, as YAML. Brokers connect to the first pair. They find each other's listener by its name, so a port keeps its name. */}}
{{- define "hanzo-stream.listeners" -}}
{{- $all := .Values.listeners }}
{{- $pairs := list (list "" $all.client.protocol $all.client.containerPort $all.controller.containerPort) }}
{{- with $all.extra.protocol }}
{{- $pairs = append $pairs (list "-2" . $all.extra.clientPort $all.extra.controllerPort) }}
{{- end }}
{{- range $pairs }}
{{- $client := int (index . 2) }}
{{- $controller := int (index . 3) }}
- protocol: {{ index . 1 | default "" | quote }}
  suffix: "{{ index . 0 }}"
  client: {name: CLIENT{{ if ne $client 9092 }}{{ $client }}{{ end }}, port: {{ $client }}}
  controller: {name: CONTROLLER{{ if ne $controller 9094 }}{{ $controller }}{{ end }}, port: {{ $controller }}}
{{- end }}
{{- end }}

{{- define "hanzo-stream.clientPort" -}}
{{ (include "hanzo-stream.listeners" . | fromYamlArray | first).client.port }}
{{- end }}

{{/* The protocol of each listener, as YAML: the value that sets it -> the protocol. */}}
{{- define "hanzo-stream.protocols" -}}
{{- range include "hanzo-stream.listeners" . | fromYamlArray }}
listeners.{{ empty .suffix | ternary "client" "extra" }}.protocol: {{ quote .protocol }}
{{- end }}
{{- with include "hanzo-stream.external" . | fromYaml }}
listeners.external.protocol: {{ quote .protocol }}
{{- end }}
{{- end }}

{{/* These three are "true" or empty. The first two hold if any listener uses it. */}}
{{- define "hanzo-stream.tls" -}}
{{ if contains "SSL" (include "hanzo-stream.protocols" .) }}true{{ end }}
{{- end }}

{{- define "hanzo-stream.sasl" -}}
{{ if contains "SASL" (include "hanzo-stream.protocols" .) }}true{{ end }}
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
{{- if and .Values.metrics.serviceMonitor.enabled (include "hanzo-stream.sasl" .) (include "hanzo-stream.tls" .) -}}
{{ .Values.metrics.serviceMonitor.existingSecret | default (printf "%s-metrics" .Release.Name) }}
{{- end }}
{{- end }}

{{- define "hanzo-stream.validate" -}}
{{- include "hanzo-stream.validateTypes" . }}
{{- $sasl := .Values.sasl | default dict }}
{{- range $path, $protocol := include "hanzo-stream.protocols" . | fromYaml }}
{{- $value := print $path "=" $protocol }}
{{- if not (has $protocol (list "PLAINTEXT" "SSL" "SASL_PLAINTEXT" "SASL_SSL")) }}
{{- fail (print $value ": give PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL") }}
{{- end }}
{{- if and (contains "SSL" $protocol) (not ($.Values.tls | default dict).existingSecret) }}
{{- fail (print $value " needs a certificate: set tls.existingSecret") }}
{{- end }}
{{- if and (contains "SASL" $protocol) (not (and $sasl.existingSecret ($sasl.client | default dict).users)) }}
{{- fail (print $value " needs users: set sasl.client.users and sasl.existingSecret") }}
{{- end }}
{{- end }}
{{- $ports := list }}
{{- range include "hanzo-stream.listeners" . | fromYamlArray }}
{{- $ports = concat $ports (list .client.port .controller.port) }}
{{- end }}
{{- with include "hanzo-stream.external" . | fromYaml }}
{{- $ports = append $ports .port }}
{{- /* The Service and the NetworkPolicy would open that HTTP port to the outside. */}}
{{- if has (int .port) (list 3000 8080 8081 8082) }}
{{- fail (printf "listeners.external.containerPort=%v is the port of an HTTP listener: choose another" .port) }}
{{- end }}
{{- end }}
{{- if ne (len $ports) (len (uniq $ports)) }}
{{- fail (printf "the listeners have the ports %v: give each its own" $ports) }}
{{- end }}
{{- if .Values.replicas }}
{{- fail "the number of brokers is called replicaCount in this chart" }}
{{- end }}
{{- include "hanzo-stream.bitnami.validate" . }}
{{- if lt (int .Values.replicaCount) 1 }}
{{- fail "replicaCount must be at least 1" }}
{{- end }}
{{- if and (include "hanzo-stream.replicated" .) (not .Values.clusterId) }}
{{- fail "several replicas need clusterId: any text for a new cluster, else the id that `hanzo-stream cluster status` prints" }}
{{- end }}
{{- if .Values.objectStore.restoreIfEmpty }}
{{- if include "hanzo-stream.replicated" . }}
{{- fail "objectStore.restoreIfEmpty is for one broker: in a cluster, an empty pod copies from the others; unset it" }}
{{- end }}
{{- if not (regexMatch "^(s3|az|gs)://" (toString .Values.objectStore.url)) }}
{{- fail "objectStore.restoreIfEmpty needs an s3:// objectStore.url, or az:// or gs://: a file:// volume that is not mounted would look like a new cluster" }}
{{- end }}
{{- if not (or .Values.objectStore.continuousBackup .Values.objectStore.tieredStorage) }}
{{- fail "objectStore.restoreIfEmpty needs backups: set objectStore.continuousBackup=true" }}
{{- end }}
{{- end }}
{{- if and (include "hanzo-stream.replicated" .) .Values.persistence.existingClaim }}
{{- fail "persistence.existingClaim is one volume, and each replica needs its own: unset it, or set replicaCount=1" }}
{{- end }}
{{- if include "hanzo-stream.replicated" . }}
{{- if not (kindIs "map" .Values.pdb) }}{{ fail "pdb must be a map, not null: to have no budget, set pdb.create=false" }}{{ end }}
{{- range list "interbroker" "controller" }}
{{- if and (include "hanzo-stream.sasl" $) (not (get $sasl . | default dict).user) }}
{{- fail (printf "several replicas with SASL log in to each other: set sasl.%s.user" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- if not (has .Values.podAntiAffinityPreset (list "hard" "soft" "")) }}
{{- fail "podAntiAffinityPreset must be hard, soft or empty" }}
{{- end }}
{{- if and .Values.clusterId (not (kindIs "string" .Values.clusterId)) }}
{{- fail "clusterId must be text: put it in quotes, or use --set-string" }}
{{- end }}
{{- range $key, $value := .Values.config | default dict }}
{{- if or (kindIs "map" $value) (kindIs "slice" $value) }}
{{- fail (printf "config.%s must be a single value: with --set, put a backslash before each dot of the key" $key) }}
{{- end }}
{{- end }}
{{- if and .Values.rest.enabled (include "hanzo-stream.sasl" .) (not (include "hanzo-stream.tls" .)) }}
{{- fail "rest.enabled needs SASL_SSL instead of SASL_PLAINTEXT: the route accepts passwords only over TLS" }}
{{- end }}
{{- if and .Values.capture.enabled (not (and .Values.capture.tokens (kindIs "map" .Values.capture.tokens))) }}
{{- fail "capture.enabled needs tokens, such as --set capture.tokens.phc_example=team_1" }}
{{- end }}
{{- with .Values.objectStore }}
{{- if and (not .url) (or .tieredStorage .archiveUrl .endpoint .existingSecret) }}
{{- fail "the objectStore values need a bucket: set objectStore.url" }}
{{- end }}
{{- if and .url (not (or .existingSecret .serviceAccountName ($.Values.serviceAccount).name)) }}
{{- fail "objectStore.url needs credentials: set objectStore.existingSecret or objectStore.serviceAccountName" }}
{{- end }}
{{- if ne (eq (include "hanzo-stream.store.scheme" .) "az") (not (empty .azureAccount)) }}
{{- fail "an az:// objectStore.url and objectStore.azureAccount, the storage account's name, need each other" }}
{{- end }}
{{- end }}
{{- /* Kubernetes drops an unknown field, and the empty selector that is left admits every namespace. */}}
{{- range $key, $_ := omit (.Values.networkPolicy.namespaceSelector | default dict) "matchLabels" "matchExpressions" }}
{{- fail (printf "networkPolicy.namespaceSelector.%s is not part of a selector: put labels under matchLabels" $key) }}
{{- end }}
{{- include "hanzo-stream.validateExternal" . }}
{{- include "hanzo-stream.validateSecurity" . }}
{{- include "hanzo-stream.validateAuthorizer" . }}
{{- end }}

{{/* Takes the context and a map of further labels. The chart's own labels win. */}}
{{- define "hanzo-stream.labelsWith" -}}
{{- $own := include "hanzo-stream.labels" (first .) }}
{{- $own }}
{{- range $name, $value := last . | default dict }}
{{- if not (hasKey (fromYaml $own) $name) }}
{{ $name }}: {{ include "hanzo-stream.text" $value | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* Bitnami's chart has the same switch for rules of the user's own, in `groups`. Those values stay without effect. */}}
{{- define "hanzo-stream.hasRules" -}}
{{- $rule := .Values.metrics.prometheusRule | default dict }}
{{- if and $rule.enabled (not $rule.groups) }}true{{ end }}
{{- end }}
