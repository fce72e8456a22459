{{/* Parts of the pod. */}}

{{- define "hanzo-stream.image" -}}
{{- with (.Values.global).imageRegistry | default .Values.image.registry }}{{ . }}/{{ end }}{{ .Values.image.repository }}
{{- with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{- define "hanzo-stream.pullSecrets" -}}
{{- $secrets := list }}
{{- range list (.Values.global).imagePullSecrets .Values.imagePullSecrets .Values.image.pullSecrets | compact }}
{{- range kindIs "slice" . | ternary . (list .) }}
{{- $secrets = append $secrets (kindIs "map" . | ternary . (dict "name" .)) }}
{{- end }}
{{- end }}
{{- with $secrets }}{{ uniq . | toYaml }}{{ end }}
{{- end }}

{{/* Takes a security context of the values. */}}
{{- define "hanzo-stream.securityContext" -}}
{{- dig "enabled" true . | ternary (omit . "enabled") dict | toYaml }}
{{- end }}

{{/* The fields that place the pod; empty if there are none. */}}
{{- define "hanzo-stream.scheduling" -}}
{{- $selector := dict "matchLabels" (include "hanzo-stream.labels" . | fromYaml) }}
{{- $affinity := .Values.affinity | default dict | deepCopy }}
{{- if and (include "hanzo-stream.replicated" .) .Values.podAntiAffinityPreset (not $affinity.podAntiAffinity) }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
{{- $hard := dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) }}
{{- $soft := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
{{- $_ := set $affinity "podAntiAffinity" (eq .Values.podAntiAffinityPreset "hard" | ternary $hard $soft) }}
{{- end }}
{{- $spread := .Values.topologySpreadConstraints | default list }}
{{- with .Values.rack.topologyKey }}
{{- $spread = append $spread (dict "maxSkew" 1 "topologyKey" . "whenUnsatisfiable" "DoNotSchedule" "labelSelector" $selector) }}
{{- end }}
{{- $fields := merge (dict "affinity" $affinity "topologySpreadConstraints" $spread) (pick .Values "tolerations" "priorityClassName") }}
{{- $_ := set $fields "nodeSelector" (include "hanzo-stream.strings" (.Values.nodeSelector | default dict) | fromYaml) }}
{{- range .Values.tolerations }}{{ if not (kindIs "invalid" .value) }}{{ $_ := set . "value" (toString .value) }}{{ end }}{{ end }}
{{- range $name, $value := $fields }}{{ if not $value }}{{ $_ := unset $fields $name }}{{ end }}{{ end }}
{{- with $fields }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* A map with every value as a string: `--set nodeSelector.kafka=true` makes a boolean, which the API server rejects. */}}
{{- define "hanzo-stream.strings" -}}
{{- $strings := dict }}
{{- range $key, $value := . }}{{ if not (kindIs "invalid" $value) }}{{ $_ := set $strings $key (toString $value) }}{{ end }}{{ end }}
{{- toYaml $strings }}
{{- end }}
