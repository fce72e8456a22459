apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: insights-kafka
spec:
  podSelector:
    matchLabels:
      app: insights-kafka
  policyTypes: [Ingress]
  ingress:
    # Clients, metrics and the schema registry: from this namespace only.
    - from:
        - podSelector: {}
      ports:
        - {protocol: TCP, port: 9092}
        - {protocol: TCP, port: 9093}
        - {protocol: TCP, port: 8080}
        - {protocol: TCP, port: 8081}
    # Metrics: also from the namespace where Prometheus is, which the Prometheus operator's chart calls monitoring.
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - {protocol: TCP, port: 8080}
    # Controllers: from the brokers themselves.
    - from:
        - podSelector:
            matchLabels:
              app: insights-kafka
      ports:
        - {protocol: TCP, port: 9094}
