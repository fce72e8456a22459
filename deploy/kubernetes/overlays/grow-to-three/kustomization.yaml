# The step between the base and three-brokers: min.insync.replicas stays 1, so that acks=all works while the partitions are replicated.
# First put the cluster's id into ../three-brokers/stateful-set.yaml. docs/kubernetes.md, "Add brokers", has the steps.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: hanzo
resources:
  - ../three-brokers
patches:
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata:
        name: insights-kafka
      spec:
        template:
          spec:
            containers:
              - name: kafka
                env:
                  - {name: KAFKA_CFG_MIN_INSYNC_REPLICAS, value: "1"}
