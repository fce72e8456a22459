# One broker whose lost volume costs seconds of records. Create the secret that ../../components/object-store names.
# To restore a lost volume, see docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: hanzo
resources:
  - ../../base
components:
  - ../../components/object-store
  - ../../components/continuous-backup
