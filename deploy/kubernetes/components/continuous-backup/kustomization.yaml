# Uploads the records of every topic about once a second (docs/backup.md). It needs ../object-store.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: stateful-set.yaml
