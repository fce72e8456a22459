# What overlays/three-brokers and overlays/secured-three-brokers have in common.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: stateful-set.yaml
