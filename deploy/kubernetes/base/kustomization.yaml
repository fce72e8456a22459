# The single broker of namespace hanzo, with the names, ports, environment, resources and volume of the bitnami/kafka:3.7 it replaces.
#   kubectl apply -k deploy/kubernetes/base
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
    newTag: 0.4.0
