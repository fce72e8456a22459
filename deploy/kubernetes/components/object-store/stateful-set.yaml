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
            - name: KAFKA_CFG_HANZO_STORE_URL
              valueFrom:
                secretKeyRef: {name: insights-kafka-store, key: url}
            - name: KAFKA_CFG_HANZO_STORE_ENDPOINT
              valueFrom:
                secretKeyRef: {name: insights-kafka-store, key: endpoint, optional: true}
            - name: KAFKA_CFG_HANZO_STORE_REGION
              valueFrom:
                secretKeyRef: {name: insights-kafka-store, key: region, optional: true}
            - name: AWS_ACCESS_KEY_ID
              valueFrom:
                secretKeyRef: {name: insights-kafka-store, key: AWS_ACCESS_KEY_ID}
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom:
                secretKeyRef: {name: insights-kafka-store, key: AWS_SECRET_ACCESS_KEY}
            - {name: KAFKA_CFG_REMOTE_LOG_STORAGE_SYSTEM_ENABLE, value: "true"}
