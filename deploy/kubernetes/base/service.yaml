apiVersion: v1
kind: Service
metadata:
  name: insights-kafka
  labels:
    app: insights-kafka
spec:
  # Headless: clients talk to each broker by its own name, insights-kafka-0.insights-kafka.hanzo.svc.
  clusterIP: None
  # A broker must be found by the others, and by its own name, before it is ready.
  publishNotReadyAddresses: true
  selector:
    app: insights-kafka
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: kafka-tls, port: 9093, targetPort: kafka-tls}
    - {name: controller, port: 9094, targetPort: controller}
    - {name: http, port: 8080, targetPort: http}
    - {name: registry, port: 8081, targetPort: registry}
