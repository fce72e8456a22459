# Uploads the records of every topic about once a second (docs/backup.md). It needs ../object-store,
# which does that by default. This component also turns it on in the image of 0.9.0, as after a rollback.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: stateful-set.yaml
