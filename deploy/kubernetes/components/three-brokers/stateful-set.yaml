apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: insights-kafka
spec:
  replicas: 3
  template:
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector:
                matchLabels:
                  app: insights-kafka
              topologyKey: kubernetes.io/hostname
      containers:
        - name: kafka
          env:
            # The number of the pod, a label that Kubernetes sets since 1.28.
            - name: KAFKA_CFG_NODE_ID
              value: null
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: KAFKA_CFG_CONTROLLER_QUORUM_VOTERS
              value: "0@insights-kafka-0.insights-kafka.hanzo.svc:9094,1@insights-kafka-1.insights-kafka.hanzo.svc:9094,2@insights-kafka-2.insights-kafka.hanzo.svc:9094"
            - {name: KAFKA_CFG_DEFAULT_REPLICATION_FACTOR, value: "3"}
            - {name: KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR, value: "3"}
            - {name: KAFKA_CFG_MIN_INSYNC_REPLICAS, value: "2"}
