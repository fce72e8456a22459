# Three brokers with replication factor 3 and min.insync.replicas=2. First put the cluster's id into stateful-set.yaml.
# To grow the single broker of the base, apply ../grow-to-three first: docs/kubernetes.md, "Add brokers", has the steps.
# With TLS and passwords: ../secured-three-brokers.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: hanzo
resources:
  - ../../base
components:
  - ../../components/three-brokers
patches:
  - path: stateful-set.yaml
