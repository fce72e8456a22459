apiVersion: apps/v1
kind: Deployment
metadata:
  name: insights-capture
spec:
  replicas: 2
  selector:
    matchLabels:
      app: insights-capture
  template:
    metadata:
      labels:
        app: insights-capture
    spec:
      terminationGracePeriodSeconds: 40
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1001
        runAsGroup: 0
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: capture
          image: hanzoai/stream
          args: [capture, --bootstrap-server, "insights-kafka.hanzo.svc:9092"]
          ports:
            - {name: capture, containerPort: 3000}
            - {name: http, containerPort: 8080}
          env:
            - {name: KAFKA_CFG_HANZO_CAPTURE_LISTENER, value: ":3000"}
            - {name: KAFKA_CFG_HANZO_HTTP_LISTENER, value: ":8080"}
            # The Ingress controller.
            - {name: KAFKA_CFG_HANZO_CAPTURE_TRUSTED_PROXIES, value: "1"}
            - {name: KAFKA_CFG_HANZO_MEMORY_BYTES, value: "268435456"}
            - name: KAFKA_CFG_HANZO_CAPTURE_TOKENS
              valueFrom:
                secretKeyRef: {name: insights-capture, key: tokens}
          resources:
            requests: {memory: 128Mi, cpu: 100m}
            limits: {memory: 512Mi}
          # Ready also without a broker: SDKs retry after a 503, but some drop their events after a refused connection.
          readinessProbe:
            httpGet: {path: /healthz, port: capture}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # The pod gets requests until every proxy has removed its endpoint.
          lifecycle:
            preStop:
              exec: {command: [sleep, "10"]}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
