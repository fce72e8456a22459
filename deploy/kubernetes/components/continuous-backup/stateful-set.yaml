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
            - {name: KAFKA_CFG_HANZO_BACKUP_CONTINUOUS, value: "true"}
