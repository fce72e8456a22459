apiVersion: v1
kind: Service
metadata:
  name: insights-capture
  labels:
    app: insights-capture
spec:
  selector:
    app: insights-capture
  ports:
    - {name: capture, port: 3000, targetPort: capture}
    - {name: http, port: 8080, targetPort: http}
