{{/*
The types of the values. A section is a map that the templates read from; a required one cannot be null.
An empty value of another type, such as `tolerations: {}`, passes wherever the templates only test it.
*/}}
{{- define "hanzo-stream.types" -}}
required: [image, rack, listeners, listeners.client, schemaRegistry, capture, rest, objectStore, diagnosticMode, persistence, networkPolicy,
  metrics, metrics.serviceMonitor, listeners.controller, listeners.extra, listeners.external, podSecurityContext, containerSecurityContext]
section: [global, serviceAccount, pdb, mirror, resources, networkPolicy.namespaceSelector]
map: [config, sasl, sasl.client, sasl.interbroker, sasl.controller, sasl.extraUsers, tls, podLabels, podAnnotations, nodeSelector, affinity,
  externalAccess, externalAccess.service, externalAccess.service.ports,
  externalAccess.service.annotations, networkPolicy.externalAccess, service, networkPolicy.namespaceSelector.matchLabels,
  metrics.serviceMonitor.labels, metrics.prometheusRule, metrics.prometheusRule.labels]
maps: [tolerations, topologySpreadConstraints, extraEnvVars, extraVolumes, extraVolumeMounts, initContainers, sidecars,
  externalAccess.service.loadBalancerAnnotations, networkPolicy.externalAccess.from, networkPolicy.namespaceSelector.matchExpressions]
list: [rack.names, sasl.client.users, externalAccess.service.loadBalancerNames, externalAccess.service.loadBalancerIPs,
  externalAccess.service.loadBalancerSourceRanges, externalAccess.service.nodePorts, service.extraNames]
switch: [pdb.create, capture.enabled, rest.enabled, objectStore.continuousBackup, objectStore.tieredStorage, diagnosticMode.enabled,
  objectStore.restoreIfEmpty, networkPolicy.enabled, metrics.serviceMonitor.enabled]
boolean: [useBitnamiConfig, podSecurityContext.enabled, containerSecurityContext.enabled, externalAccess.enabled,
  metrics.prometheusRule.enabled, sasl.everyUserIsAdmin]
port: [listeners.client.containerPort, listeners.controller.containerPort, listeners.extra.clientPort, listeners.extra.controllerPort,
  listeners.external.containerPort, externalAccess.service.ports.external]
number: [replicaCount, scaleDownFrom, minReadySeconds, terminationGracePeriodSeconds, capture.trustedProxies, objectStore.backupIntervalMs]
text: [listeners.client.protocol, listeners.extra.protocol, listeners.external.protocol, listeners.external.sslClientAuth,
  podManagementPolicy, podAntiAffinityPreset, rack.topologyKey, externalAccess.service.type, externalAccess.service.domain,
  externalAccess.service.externalTrafficPolicy, externalAccess.service.loadBalancerClass]
single: [image.registry, image.repository, image.tag, image.digest, image.pullPolicy, global.imageRegistry, global.storageClass,
  global.defaultStorageClass, clusterDomain, priorityClassName, serviceAccount.name, pdb.maxUnavailable, sasl.existingSecret,
  sasl.interbroker.user, sasl.interbroker.passwordKey, sasl.controller.user, sasl.controller.passwordKey, tls.existingSecret,
  schemaRegistry.serviceName, capture.topic, mirror.existingSecret, objectStore.url, objectStore.endpoint, objectStore.region,
  objectStore.azureAccount,
  objectStore.existingSecret, objectStore.serviceAccountName, objectStore.archiveUrl, persistence.size, persistence.storageClass,
  persistence.existingClaim, networkPolicy.metricsNamespace, networkPolicy.ingressNamespace, metrics.serviceMonitor.existingSecret]
{{- end }}

{{/* Runs before anything else reads a value. Messages name the type that was given, never the value, which may be a password. */}}
{{- define "hanzo-stream.validateTypes" -}}
{{- $types := dict }}
{{- range $type, $paths := include "hanzo-stream.types" . | fromYaml }}
{{- range $paths }}{{ $_ := set $types . $type }}{{ end }}
{{- end }}
{{- $kinds := dict "map" "a map" "slice" "a list" "string" "text" "bool" "a boolean" "invalid" "null" }}
{{- /* Sorted by path, so a parent comes before its children. */}}
{{- range $path, $type := $types }}
{{- $found := dict "value" $.Values.AsMap }}
{{- range splitList "." $path }}
{{- $found = dict "value" (index (kindIs "map" $found.value | ternary $found.value dict) .) }}
{{- end }}
{{- $kind := kindOf $found.value }}
{{- $text := toString $found.value }}
{{- $expected := "" }}
{{- if eq $kind "invalid" }}
{{- if eq $type "required" }}
{{- fail (print $path " must be a map, not null: remove it from your values, or upgrade with --reset-then-reuse-values") }}
{{- else if and (eq $type "port") (hasPrefix "listeners." $path) }}
{{- fail (print $path " must be a port, not null: remove it from your values") }}
{{- end }}
{{- else if has $type (list "required" "section") }}
{{- if ne $kind "map" }}{{ $expected = "a map" }}{{ end }}
{{- else if eq $type "boolean" }}
{{- if ne $kind "bool" }}{{ $expected = "true or false, without quotes" }}{{ end }}
{{- else if eq $type "port" }}
{{- if not (and (regexMatch "^[1-9][0-9]*$" $text) (le (int $text) 65535)) }}{{ fail (print $path " must be a port from 1 to 65535") }}{{ end }}
{{- else if empty $found.value }}
{{- else if eq $type "map" }}
{{- if ne $kind "map" }}{{ $expected = "a map" }}{{ end }}
{{- else if has $type (list "list" "maps") }}
{{- if ne $kind "slice" }}
{{- $expected = eq $type "maps" | ternary "a list of maps" (printf "a list, such as --set '%s={a,b,c}'" $path) }}
{{- else }}
{{- range $index, $item := $found.value }}
{{- if or (kindIs "slice" $item) (ne (kindIs "map" $item) (eq $type "maps")) }}
{{- fail (printf "%s[%d] must be %s" $path $index (eq $type "maps" | ternary "a map" "a single value")) }}
{{- end }}
{{- end }}
{{- end }}
{{- else if eq $type "switch" }}
{{- /* A template takes the text "false" as true. */}}
{{- if not (has (lower $text) (list "true" "yes" "on" "1")) }}{{ $expected = "true or false, without quotes" }}{{ end }}
{{- else if eq $type "number" }}
{{- if not (or (has $kind (list "int" "int64" "float64")) (regexMatch "^[0-9]+$" $text)) }}{{ $expected = "a number" }}{{ end }}
{{- else if eq $type "text" }}
{{- if ne $kind "string" }}{{ $expected = "text" }}{{ end }}
{{- else if has $kind (list "map" "slice") }}
{{- $expected = "a single value" }}
{{- end }}
{{- /* Helm's --set reads braces as a list. */}}
{{- if and (eq $path "networkPolicy.namespaceSelector") (eq $kind "slice") }}
{{- fail (printf "%s must be a map, but is a list: to admit all namespaces, write --set-json '%s={}'" $path $path) }}
{{- end }}
{{- with $expected }}
{{- fail (printf "%s must be %s, but is %s: see values.yaml" $path . (get $kinds $kind | default "a number")) }}
{{- end }}
{{- end }}
{{- end }}
