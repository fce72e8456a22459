apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: insights-kafka
spec:
  template:
    spec:
      terminationGracePeriodSeconds: 1
      # That of ../restore-if-empty would keep the pod from starting while it fails.
      initContainers:
        - name: restore
          $patch: delete
      containers:
        - name: kafka
          command: [sleep, infinity]
          startupProbe: null
          livenessProbe: null
          readinessProbe: null
