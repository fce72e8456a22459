{{/* Rendering fails if a value asks for authentication or encryption that no listener provides. */}}

{{/* The broker keys that the values set directly, as YAML: key -> {path, value}. The value is "$" if it comes from a reference. */}}
{{- define "hanzo-stream.settings" -}}
{{- $settings := include "hanzo-stream.bitnami.applied" . | fromYaml }}
{{- /* In the broker's order of precedence, lowest first. */}}
{{- range $prefix := list "KAFKA_" "KAFKA_CFG_" }}
{{- range $.Values.extraEnvVars | default list }}
{{- $name := toString .name }}
{{- if and (hasPrefix $prefix $name) (or .value .valueFrom) }}
{{- $key := trimPrefix $prefix $name | lower | replace "_" "." }}
{{- $_ := set $settings $key (dict "path" (print $name " in extraEnvVars") "value" (.value | default "$" | toString)) }}
{{- end }}
{{- end }}
{{- end }}
{{- range $key, $value := .Values.config | default dict }}
{{- if $value }}{{ $_ := set $settings $key (dict "path" (print "config." $key) "value" (toString $value)) }}{{ end }}
{{- end }}
{{- toYaml $settings }}
{{- end }}

{{/* The listeners that clients can use, with the overrides of the settings, as YAML: name in lower case -> {protocol, clientAuth}. */}}
{{- define "hanzo-stream.served" -}}
{{- $settings := include "hanzo-stream.settings" . | fromYaml }}
{{- $external := include "hanzo-stream.external" . | fromYaml }}
{{- $protocols := dict }}
{{- range include "hanzo-stream.listeners" . | fromYamlArray }}{{ $_ := set $protocols .client.name .protocol }}{{ end }}
{{- with $external }}{{ $_ := set $protocols "EXTERNAL" .protocol }}{{ end }}
{{- $names := keys $protocols }}
{{- with regexFindAll "[A-Z0-9_-]+://" (dig "listeners" "value" "" $settings | upper) -1 }}
{{- $names = join "," . | replace "://" "" | splitList "," }}
{{- end }}
{{- $map := dig "listener.security.protocol.map" "value" "" $settings | upper | nospace }}
{{- range splitList "," $map }}{{ $_ := set $protocols (splitList ":" . | first) (splitList ":" . | last) }}{{ end }}
{{- $served := dict }}
{{- range $name := $names }}
{{- if not (hasPrefix "CONTROLLER" $name) }}
{{- /* The chart cannot read a reference, so it leaves that case to the broker's own checks. */}}
{{- $protocol := contains "$" $map | ternary "SASL_SSL" (get $protocols $name | default $name) }}
{{- $keys := list (printf "tls.%s.client.auth" (lower $name)) (printf "listener.name.%s.ssl.client.auth" (lower $name)) }}
{{- /* As in Kafka, SASL_SSL ignores the key without a listener's name. */}}
{{- if or (eq $protocol "SSL") (contains "$" $map) }}{{ $keys = concat (list "tls.client.auth" "ssl.client.auth") $keys }}{{ end }}
{{- $clientAuth := "none" }}
{{- range $keys }}{{ $clientAuth = dig . "value" $clientAuth $settings | lower }}{{ end }}
{{- if and $external (eq $name "EXTERNAL") }}{{ $clientAuth = $external.clientAuth }}{{ end }}
{{- $_ := set $served (lower $name) (dict "protocol" $protocol "clientAuth" (contains "SSL" $protocol | ternary $clientAuth "none")) }}
{{- end }}
{{- end }}
{{- toYaml $served }}
{{- end }}

{{/* Takes a map, a path and a value. Adds each non-empty value at or below that path to the map, as path -> text. */}}
{{- define "hanzo-stream.flatten" -}}
{{- $leaves := index . 0 }}
{{- $path := index . 1 }}
{{- with index . 2 }}
{{- if or (kindIs "map" .) (kindIs "slice" .) }}
{{- range $key, $value := . }}
{{- include "hanzo-stream.flatten" (list $leaves (printf (kindIs "string" $key | ternary "%s.%v" "%s[%v]") $path $key) $value) }}
{{- end }}
{{- else }}
{{- $_ := set $leaves $path (toString .) }}
{{- end }}
{{- end }}
{{- end }}

