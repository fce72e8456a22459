# ../secured and ../three-brokers together. Prepare ../secured as its kustomization.yaml says, and put the cluster's id into stateful-set.yaml.
# No listener is open without a login, so commands inside a pod need --command-config /etc/hanzo-stream/admin/client.properties.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: hanzo
resources:
  - ../secured
components:
  - ../../components/three-brokers
patches:
  - path: stateful-set.yaml
