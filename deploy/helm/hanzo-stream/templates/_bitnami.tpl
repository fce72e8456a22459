{{/*
The broker configuration in values of Bitnami's chart. It applies only with useBitnamiConfig, because a release may have carried a short
retention that was ignored so far.
*/}}

{{/* Bitnami's values for single keys, from before its chart 24. */}}
{{- define "hanzo-stream.bitnami.singleKeys" -}}
allowEveryoneIfNoAclFound: allow.everyone.if.no.acl.found
authorizerClassName: authorizer.class.name
autoCreateTopicsEnable: auto.create.topics.enable
defaultReplicationFactor: default.replication.factor
deleteTopicEnable: delete.topic.enable
logFlushIntervalMessages: log.flush.interval.messages
logFlushIntervalMs: log.flush.interval.ms
logRetentionBytes: log.retention.bytes
logRetentionCheckIntervalMs: log.retention.check.interval.ms
logRetentionHours: log.retention.hours
logSegmentBytes: log.segment.bytes
maxMessageBytes: message.max.bytes
numPartitions: num.partitions
offsetsTopicReplicationFactor: offsets.topic.replication.factor
socketRequestMaxBytes: socket.request.max.bytes
superUsers: super.users
transactionStateLogMinIsr: transaction.state.log.min.isr
transactionStateLogReplicationFactor: transaction.state.log.replication.factor
{{- end }}

{{/* Which of Bitnami's sections describe the pods that have the data, as YAML: their names in order of precedence, and the pods' count. */}}
{{- define "hanzo-stream.bitnami.roles" -}}
{{- $controller := kindIs "map" .Values.controller | ternary .Values.controller dict }}
{{- $broker := kindIs "map" .Values.broker | ternary .Values.broker dict }}
{{- $count := int $broker.replicaCount }}
{{- $names := gt $count 0 | ternary (list "broker") list }}
{{- if not (and $names $controller.controllerOnly) }}
{{- $names = prepend $names "controller" }}
{{- $count = add $count (int $controller.replicaCount) }}
{{- end }}
{{- toYaml (dict "names" $names "count" $count) }}
{{- end }}

{{/* Takes a map, a path, and properties as text or as a map. Adds them to the map, as key -> {path, value}. */}}
{{- define "hanzo-stream.bitnami.addProperties" -}}
{{- $found := index . 0 }}
{{- $path := index . 1 }}
{{- $given := index . 2 }}
{{- if kindIs "map" $given }}
{{- range $key, $value := $given }}
{{- if kindIs "slice" $value }}{{ $value = join "," $value }}{{ end }}
{{- if kindIs "map" $value }}
{{- range $name, $inner := $value }}
{{- include "hanzo-stream.bitnami.addProperties" (list $found $path (dict (print $key "." $name) $inner)) }}
{{- end }}
{{- else if not (kindIs "invalid" $value) }}
{{- $_ := set $found $key (dict "path" $path "value" (include "hanzo-stream.text" $value)) }}
{{- end }}
{{- end }}
{{- else if $given }}
{{- $text := regexReplaceAll `(?m)^\s*[#!].*$` (toString $given) "" }}
{{- range regexReplaceAll `\\\r?\n\s*` $text "" | splitList "\n" }}
{{- $key := regexFind `^[^=:\s]+` (trim .) }}
{{- $value := regexReplaceAll `^\s*[=:]?\s*` (trim . | trimPrefix $key) "" }}
{{- with $key }}{{ $_ := set $found . (dict "path" $path "value" (regexReplaceAll `\\([:=\\ ])` $value "${1}")) }}{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Every key that the values have, as YAML: key -> {path, value}. */}}
{{- define "hanzo-stream.bitnami.given" -}}
{{- $found := dict }}
{{- range $name, $key := include "hanzo-stream.bitnami.singleKeys" . | fromYaml }}
{{- $value := index $.Values $name }}
{{- /* Bitnami writes an underscore before large numbers, to keep them from becoming floats. */}}
{{- if kindIs "string" $value }}{{ $value = trimPrefix "_" $value }}{{ end }}
{{- if ne (toString $value) "" }}{{ include "hanzo-stream.bitnami.addProperties" (list $found $name (dict $key $value)) }}{{ end }}
{{- end }}
{{- $sections := list (list "" .Values.AsMap) }}
{{- range (include "hanzo-stream.bitnami.roles" . | fromYaml).names }}
{{- if kindIs "map" (index $.Values .) }}{{ $sections = append $sections (list (print . ".") (index $.Values .)) }}{{ end }}
{{- end }}
{{- range $name := list "config" "extraConfig" "extraConfigYaml" "overrideConfiguration" "extraEnvVars" }}
{{- range $sections }}
{{- $path := print (first .) $name }}
{{- $given := index (last .) $name }}
{{- if has $path (list "config" "extraEnvVars") }}
{{- /* This chart has these too. */}}
{{- else if eq $name "extraEnvVars" }}
{{- range kindIs "slice" $given | ternary $given list }}
{{- if and (kindIs "map" .) (hasPrefix "KAFKA_CFG_" (toString .name)) }}
{{- if and .valueFrom $.Values.useBitnamiConfig }}{{ fail (printf "%s in %s is a reference: move it to extraEnvVars" .name $path) }}{{ end }}
{{- include "hanzo-stream.bitnami.addProperties" (list $found $path (dict (include "hanzo-stream.keyOfVariable" .name) .value)) }}
{{- end }}
{{- end }}
{{- else }}
{{- if and $.Values.useBitnamiConfig $given (kindIs "slice" $given) }}{{ fail (print $path " must be text or a map, not a list") }}{{ end }}
{{- if and $.Values.useBitnamiConfig (kindIs "string" $given) }}{{ $given = tpl $given $ }}{{ end }}
{{- include "hanzo-stream.bitnami.addProperties" (list $found $path $given) }}
{{- end }}
{{- end }}
{{- end }}
{{- toYaml $found }}
{{- end }}

