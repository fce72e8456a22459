apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: insights-kafka
  labels:
    app: insights-kafka
spec:
  serviceName: insights-kafka
  # For more, apply ../overlays/grow-to-three: with this environment a second pod refuses to start.
  replicas: 1
  podManagementPolicy: Parallel
  # The pause between two pods of a rollout, in which DNS and the clients learn the restarted pod's address. At least the TTL of your DNS.
  minReadySeconds: 30
  selector:
    matchLabels:
      app: insights-kafka
  template:
    metadata:
      labels:
        app: insights-kafka
    spec:
      # Controlled shutdown moves leadership, completes requests and syncs logs; a clean stop takes well under a second.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      # Variables for every service of the namespace (KAFKA_PORT=tcp://...) are of no use here.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        # The user of the Bitnami image: a volume of it is taken over as it is.
        runAsUser: 1001
        runAsGroup: 0
        fsGroup: 1001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: kafka
          image: hanzoai/stream
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: kafka-tls, containerPort: 9093}
            - {name: controller, containerPort: 9094}
            - {name: http, containerPort: 8080}
            - {name: registry, containerPort: 8081}
          env:
            - {name: KAFKA_CFG_PROCESS_ROLES, value: "broker,controller"}
            - {name: KAFKA_CFG_NODE_ID, value: "0"}
            - {name: KAFKA_CFG_CONTROLLER_QUORUM_VOTERS, value: "0@insights-kafka-0.insights-kafka.hanzo.svc:9094"}
            - {name: KAFKA_CFG_LISTENERS, value: "PLAINTEXT://:9092,CONTROLLER://:9094"}
            - {name: KAFKA_CFG_LOG_RETENTION_HOURS, value: "168"}
            - {name: KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE, value: "false"}
            # The last 2 GiB of the volume are kept for these topics, so that no other topic can stop them.
            - {name: KAFKA_CFG_HANZO_DISK_PRIORITY_TOPICS, value: "llm_usage,billing_events,audit_log"}
            - {name: KAFKA_CFG_HANZO_DISK_PRIORITY_HEADROOM_BYTES, value: "2147483648"}
          resources:
            requests: {memory: 1Gi, cpu: 500m}
            limits: {memory: 2Gi, cpu: 1000m}
          # Not /readyz: a broker may replicate its partitions for hours before it is ready, and must not be killed meanwhile.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /bitnami/kafka}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: do-block-storage
        resources:
          requests:
            storage: 50Gi
