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
