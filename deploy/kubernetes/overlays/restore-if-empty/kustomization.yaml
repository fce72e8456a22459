# As ../continuous-backup, and the broker restores a lost volume by itself.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: hanzo
resources:
  - ../../base
components:
  - ../../components/object-store
  - ../../components/continuous-backup
  - ../../components/restore-if-empty
