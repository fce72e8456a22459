{{/* The broker's environment. Kubernetes expands $(NAME) from the variables above it. */}}

{{- define "hanzo-stream.env.cluster" -}}
{{- $replicated := include "hanzo-stream.replicated" . }}
{{- $pairs := include "hanzo-stream.listeners" . | fromYamlArray }}
{{- $main := first $pairs }}
{{- $listeners := list }}
{{- $protocols := list }}
{{- $controllers := list }}
{{- range $pairs }}
{{- $listeners = append $listeners (printf "%s://:%v" .client.name .client.port) }}
{{- $listeners = append $listeners (printf "%s://%s:%v" .controller.name (empty $replicated | ternary "localhost" "") .controller.port) }}
{{- $protocols = append $protocols (printf "%s:%s" .client.name .protocol) }}
{{- $protocols = append $protocols (printf "%s:%s" .controller.name (empty $replicated | ternary "PLAINTEXT" .protocol)) }}
{{- $controllers = append $controllers .controller.name }}
{{- end }}
{{- $external := include "hanzo-stream.external" . | fromYaml }}
{{- with $external }}
{{- $listeners = append $listeners (printf "EXTERNAL://:%v" .port) }}
{{- $protocols = append $protocols (print "EXTERNAL:" .protocol) }}
{{- end -}}
- {name: KAFKA_CFG_PROCESS_ROLES, value: "broker,controller"}
{{- if $replicated }}
{{- $count := int .Values.replicaCount }}
{{- $voters := list }}
{{- range until $count }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:%v" . $.Release.Name . (include "hanzo-stream.domain" $) $main.controller.port) }}
{{- end }}
- name: KAFKA_CFG_NODE_ID
  valueFrom:
    fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
- {name: KAFKA_CFG_CONTROLLER_QUORUM_VOTERS, value: {{ join "," $voters | quote }}}
- {name: KAFKA_CFG_DEFAULT_REPLICATION_FACTOR, value: "{{ min $count 3 }}"}
- {name: KAFKA_CFG_MIN_INSYNC_REPLICAS, value: "{{ sub (min $count 3) 1 }}"}
{{- else }}
- {name: KAFKA_CFG_NODE_ID, value: "0"}
# By the pod's name, so that a pod added with `kubectl scale` refuses to form a second cluster.
- {name: KAFKA_CFG_CONTROLLER_QUORUM_VOTERS, value: "0@{{ .Release.Name }}-0:{{ $main.controller.port }}"}
{{- end }}
- {name: KAFKA_CFG_LISTENERS, value: {{ join "," $listeners | quote }}}
- {name: KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP, value: {{ join "," $protocols | quote }}}
- {name: KAFKA_CFG_CONTROLLER_LISTENER_NAMES, value: {{ join "," $controllers | quote }}}
- {name: KAFKA_CFG_INTER_BROKER_LISTENER_NAME, value: {{ $main.client.name }}}
{{- with .Values.clusterId }}
- {name: KAFKA_KRAFT_CLUSTER_ID, value: {{ quote . }}}
{{- end }}
{{- with and (not .Values.rack.names) .Values.rack.topologyKey }}
- name: KAFKA_CFG_BROKER_RACK
  valueFrom:
    fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}
{{- end }}
{{- with $names := .Values.rack.names }}
{{- range until (int $.Values.replicaCount) }}
- {name: RACK_{{ . }}, value: {{ index $names (mod . (len $names)) | quote }}}
{{- end }}
{{- end }}
{{- /* All pods have the same variables, so each picks its rack and its address by its node id. */}}
{{- if or .Values.rack.names $external }}
- {name: KAFKA_CFG_CONFIG_PROVIDERS, value: env}
- {name: KAFKA_CFG_CONFIG_PROVIDERS_ENV_CLASS, value: org.apache.kafka.common.config.provider.EnvVarConfigProvider}
{{- end }}
{{- if .Values.rack.names }}
- {name: KAFKA_CFG_BROKER_RACK, value: "${env:RACK_$(KAFKA_CFG_NODE_ID)}"}
{{- end }}
{{- with $external }}
{{- range $ordinal, $address := .addresses }}
- {name: EXTERNAL_ADDRESS_{{ $ordinal }}, value: {{ quote $address }}}
{{- end }}
- name: KAFKA_CFG_ADVERTISED_LISTENERS
  value: "{{ range $pairs }}{{ .client.name }}://:{{ .client.port }},{{ end }}EXTERNAL://${env:EXTERNAL_ADDRESS_$(KAFKA_CFG_NODE_ID)}"
{{- if contains "SSL" .protocol }}
- {name: KAFKA_CFG_LISTENER_NAME_EXTERNAL_SSL_CLIENT_AUTH, value: {{ .clientAuth }}}
{{- end }}
{{- end }}
{{- end }}

