apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: insights-kafka
spec:
  template:
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: kafka
          command: [sleep, infinity]
          startupProbe: null
          livenessProbe: null
          readinessProbe: null
