# The pods only sleep, so that `kubectl exec` can run offline commands such as `hanzo-stream restore` on their volumes.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: stateful-set.yaml