{{/*
What the values ask for, as a YAML list of {path, need, listener}. The need is SASL, SSL, or a client certificate: required or requested.
Without a listener's name, any listener may provide it. Values that this chart does not know count too: most come from Bitnami's chart.
*/}}
{{- define "hanzo-stream.securityNeeds" -}}
{{- $pairs := include "hanzo-stream.listeners" . | fromYamlArray }}
{{- $names := dict "client" (lower (first $pairs).client.name) "extra" (lower (last $pairs).client.name) "external" "external" }}
{{- $settings := include "hanzo-stream.settings" . | fromYaml }}
{{- $leaves := dict }}
{{- range list "listeners" "auth" "sasl" "tls" "ssl" }}{{ include "hanzo-stream.flatten" (list $leaves . (get $.Values .)) }}{{ end }}
{{- $defaults := dict "sasl.interbroker.user" "inter_broker_user" "sasl.controller.user" "controller_user" }}
{{- $needs := list }}
{{- range $path, $value := $leaves }}
{{- $section := splitList "." $path | rest | first | toString }}
{{- $need := dict "path" (regexReplaceAll `\[\d+\]$` $path "") "listener" (get $names $section | default $names.client) }}
{{- if regexMatch "(?i)clientAuth$" $path }}
{{- if not (has (lower $value) (list "none" "false")) }}
{{- $needs = append $needs (merge (dict "need" (eq (lower $value) "requested" | ternary "requested" "required")) $need) }}
{{- end }}
{{- else if or (hasPrefix "listeners." $path) (regexMatch `^auth\..*Protocol$` $path) }}
{{- /* The external protocol is harmless while that listener is off, if another listener is as secure. Own listeners have other names. */}}
{{- if or (eq $section "external") (hasKey $settings "listeners") }}{{ $_ := set $need "listener" "" }}{{ end }}
{{- range $pattern, $what := dict "SASL" "SASL" "SSL|TLS" "SSL" "MTLS" "required" }}
{{- if and (regexMatch $pattern (upper $value)) (not (hasSuffix ".name" $path)) }}
{{- $needs = append $needs (merge (dict "need" $what) $need) }}
{{- end }}
{{- end }}
{{- else if not (or (eq $value (get $defaults $path)) (regexMatch `(\.type|Key|Algorithm)$` $path)) }}
{{- /* The values that were left out only describe a format, and have defaults. */}}
{{- $needs = append $needs (dict "path" $need.path "need" (regexMatch `^(auth\.)?(tls|ssl)` $path | ternary "SSL" "SASL")) }}
{{- end }}
{{- end }}

{{- $hasHttps := false }}
{{- range $key, $_ := $settings }}{{ if and (hasSuffix ".listener" $key) (hasPrefix "https://" .value) }}{{ $hasHttps = true }}{{ end }}{{ end }}
{{- $served := include "hanzo-stream.served" . | fromYaml }}
{{- range $key, $setting := $settings }}
{{- $listener := regexFind `^listener\.name\.[^.]+` $key | trimPrefix "listener.name." }}
{{- $key = regexReplaceAll `^listener\.name\.[^.]+\.` $key "" }}
{{- $need := "" }}
{{- if and $listener (not (hasKey $served $listener)) }}
{{- /* An HTTP or controller listener. The broker checks those. */}}
{{- else if has $key (list "ssl.client.auth" "tls.client.auth") }}
{{- if hasPrefix "requ" (lower .value) }}{{ $need = lower .value }}{{ end }}
{{- else if regexMatch `^(client\.users|sasl\.enabled\.mechanisms|sasl\.oauthbearer\.jwks\.endpoint\.url|(.*\.)?sasl\.jaas\.config)$` $key }}
{{- $need = "SASL" }}
{{- else if and (regexMatch `^ssl\.keystore\.(location|key)$` $key) (or $listener (not $hasHttps)) }}
{{- $need = "SSL" }}
{{- end }}
{{- with $need }}{{ $needs = append $needs (dict "path" $setting.path "need" . "listener" $listener) }}{{ end }}
{{- end }}

{{- /* Where Bitnami's chart takes broker keys. They count even if the chart ignores them. */}}
{{- range $path := list "extraConfig" "extraConfigYaml" "overrideConfiguration" "controller" "broker" }}
{{- range $pattern, $need := dict `ssl\.client\.auth\W+required` "required" `sasl\.(enabled\.mechanisms|jaas\.config)` "SASL" `ssl\.keystore\.` "SSL" }}
{{- if regexMatch $pattern (get $.Values $path | toJson) }}{{ $needs = append $needs (dict "path" $path "need" $need) }}{{ end }}
{{- end }}
{{- end }}
{{- toYaml $needs }}
{{- end }}

