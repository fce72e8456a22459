{{- if include "hanzo-stream.hasRules" . }}
{{- /* The operator names the job after the Service. Every metric gets this selector, so that no other release hides or repeats an alert. */}}
{{- $selector := printf `${1}{job=%q, namespace=%q}` .Release.Name .Release.Namespace }}
{{- $rules := .Files.Get "files/rules.yaml" | fromYaml }}
{{- range $rules.groups }}
{{- range .rules }}
{{- $expression := regexReplaceAll `\{job=~"[^"]*"\}` .expr "" }}
{{- $expression = regexReplaceAll `\b(up|(?:kafka|hanzo|process)_\w+)\b` $expression $selector | replace "}{" ", " }}
{{- $_ := set . "expr" $expression }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hanzo-stream.labelsWith" (list . .Values.metrics.prometheusRule.labels) | nindent 4 }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}