{{- define "hanzo-stream.env.tls" -}}
- {name: KAFKA_CFG_HANZO_REGISTRY_LISTENER, value: "https://:8081"}
- {name: KAFKA_CFG_SSL_KEYSTORE_TYPE, value: PEM}
- {name: KAFKA_CFG_SSL_KEYSTORE_LOCATION, value: /etc/hanzo-stream/tls/tls-combined.pem}
{{- if or (include "hanzo-stream.replicated" .) (include "hanzo-stream.external" . | fromYaml | dig "clientAuth" "none" | ne "none") }}
- {name: KAFKA_CFG_SSL_TRUSTSTORE_TYPE, value: PEM}
- {name: KAFKA_CFG_SSL_TRUSTSTORE_LOCATION, value: /etc/hanzo-stream/tls/ca.crt}
{{- end }}
{{- end }}

{{- define "hanzo-stream.env.sasl" -}}
{{- $users := join "," .Values.sasl.client.users }}
{{- $metrics := include "hanzo-stream.metricsSecret" . -}}
- {name: KAFKA_CFG_SASL_ENABLED_MECHANISMS, value: "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"}
{{- $passwords := "" }}
{{- range $index, $user := keys (.Values.sasl.extraUsers | default dict) | sortAlpha }}
{{- with get $.Values.sasl.extraUsers $user }}
- name: EXTRA_PASSWORD_{{ $index }}
  valueFrom:
    secretKeyRef: {name: {{ $.Values.sasl.existingSecret }}, key: {{ . }}}
{{- $users = printf "%s,%s" $users $user }}
{{- $passwords = printf "%s,$(EXTRA_PASSWORD_%d)" $passwords $index }}
{{- end }}
{{- end }}
{{- if $metrics }}
- name: METRICS_USER
  valueFrom:
    secretKeyRef: {name: {{ $metrics }}, key: username}
- name: METRICS_PASSWORD
  valueFrom:
    secretKeyRef: {name: {{ $metrics }}, key: password}
- {name: KAFKA_CFG_HANZO_HTTP_METRICS_USERS, value: "$(METRICS_USER)"}
{{- $users = print $users ",$(METRICS_USER)" }}
{{- $passwords = print $passwords ",$(METRICS_PASSWORD)" }}
{{- else if .Values.metrics.serviceMonitor.enabled }}
- {name: KAFKA_CFG_HANZO_HTTP_METRICS_AUTH, value: open}
{{- end }}
- {name: KAFKA_CLIENT_USERS, value: {{ quote $users }}}
- name: {{ if not $passwords }}KAFKA_{{ end }}CLIENT_PASSWORDS
  valueFrom:
    secretKeyRef: {name: {{ .Values.sasl.existingSecret }}, key: client-passwords}
{{- with $passwords }}
- {name: KAFKA_CLIENT_PASSWORDS, value: "$(CLIENT_PASSWORDS){{ . }}"}
{{- end }}
{{- if include "hanzo-stream.replicated" . }}
- {name: KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL, value: SCRAM-SHA-256}
- {name: KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL, value: SCRAM-SHA-256}
- {name: KAFKA_INTER_BROKER_USER, value: {{ quote .Values.sasl.interbroker.user }}}
- name: KAFKA_INTER_BROKER_PASSWORD
  valueFrom:
    secretKeyRef: {name: {{ .Values.sasl.existingSecret }}, key: {{ .Values.sasl.interbroker.passwordKey }}}
