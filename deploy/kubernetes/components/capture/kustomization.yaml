# insights-capture.hanzo.svc:3000 for PostHog's SDKs (docs/capture.md); put an Ingress in front. It runs in pods of its own, which
# respond with 503 while the broker restarts. It needs, in the namespace:
#   kubectl create secret generic insights-capture -n hanzo --from-literal=tokens=TOKEN:TEAM_ID
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - deployment.yaml
  - service.yaml
  - network-policy.yaml
  - service-monitor.yaml
images:
  - name: hanzoai/stream
    newTag: 0.10.0
