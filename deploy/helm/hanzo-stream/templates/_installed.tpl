{{/*
What depends on the installed StatefulSet. The API server refuses a change of an immutable field only after Helm has changed the other
objects, so such an upgrade is refused here. `helm template` sees no installed objects.
*/}}

{{/* With Parallel, a rollback replaces a pod that is not ready, and all voters start together after a full stop. */}}
{{- define "hanzo-stream.podManagementPolicy" -}}
{{- $installed := (lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name).spec }}
{{- $default := include "hanzo-stream.replicated" . | empty | ternary ($installed).podManagementPolicy "" | default "Parallel" }}
{{- $policy := .Values.podManagementPolicy | default $default }}
{{- if not (or (eq $policy "Parallel") (and (eq $policy "OrderedReady") (not (include "hanzo-stream.replicated" .)))) }}
{{- fail "podManagementPolicy must be Parallel, or OrderedReady with one replica" }}
{{- end }}
{{- $policy }}
{{- end }}

{{/* Storage classes are a name, "-" for none, or empty for the cluster's default. */}}
{{- define "hanzo-stream.configuredStorageClass" -}}
{{ .Values.persistence.storageClass | default (.Values.global).storageClass | default (.Values.global).defaultStorageClass | default "" }}
{{- end }}

{{/* Charts up to 0.4.0 ignored the global class. Their claim template cannot change, so it keeps the cluster's default. */}}
{{- define "hanzo-stream.storageClass" -}}
{{- $claims := ((lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name).spec).volumeClaimTemplates }}
{{- if or .Values.persistence.storageClass (not $claims) (hasKey (first $claims).spec "storageClassName") }}
{{- include "hanzo-stream.configuredStorageClass" . }}
{{- end }}
{{- end }}

{{/* The API server rewrites a quantity such as 1024Mi, so sizes are compared in bytes. */}}
{{- define "hanzo-stream.bytes" -}}
{{- $units := dict "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "m" 1e-3 }}
{{- $unit := regexFind "[a-zA-Z]*$" (toString .) }}
{{- mulf (trimSuffix $unit (toString .)) (get $units $unit | default 1) | int64 }}
{{- end }}

{{- define "hanzo-stream.validateUpgrade" -}}
{{- with (lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name).spec }}
{{- $orphan := printf "run `kubectl delete statefulset %s -n %s --cascade=orphan`, which keeps the pods running, and upgrade again" $.Release.Name $.Release.Namespace }}
{{- if ne .podManagementPolicy (include "hanzo-stream.podManagementPolicy" $) }}
{{- fail (printf "podManagementPolicy=%s of the installed StatefulSet cannot change in place: %s" .podManagementPolicy $orphan) }}
{{- end }}
{{- range .volumeClaimTemplates }}
{{- $class := hasKey .spec "storageClassName" | ternary (.spec.storageClassName | default "-") "" }}
{{- if ne $class (include "hanzo-stream.storageClass" $) }}
{{- fail (printf "the storage class cannot change in place: set persistence.storageClass=%s; or, to change it for new claims only, %s" $class $orphan) }}
{{- end }}
{{- $size := .spec.resources.requests.storage }}
{{- if ne (include "hanzo-stream.bytes" $size) (include "hanzo-stream.bytes" $.Values.persistence.size) }}
{{- fail (printf "persistence.size=%s cannot change in place: resize each claim (docs/kubernetes.md, Enlarge the volumes), then %s" $size $orphan) }}
{{- end }}
{{- end }}
{{- $count := int .replicas }}
{{- /* Pods that `kubectl scale` added to a single broker are no voters. */}}
{{- $hasVoters := contains "apps.kubernetes.io/pod-index" (toJson .template.spec.containers) }}
{{- if and $hasVoters (le (mul 2 $.Values.replicaCount) $count) (ne (int $.Values.scaleDownFrom) $count) }}
{{- fail (printf "replicaCount=%v leaves no majority of the %d voters: decommission the others (docs/kubernetes.md, Shrink a release), then set scaleDownFrom=%d" $.Values.replicaCount $count $count) }}
{{- end }}
{{- end }}
{{- end }}
