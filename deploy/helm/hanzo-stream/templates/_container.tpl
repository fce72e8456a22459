{{/* What the broker's container shares with the one that restores its volume. */}}

{{/* A values file gives every number as a float, which would be printed as 6.048e+08. */}}
{{- define "hanzo-stream.text" -}}
{{ if and (kindIs "float64" .) (eq (floor .) .) }}{{ int64 . }}{{ else }}{{ printf "%v" . }}{{ end }}
{{- end }}

{{- define "hanzo-stream.keyOfVariable" -}}
{{ toString . | trimPrefix "KAFKA_" | trimPrefix "CFG_" | lower | replace "_" "." }}
{{- end }}

{{- define "hanzo-stream.configArguments" -}}
{{- range $key, $_ := include "hanzo-stream.bitnami.applied" . | fromYaml }}
- --set
- {{ printf "%s=%s" $key .value | quote }}
{{- end }}
{{- range $key, $value := .Values.config }}
- --set
- {{ printf "%s=%s" $key (include "hanzo-stream.text" $value) | quote }}
{{- end }}
{{- end }}

{{- define "hanzo-stream.env.own" -}}
{{- $speaksTls := include "hanzo-stream.tls" . }}
{{- $logsIn := include "hanzo-stream.sasl" . }}
{{- $https := and $speaksTls $logsIn }}
{{- include "hanzo-stream.env.cluster" . | nindent 0 }}
- {name: KAFKA_CFG_HANZO_HTTP_LISTENER, value: "{{ if $https }}https://{{ end }}:8080"}
{{- if $speaksTls }}
{{- include "hanzo-stream.env.tls" . | nindent 0 }}
{{- end }}
{{- if $logsIn }}
{{- include "hanzo-stream.env.sasl" . | nindent 0 }}
{{- else if and .Values.metrics.serviceMonitor.enabled (include "hanzo-stream.external" .) }}
{{- /* The external listener's certificates would be required here too, and Prometheus has none. */}}
- {name: KAFKA_CFG_HANZO_HTTP_METRICS_AUTH, value: open}
{{- end }}
{{- if .Values.rest.enabled }}
- {name: KAFKA_CFG_HANZO_REST_LISTENER, value: "{{ if $speaksTls }}https://{{ end }}:8082"}
{{- end }}
{{- if .Values.capture.enabled }}
{{- include "hanzo-stream.env.capture" . | nindent 0 }}
{{- end }}
{{- if (.Values.mirror).existingSecret }}
- {name: KAFKA_CFG_HANZO_MIRROR_SOURCE_FILE, value: /etc/hanzo-stream/mirror/source.properties}
{{- end }}
{{- if .Values.objectStore.url }}
{{- include "hanzo-stream.env.store" .Values.objectStore | nindent 0 }}
{{- end }}
{{- if or $speaksTls $logsIn }}
- name: POD_NAME
  valueFrom:
    fieldRef: {fieldPath: metadata.name}
{{- end }}
{{- end }}

{{/* The chart's variables, and then extraEnvVars. Helm 4 refuses a name that is listed twice, so the user's replaces the chart's. */}}
{{- define "hanzo-stream.env" -}}
{{- $own := include "hanzo-stream.env.own" . }}
{{- if not .Values.extraEnvVars }}
{{- $own }}
{{- else }}
{{- $extra := deepCopy .Values.extraEnvVars }}
{{- $byName := dict }}
{{- range $extra }}{{ $_ := set $byName (toString .name) . }}{{ end }}
{{- $variables := list }}
{{- $moved := list }}
{{- range fromYamlArray $own }}
{{- $reference := printf "$(%s)" .name }}
{{- $replacement := get $byName .name }}
{{- if not $replacement }}
{{- $variables = append $variables . }}
{{- else }}
{{- /* A value that extends the chart's, as in "$(KAFKA_CFG_LISTENERS),MORE://:9095", has nothing left to refer to. */}}
{{- if contains $reference (toString $replacement.value) }}
{{- if not (hasKey . "value") }}
{{- fail (printf "%s in extraEnvVars replaces the chart's variable, so it cannot refer to %s: give the whole value" .name $reference) }}
{{- end }}
{{- $_ := set $replacement "value" (replace $reference (toString .value) $replacement.value) }}
{{- end }}
{{- /* Kubernetes expands $(NAME) only from the variables above, so one that the chart refers to keeps its position. */}}
{{- if contains $reference $own }}
{{- $variables = append $variables $replacement }}
{{- $moved = append $moved .name }}
{{- end }}
{{- end }}
{{- end }}
{{- range $extra }}
{{- if not (has .name $moved) }}{{ $variables = append $variables . }}{{ end }}
{{- end }}
{{- toYaml $variables }}
{{- end }}
{{- end }}

{{- define "hanzo-stream.volumeMounts" -}}
{{- $speaksTls := include "hanzo-stream.tls" . }}
{{- $logsIn := include "hanzo-stream.sasl" . }}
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
{{- toYaml . | nindent 0 }}
{{- end }}
{{- end }}

{{/* Uploads need more than the default request. Any other request or limit of memory is the user's, and stays. */}}
{{- define "hanzo-stream.resources" -}}
{{- $resources := .Values.resources }}
{{- $isDefault := and (eq (toString (($resources).requests).memory) "256Mi") (eq (toString (($resources).limits).memory) "2Gi") }}
{{- if and $isDefault .Values.objectStore.url (or .Values.objectStore.continuousBackup .Values.objectStore.tieredStorage) }}
{{- $resources = merge (dict "requests" (dict "memory" "640Mi")) $resources }}
{{- end }}
{{- toYaml $resources }}
{{- end }}
