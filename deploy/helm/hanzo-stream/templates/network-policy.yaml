{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hanzo-stream.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "hanzo-stream.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Clients, metrics and the schema registry from this namespace, and metrics from that of Prometheus.
    - from:
        - podSelector: {}
      ports:
        {{- range include "hanzo-stream.listeners" . | fromYamlArray }}
        - {protocol: TCP, port: {{ .client.port }}}
        {{- end }}
        - {protocol: TCP, port: 8080}
        - {protocol: TCP, port: 8081}
        {{- if .Values.rest.enabled }}
        - {protocol: TCP, port: 8082}
        {{- end }}
    {{- if kindIs "map" .Values.networkPolicy.namespaceSelector }}
    {{- /* Label values are text, but Helm reads `true` and `1` as other types. */}}
    {{- $selector := deepCopy .Values.networkPolicy.namespaceSelector }}
    {{- range $name, $value := $selector.matchLabels | default dict }}
    {{- if not (has (kindOf $value) (list "string" "invalid" "map" "slice")) }}{{ $_ := set $selector.matchLabels $name (toJson $value) }}{{ end }}
    {{- end }}
    {{- range $expression := $selector.matchExpressions | default list }}
    {{- if kindIs "slice" $expression.values }}
    {{- $texts := list }}
    {{- range $expression.values }}{{ $texts = append $texts (kindIs "string" . | ternary . (toJson .)) }}{{ end }}
    {{- $_ := set $expression "values" $texts }}
    {{- end }}
    {{- end }}
    # Kafka clients in other namespaces.
    - from:
        - namespaceSelector: {{ toJson $selector }}
      ports:
        {{- range include "hanzo-stream.listeners" . | fromYamlArray }}
        - {protocol: TCP, port: {{ .client.port }}}
        {{- end }}
    {{- end }}
    {{- if .Values.capture.enabled }}
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ .Values.networkPolicy.ingressNamespace }}
      ports:
        - {protocol: TCP, port: 3000}
    {{- end }}
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ .Values.networkPolicy.metricsNamespace }}
      ports:
        - {protocol: TCP, port: 8080}
    {{- with include "hanzo-stream.external" . | fromYaml }}
    # Clients outside Kubernetes. Without `from`, every source may connect to this port, which authenticates.
    - ports:
        - {protocol: TCP, port: {{ .port }}}
      {{- with ($.Values.networkPolicy.externalAccess | default dict).from }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    # Controllers. Also with one replica: the pods of a larger release need it until they have stopped.
    - from:
        - podSelector:
            matchLabels: {{- include "hanzo-stream.labels" . | nindent 14 }}
      ports:
        {{- range include "hanzo-stream.listeners" . | fromYamlArray }}
        - {protocol: TCP, port: {{ .controller.port }}}
        {{- end }}
{{- end }}