{{/* Those that apply, in the same form. */}}
{{- define "hanzo-stream.bitnami.applied" -}}
{{- $applied := dict }}
{{- if .Values.useBitnamiConfig }}
{{- $defaults := list "KAFKA_CFG_DEFAULT_REPLICATION_FACTOR" "KAFKA_CFG_MIN_INSYNC_REPLICAS" }}
{{- $taken := keys (.Values.config | default dict) }}
{{- range include "hanzo-stream.env" . | fromYamlArray }}
{{- if not (has .name $defaults) }}{{ $taken = append $taken (include "hanzo-stream.keyOfVariable" .name) }}{{ end }}
{{- end }}
{{- range .Values.extraEnvVars }}{{ $taken = append $taken (include "hanzo-stream.keyOfVariable" .name) }}{{ end }}
{{- /* In Kafka a smaller unit wins, so log.retention.ms would override the user's log.retention.hours. */}}
{{- $unit := `\.(ms|minutes|hours)$` }}
{{- $stems := list }}
{{- range $taken }}{{ $stems = append $stems (regexReplaceAll $unit . "") }}{{ end }}
{{- $ours := `^(advertised\.listeners|security\.inter\.broker\.protocol|controller\.quorum\.bootstrap\.servers|broker\.id|(metadata\.)?log\.dirs?|zookeeper\..*)$` }}
{{- range $key, $setting := include "hanzo-stream.bitnami.given" . | fromYaml }}
{{- if not (or (has (regexReplaceAll $unit $key "") $stems) (regexMatch $ours $key)) }}{{ $_ := set $applied $key $setting }}{{ end }}
{{- end }}
{{- end }}
{{- toYaml $applied }}
{{- end }}

{{/* A warning, or empty. It names keys and never values, which may be passwords. */}}
{{- define "hanzo-stream.bitnami.ignored" -}}
{{- $applied := include "hanzo-stream.bitnami.applied" . | fromYaml }}
{{- $ignored := list }}
{{- range $key, $_ := include "hanzo-stream.bitnami.given" . | fromYaml }}
{{- if not (hasKey $applied $key) }}{{ $ignored = append $ignored (printf "%s (%s)" $key .path) }}{{ end }}
{{- end }}
{{- if and $ignored .Values.useBitnamiConfig -}}
these broker keys are ignored, because the chart, config or extraEnvVars sets them: {{ join ", " $ignored }}
{{- else if $ignored -}}
these broker keys from Bitnami's values are ignored: {{ join ", " $ignored }}. Set useBitnamiConfig=true to apply them; a shorter retention then deletes records.
{{- end }}
{{- end }}

{{- define "hanzo-stream.bitnami.validate" -}}
{{- $count := int (include "hanzo-stream.bitnami.roles" . | fromYaml).count }}
{{- if not .Values.useBitnamiConfig }}
{{- if (.Values.controller).replicaCount }}{{ fail "the number of brokers is called replicaCount in this chart" }}{{ end }}
{{- else }}
{{- if and $count (ne $count (int .Values.replicaCount)) }}
{{- fail (printf "controller.replicaCount and broker.replicaCount make %d brokers: keep them, and also set replicaCount=%d" $count $count) }}
{{- end }}
{{- if or (contains "bitnami" (toString .Values.image.repository)) (contains "-debian-" (toString .Values.image.tag)) }}
{{- fail "image names Bitnami's image: remove image from your values, or name your copy of hanzo-stream's" }}
{{- end }}
{{- range $section := list "" "controller" "broker" }}
{{- $values := empty $section | ternary $.Values.AsMap (index $.Values $section) }}
{{- range list "existingConfigmap" "secretConfig" "existingSecretConfig" "extraEnvVarsCM" "extraEnvVarsSecret" }}
{{- if and (kindIs "map" $values) (index $values .) }}
{{- fail (printf "%s is not read by this chart: move its keys to config, and secret ones to extraEnvVars" (list $section . | compact | join ".")) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
