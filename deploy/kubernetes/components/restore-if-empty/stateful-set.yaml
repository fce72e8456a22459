apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: insights-kafka
spec:
  template:
    spec:
      initContainers:
        - name: restore
          image: hanzoai/stream
          args: [restore, --if-empty]
          terminationMessagePolicy: FallbackToLogsOnError
