{{/* The listener for clients outside Kubernetes, as YAML; empty if it is off. */}}
{{- define "hanzo-stream.external" -}}
{{- if (.Values.externalAccess | default dict).enabled }}
{{- $listener := .Values.listeners.external }}
{{- $service := .Values.externalAccess.service | default dict }}
{{- $type := $service.type }}
{{- $servicePort := ($service.ports).external | required "externalAccess.service.ports.external must be a port from 1 to 65535" | int }}
{{- $addresses := list }}
{{- if eq $type "NodePort" }}
{{- range $service.nodePorts | default list }}
{{- $addresses = append $addresses (dict "host" ($service.domain | default "") "port" (int .)) }}
{{- end }}
{{- else }}
{{- range $service.loadBalancerNames | default $service.loadBalancerIPs | default list }}
{{- $addresses = append $addresses (dict "host" (toString .) "port" $servicePort) }}
{{- end }}
{{- end }}
{{- $advertised := list }}
{{- range $index, $address := $addresses }}
{{- if lt $index (int $.Values.replicaCount) }}
{{- $advertised = append $advertised (printf (contains ":" .host | ternary "[%s]:%d" "%s:%d") .host .port) }}
{{- end }}
{{- end -}}
protocol: {{ $listener.protocol | default "SASL_SSL" | quote }}
clientAuth: {{ $listener.sslClientAuth | default "none" | quote }}
port: {{ $listener.containerPort | int }}
type: {{ quote $type }}
servicePort: {{ $servicePort }}
addresses: {{ toJson $advertised }}
{{- end }}
{{- end }}

{{- define "hanzo-stream.validateExternal" -}}
{{- with $external := include "hanzo-stream.external" . | fromYaml }}
{{- $service := $.Values.externalAccess.service | default dict }}
{{- $count := int $.Values.replicaCount }}
{{- if not (has .clientAuth (list "none" "requested" "required")) }}
{{- fail "listeners.external.sslClientAuth must be none, requested or required" }}
{{- end }}
{{- if and (ne .clientAuth "none") (not (contains "SSL" .protocol)) }}
{{- fail "listeners.external.sslClientAuth needs TLS: set listeners.external.protocol to SSL or SASL_SSL" }}
{{- end }}
{{- if not (or (contains "SASL" .protocol) (eq .clientAuth "required")) }}
{{- fail (printf "externalAccess.enabled needs authentication, and listeners.external.protocol=%s has none: set it to SASL_SSL, or to SSL with listeners.external.sslClientAuth=required" .protocol) }}
{{- end }}
{{- /* These would replace what was just checked. */}}
{{- range $key, $setting := include "hanzo-stream.settings" $ | fromYaml }}
{{- if has $key (list "listeners" "advertised.listeners" "listener.security.protocol.map" "listener.name.external.ssl.client.auth" "tls.external.client.auth") }}
{{- fail (print $setting.path " would override the listener of externalAccess.enabled: remove it, and use listeners.external") }}
{{- end }}
{{- if and (eq $key "config.providers") (not (has "env" (nospace $setting.value | splitList ","))) }}
{{- fail (print $setting.path " must include env, through which each broker reads its external address") }}
{{- end }}
{{- end }}

{{- if not (has .type (list "LoadBalancer" "NodePort")) }}
{{- fail "externalAccess.service.type must be LoadBalancer or NodePort" }}
{{- end }}
{{- if not (has $service.externalTrafficPolicy (list "Cluster" "Local")) }}
{{- fail "externalAccess.service.externalTrafficPolicy must be Cluster or Local" }}
{{- end }}
{{- $source := "nodePorts" }}
{{- if eq .type "NodePort" }}
{{- range $key, $value := $service }}
{{- if and $value (hasPrefix "loadBalancer" $key) }}
{{- fail (printf "externalAccess.service.%s has no effect on a NodePort: remove it, or set externalAccess.service.type=LoadBalancer" $key) }}
{{- end }}
{{- end }}
{{- if not $service.domain }}
{{- fail "a NodePort needs externalAccess.service.domain: the name or address at which clients reach the nodes" }}
{{- end }}
{{- else }}
{{- $source = and (not (empty $service.loadBalancerIPs)) (not $service.loadBalancerNames) | ternary "loadBalancerIPs" "loadBalancerNames" }}
{{- if $service.domain }}
{{- fail "externalAccess.service.domain is for a NodePort: remove it, and list the brokers' names in externalAccess.service.loadBalancerNames" }}
{{- end }}
{{- end }}
{{- range $key := list "loadBalancerNames" "loadBalancerIPs" "loadBalancerAnnotations" "nodePorts" }}
{{- $items := get $service $key | default list }}
{{- if and (or $items (eq $key $source)) (lt (len $items) $count) }}
{{- fail (printf "externalAccess.service.%s needs an entry for each broker: it has %d, and replicaCount is %d" $key (len $items) $count) }}
{{- end }}
{{- end }}
{{- range $service.nodePorts | default list }}
{{- if or (lt (int .) 1) (gt (int .) 65535) }}{{ fail "externalAccess.service.nodePorts must be ports from 1 to 65535" }}{{ end }}
{{- end }}
{{- range .addresses }}
{{- $isHost := regexMatch `^([A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?|\[[0-9A-Fa-f.]*(:[0-9A-Fa-f.]*){2,}\]):[0-9]+$` . }}
{{- if or (not $isHost) (hasPrefix "0.0.0.0:" .) (hasPrefix "[::]:" .) }}
{{- fail (printf "externalAccess.service.%s must give a host name or an IP address that clients can reach, without a scheme or a port" (eq $source "nodePorts" | ternary "domain" $source)) }}
{{- end }}
{{- end }}
{{- if ne (len (uniq .addresses)) $count }}
{{- fail (printf "externalAccess.service.%s repeats an entry: give each broker its own" $source) }}
{{- end }}
{{- end }}
{{- end }}
