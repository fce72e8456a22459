# ../secured with HTTP capture and a continuous backup. Prepare ../secured and the components as their kustomization.yaml files say.
# For three brokers, name ../secured-three-brokers below. To restore a lost volume, see docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: hanzo
resources:
  - ../secured
components:
  - ../../components/capture
  - ../../components/object-store
  - ../../components/continuous-backup
configMapGenerator:
  - name: insights-capture-client
    files: [client.properties]
patches:
  - path: deployment.yaml
