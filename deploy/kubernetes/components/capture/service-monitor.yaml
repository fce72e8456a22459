apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: insights-capture
spec:
  selector:
    matchLabels:
      app: insights-capture
  endpoints:
    - port: http
      path: /metrics
      interval: 30s
