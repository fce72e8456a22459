{{/* The keys of values.yaml, which a template cannot read, by their parent. The keys of other maps are the user's. */}}
{{- define "hanzo-stream.knownValues" -}}
"": [image, imagePullSecrets, global, enabled, replicaCount, clusterId, clusterDomain, scaleDownFrom, minReadySeconds, podManagementPolicy,
  terminationGracePeriodSeconds, podLabels, podAnnotations, nodeSelector, tolerations, affinity, topologySpreadConstraints,
  priorityClassName, serviceAccount, podSecurityContext, containerSecurityContext, podAntiAffinityPreset, rack, pdb, config, extraEnvVars,
  extraVolumes, extraVolumeMounts, initContainers, sidecars, listeners, sasl, tls, schemaRegistry, capture, rest, objectStore,
  mirror, diagnosticMode, persistence, resources, networkPolicy, metrics, externalAccess, useBitnamiConfig, service]
image.: [registry, repository, tag, digest, pullPolicy, pullSecrets]
service.: [extraNames]
serviceAccount.: [name]
rack.: [topologyKey, names]
pdb.: [create, maxUnavailable]
listeners.: [client, controller, extra, external]
listeners.client.: [protocol, containerPort]
listeners.controller.: [containerPort]
listeners.extra.: [protocol, clientPort, controllerPort]
listeners.external.: [protocol, containerPort, sslClientAuth]
externalAccess.: [enabled, service]
externalAccess.service.: [type, ports, loadBalancerNames, loadBalancerIPs, loadBalancerSourceRanges, loadBalancerClass,
  loadBalancerAnnotations, annotations, nodePorts, domain, externalTrafficPolicy]
externalAccess.service.ports.: [external]
sasl.: [client, interbroker, controller, extraUsers, existingSecret, everyUserIsAdmin]
sasl.client.: [users]
sasl.interbroker.: [user, passwordKey]
sasl.controller.: [user, passwordKey]
tls.: [existingSecret]
schemaRegistry.: [serviceName]
capture.: [enabled, tokens, topic, trustedProxies]
rest.: [enabled]
objectStore.: [url, endpoint, region, azureAccount,
  existingSecret, serviceAccountName, archiveUrl, continuousBackup, restoreIfEmpty, tieredStorage,
  backupIntervalMs]
mirror.: [existingSecret]
diagnosticMode.: [enabled]
persistence.: [size, storageClass, existingClaim]
resources.: [limits, requests, claims]
networkPolicy.: [enabled, namespaceSelector, metricsNamespace, ingressNamespace, externalAccess]
networkPolicy.externalAccess.: [from]
metrics.: [serviceMonitor, prometheusRule]
metrics.serviceMonitor.: [enabled, labels, existingSecret]
metrics.prometheusRule.: [enabled, labels]
{{- end }}

{{/* A warning, or empty. */}}
{{- define "hanzo-stream.unknownValues" -}}
{{- $unknown := list }}
{{- $read := list "config" "extraConfig" "extraConfigYaml" "overrideConfiguration" "extraEnvVars" }}
{{- $parents := include "hanzo-stream.knownValues" . | fromYaml }}
{{- if .Values.useBitnamiConfig }}
{{- $roles := (include "hanzo-stream.bitnami.roles" . | fromYaml).names }}
{{- range $role := list "controller" "broker" }}
{{- if kindIs "map" (index $.Values $role) }}
{{- $_ := set $parents (print $role ".") (concat (list "replicaCount" "controllerOnly") (has $role $roles | ternary $read list)) }}
{{- end }}
{{- end }}
{{- end }}
{{- range $parent, $known := $parents }}
{{- $values := $.Values }}
{{- if and $.Values.useBitnamiConfig (not $parent) }}
{{- $known = concat $known (include "hanzo-stream.bitnami.singleKeys" $ | fromYaml | keys) $read (list "controller" "broker") }}
{{- end }}
{{- range splitList "." $parent | compact }}{{ $values = get $values . | default dict }}{{ end }}
{{- range $key, $_ := $values }}
{{- if not (has $key $known) }}{{ $unknown = append $unknown (print $parent $key) }}{{ end }}
{{- end }}
{{- end }}
{{- with $unknown }}these values are unknown to this chart and have no effect: {{ join ", " . }}{{ end }}
{{- if regexMatch `broker\.(config|extra|override)` (join " " $unknown) }}. As in Bitnami's chart, keys under broker need a broker.replicaCount above 0{{ end }}
{{- end }}