- {name: KAFKA_CONTROLLER_USER, value: {{ quote .Values.sasl.controller.user }}}
- name: KAFKA_CONTROLLER_PASSWORD
  valueFrom:
    secretKeyRef: {name: {{ .Values.sasl.existingSecret }}, key: {{ .Values.sasl.controller.passwordKey }}}
{{- end }}
{{- end }}

{{- define "hanzo-stream.env.capture" -}}
{{- $tokens := list }}
{{- range $token, $team := .Values.capture.tokens }}
{{- if kindIs "float64" $team }}{{ $team = int64 $team }}{{ end }}
{{- $tokens = append $tokens (printf "%s:%v" $token $team) }}
{{- end -}}
- {name: KAFKA_CFG_HANZO_CAPTURE_LISTENER, value: ":3000"}
- {name: KAFKA_CFG_HANZO_CAPTURE_TOKENS, value: {{ join "," $tokens | quote }}}
- {name: KAFKA_CFG_HANZO_CAPTURE_TRUSTED_PROXIES, value: "{{ int .Values.capture.trustedProxies }}"}
{{- with .Values.capture.topic }}
- {name: KAFKA_CFG_HANZO_CAPTURE_TOPIC, value: {{ quote . }}}
{{- end }}
{{- end }}

{{/* Of the bucket that the credentials are for. With a directory as the store, that is the archive's. */}}
{{- define "hanzo-stream.store.scheme" -}}
{{- ternary .archiveUrl .url (hasPrefix "file://" (toString .url)) | toString | splitList "://" | first }}
{{- end }}

{{- define "hanzo-stream.env.store" -}}
- {name: KAFKA_CFG_HANZO_STORE_URL, value: {{ quote .url }}}
{{- with .endpoint }}
- {name: KAFKA_CFG_HANZO_STORE_ENDPOINT, value: {{ quote . }}}
{{- end }}
{{- with .region }}
- {name: KAFKA_CFG_HANZO_STORE_REGION, value: {{ quote . }}}
{{- end }}
{{- with .azureAccount }}
- {name: AZURE_STORAGE_ACCOUNT_NAME, value: {{ quote . }}}
{{- end }}
{{- $keys := dict "az" (list "AZURE_STORAGE_ACCOUNT_KEY") "gs" (list "GOOGLE_SERVICE_ACCOUNT_KEY") }}
{{- $keys = get $keys (include "hanzo-stream.store.scheme" .) | default (list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY") }}
{{- with $secret := .existingSecret }}
{{- range $keys }}
- name: {{ . }}
  valueFrom:
    secretKeyRef: {name: {{ $secret }}, key: {{ . }}}
{{- end }}
{{- else }}
- {name: KAFKA_CFG_HANZO_STORE_CREDENTIALS, value: platform}
{{- end }}
{{- with .archiveUrl }}
- {name: KAFKA_CFG_HANZO_ARCHIVE_URL, value: {{ quote . }}}
{{- end }}
{{- if .tieredStorage }}
- {name: KAFKA_CFG_REMOTE_LOG_STORAGE_SYSTEM_ENABLE, value: "true"}
{{- end }}
{{- /* Never left to the broker: its default is true, but false in the image of 0.9.0, which also refuses true with an interval of 0. */}}
- {name: KAFKA_CFG_HANZO_BACKUP_CONTINUOUS, value: "{{ and (not (empty .continuousBackup)) (ne (int64 .backupIntervalMs) 0) }}"}
{{- if or .tieredStorage .continuousBackup }}
- {name: KAFKA_CFG_HANZO_BACKUP_INTERVAL_MS, value: "{{ int64 .backupIntervalMs }}"}
{{- end }}
{{- end }}
