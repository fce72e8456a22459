{{- with $external := include "hanzo-stream.external" . | fromYaml }}
{{- $service := $.Values.externalAccess.service }}
{{- range $ordinal := until (int $.Values.replicaCount) }}
{{- $annotations := $service.annotations | default dict | deepCopy }}
{{- with $service.loadBalancerAnnotations }}{{ $annotations = mergeOverwrite $annotations (index . $ordinal) }}{{ end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ trunc 50 $.Release.Name }}-{{ $ordinal }}-external
  labels: {{- include "hanzo-stream.labels" $ | nindent 4 }}
  {{- with $annotations }}
  annotations: {{- include "hanzo-stream.strings" . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $external.type }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
  {{- with $service.loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- with $service.loadBalancerIPs }}
  loadBalancerIP: {{ index . $ordinal | quote }}
  {{- end }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  # Metadata tells clients which broker to use, and a broker that is not ready may still lead partitions.
  publishNotReadyAddresses: true
  selector: {{- include "hanzo-stream.labels" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ $ordinal }}
  ports:
    - name: external
      port: {{ $external.servicePort }}
      targetPort: external
      {{- with $service.nodePorts }}
      nodePort: {{ index . $ordinal | int }}
      {{- end }}
{{- end }}
{{- end }}
