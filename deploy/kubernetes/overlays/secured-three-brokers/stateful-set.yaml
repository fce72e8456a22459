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
            # All three have to know it. `hanzo-stream cluster status` prints the id of the broker that is to grow; a new cluster may have
            # any text. Until it is here the new pods do not start, and Kubernetes leaves the old one alone.
            - {name: KAFKA_KRAFT_CLUSTER_ID, value: ""}
            # When the single broker of ../secured grows, keep this at 1 until its partitions are replicated (docs/cluster.md).
            - {name: KAFKA_CFG_MIN_INSYNC_REPLICAS, value: "2"}
            - {name: KAFKA_CFG_LISTENERS, value: "CLIENTS://:9093,CONTROLLER://:9094"}
            - {name: KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP, value: "CLIENTS:SASL_SSL,CONTROLLER:SASL_SSL"}
            - {name: KAFKA_CFG_INTER_BROKER_LISTENER_NAME, value: CLIENTS}
            - {name: KAFKA_CFG_SSL_TRUSTSTORE_TYPE, value: PEM}
            - {name: KAFKA_CFG_SSL_TRUSTSTORE_LOCATION, value: /etc/hanzo-stream/tls/ca.crt}
            - {name: KAFKA_CFG_SUPER_USERS, value: "User:admin;User:broker"}
            - {name: KAFKA_INTER_BROKER_USER, value: broker}
            - name: KAFKA_INTER_BROKER_PASSWORD
              valueFrom:
                secretKeyRef: {name: insights-kafka-passwords, key: BROKER_PASSWORD}
            - {name: KAFKA_CONTROLLER_USER, value: broker}
            - name: KAFKA_CONTROLLER_PASSWORD
              valueFrom:
                secretKeyRef: {name: insights-kafka-passwords, key: BROKER_PASSWORD}