{{- define "hanzo-stream.validateSecurity" -}}
{{- $served := include "hanzo-stream.served" . | fromYaml }}
{{- $main := (include "hanzo-stream.listeners" . | fromYamlArray | first).client.name | lower }}
{{- $override := dig "listener.security.protocol.map" "path" "" (include "hanzo-stream.settings" . | fromYaml) }}
{{- $problems := list }}
{{- range $need := include "hanzo-stream.securityNeeds" . | fromYamlArray }}
{{- $isMet := false }}
{{- range $name, $listener := $served }}
{{- if or (not $need.listener) (eq $need.listener $name) }}
{{- $isMet = or $isMet (contains $need.need .protocol) (and (hasPrefix "requ" $need.need) (has .clientAuth (list $need.need "required" "$"))) }}
{{- end }}
{{- end }}
{{- if not $isMet }}
{{- $what := get (dict "SASL" "authentication" "SSL" "encryption") .need | default "client certificates" }}
{{- $fix := "set listeners.client.protocol to SASL_SSL or SSL" }}
{{- if eq .need "SASL" }}{{ $fix = "set listeners.client.protocol to SASL_SSL or SASL_PLAINTEXT" }}{{ end }}
{{- if hasPrefix "listeners.external." .path }}
{{- $fix = "set externalAccess.enabled=true" }}
{{- else if hasPrefix "requ" .need }}
{{- $fix = printf "%s, and put listener.name.%s.ssl.client.auth=%s, ssl.truststore.type=PEM and ssl.truststore.location=/etc/hanzo-stream/tls/ca.crt under config" $fix (.listener | default $main) .need }}
{{- if and (eq .need "required") (include "hanzo-stream.replicated" $) }}
{{- $controller := (include "hanzo-stream.listeners" $ | fromYamlArray | first).controller.name | lower }}
{{- $fix = printf "%s (with SSL, a new cluster also needs listener.name.%s.ssl.client.auth=required)" $fix $controller }}
{{- end }}
{{- else if $override }}
{{- $fix = print $fix " and correct " $override }}
{{- end }}
{{- $lack := empty .listener | ternary "no listener provides" (printf "the listener %s does not provide" (upper (.listener | default ""))) }}
{{- $problems = append $problems (printf "%s asks for %s, which %s: %s; or remove the value" .path $what $lack $fix) }}
{{- end }}
{{- end }}
{{- with $problems }}
{{- fail (append (uniq .) "To secure a running cluster, follow \"Move from PLAINTEXT to SASL\" in docs/kubernetes.md." | join "\n") }}
{{- end }}
{{- with .Values.metrics.serviceMonitor }}
{{- if and .enabled .existingSecret (not (include "hanzo-stream.metricsSecret" $)) }}
{{- fail "metrics.serviceMonitor.existingSecret asks for a login, but /metrics would be open: set listeners.client.protocol=SASL_SSL; or remove the value" }}
{{- end }}
{{- end }}
{{- end }}

{{/* Without an authorizer every user may do everything, so the values must choose. It reads only values, as Argo CD sees no release. */}}
{{- define "hanzo-stream.validateAuthorizer" -}}
{{- $sasl := .Values.sasl | default dict }}
{{- $settings := include "hanzo-stream.settings" . | fromYaml }}
{{- $protocols := include "hanzo-stream.served" . }}
{{- $map := dig "listener.security.protocol.map" "value" "" $settings }}
{{- /* For a reference, the served protocols are only assumed. */}}
{{- if contains "$" $map }}{{ $protocols = print (include "hanzo-stream.protocols" .) (upper $map) }}{{ end }}
{{- $authorizer := dig "authorizer.class.name" "value" "" $settings }}
{{- /* An empty value in config overrides a variable too. */}}
{{- $authorizer = dig "authorizer.class.name" $authorizer (.Values.config | default dict) | default "" | toString | trim }}
{{- if and (contains "SASL" $protocols) (not $authorizer) (not $sasl.everyUserIsAdmin) }}
{{- $users := list (($sasl.client).users | default (list "admin") | first) ($sasl.interbroker).user ($sasl.controller).user }}
{{- /* Beside a listener without SASL, these users alone would shut out its clients, and the nodes if they use it. */}}
{{- $isMixed := false }}
{{- range include "hanzo-stream.listeners" . | fromYamlArray }}
{{- if not (contains "SASL" .protocol) }}{{ $isMixed = true }}{{ end }}
{{- end }}
{{- if $isMixed }}{{ $users = append $users "ANONYMOUS" }}{{ end }}
{{- $lines := list "SASL without an authorizer lets every user do everything, such as delete topics. Choose one:" }}
{{- $lines = append $lines "- To enforce ACLs, put these under config, with your administrator as the first super user. Other users then need ACLs (docs/security.md#authorization-and-acls)." }}
{{- $lines = append $lines "    authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer" }}
{{- $lines = append $lines (print "    super.users: User:" (compact $users | uniq | join ";User:")) }}
{{- if $isMixed }}
{{- $lines = append $lines "  ANONYMOUS stands for the nodes and clients on the listeners without SASL. If those need certificates, list their subjects instead." }}
{{- end }}
{{- $lines = append $lines "- To let every user do everything, set sasl.everyUserIsAdmin=true. That leaves a running release as it is." }}
{{- fail (join "\n" $lines) }}
{{- end }}
{{- end }}

{{/* A warning, or empty: a listener does not authenticate, although other namespaces are admitted or another listener does. */}}
{{- define "hanzo-stream.openListeners" -}}
{{- $served := include "hanzo-stream.served" . | fromYaml }}
{{- $open := list }}
{{- range $name, $_ := $served }}
{{- if not (or (contains "SASL" .protocol) (has .clientAuth (list "required" "$"))) }}{{ $open = append $open (upper $name) }}{{ end }}
{{- end }}
{{- if and $open (kindIs "map" .Values.networkPolicy.namespaceSelector) -}}
networkPolicy.namespaceSelector lets pods of other namespaces connect without authentication, through the listener {{ join " and " $open }}: enable SASL first (docs/kubernetes.md)
{{- else if and $open (lt (len $open) (len $served)) }}pods can still connect without authentication, through the listener {{ join " and " $open }}{{ end }}
{{- end }}
