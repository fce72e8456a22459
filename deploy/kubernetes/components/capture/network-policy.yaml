apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: insights-capture
spec:
  podSelector:
    matchLabels:
      app: insights-capture
  policyTypes: [Ingress]
  ingress:
    # Events: from this namespace, and from that of the Ingress controller.
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: ingress-nginx
      ports:
        - {protocol: TCP, port: 3000}
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - {protocol: TCP, port: 8080}
