# schema-registry.hanzo.svc:8081. Every ready broker serves the registry.
apiVersion: v1
kind: Service
metadata:
  name: schema-registry
spec:
  selector:
    app: insights-kafka
  ports:
    - {name: registry, port: 8081, targetPort: registry}
