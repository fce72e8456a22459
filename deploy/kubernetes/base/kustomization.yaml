# The single broker of namespace hanzo, with the names, ports, environment, resources and volume of the bitnami/kafka:3.7 it replaces.
#   kubectl apply -k deploy/kubernetes/base
# It needs the namespace, and the Prometheus operator's CRDs; without them, remove the last two resources below.
# Over a StatefulSet that these manifests did not create, follow "Replace an existing StatefulSet" in docs/kubernetes.md instead.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: hanzo
labels:
  - pairs:
      app.kubernetes.io/name: insights-kafka
      app.kubernetes.io/component: broker
      app.kubernetes.io/part-of: hanzo-stream
    includeSelectors: false
    includeTemplates: true
resources:
  - service.yaml
  - schema-registry.yaml
  - stateful-set.yaml
  - pod-disruption-budget.yaml
  - network-policy.yaml
  - service-monitor.yaml
  - prometheus-rule.yaml
images:
  - name: hanzoai/stream
    newTag: 0.10.0
