{{- if and (include "hanzo-stream.replicated" .) .Values.pdb.create }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hanzo-stream.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ .Values.pdb.maxUnavailable }}
  selector:
    matchLabels: {{- include "hanzo-stream.labels" . | nindent 6 }}
{{- end }}
