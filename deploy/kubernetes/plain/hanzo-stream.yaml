# Written by deploy/kubernetes/render-plain from deploy/helm/hanzo-stream: one broker, in the namespace that kubectl works in.
#   kubectl apply -f deploy/kubernetes/plain/hanzo-stream.yaml
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: hanzo-stream
  labels:
    app.kubernetes.io/name: hanzo-stream
    app.kubernetes.io/instance: hanzo-stream
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: hanzo-stream
      app.kubernetes.io/instance: hanzo-stream
  policyTypes: [Ingress]
  ingress:
    # Clients, metrics and the schema registry from this namespace, and metrics from that of Prometheus.
    - from:
        - podSelector: {}
      ports:
        - {protocol: TCP, port: 9092}
        - {protocol: TCP, port: 8080}
        - {protocol: TCP, port: 8081}
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - {protocol: TCP, port: 8080}
    # Controllers. Also with one replica: the pods of a larger release need it until they have stopped.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: hanzo-stream
              app.kubernetes.io/instance: hanzo-stream
      ports:
        - {protocol: TCP, port: 9094}
---
apiVersion: v1
kind: Service
metadata:
  name: hanzo-stream-schema-registry
  labels:
    app.kubernetes.io/name: hanzo-stream
    app.kubernetes.io/instance: hanzo-stream
spec:
  selector:
    app.kubernetes.io/name: hanzo-stream
    app.kubernetes.io/instance: hanzo-stream
  ports:
    - {name: registry, port: 8081, targetPort: registry}
---
apiVersion: v1
kind: Service
metadata:
  name: hanzo-stream
  labels:
    app.kubernetes.io/name: hanzo-stream
    app.kubernetes.io/instance: hanzo-stream
spec:
  # Headless: clients talk to the broker by its own name.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: hanzo-stream
    app.kubernetes.io/instance: hanzo-stream
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: http, port: 8080, targetPort: http}
    - {name: registry, port: 8081, targetPort: registry}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: hanzo-stream
  labels:
    app.kubernetes.io/name: hanzo-stream
    app.kubernetes.io/instance: hanzo-stream
spec:
  serviceName: hanzo-stream
  replicas: 1
  podManagementPolicy: OrderedReady
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: hanzo-stream
      app.kubernetes.io/instance: hanzo-stream
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: hanzo-stream
        app.kubernetes.io/name: hanzo-stream
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 1001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 0
        runAsNonRoot: true
        runAsUser: 1001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: kafka
          image: "hanzoai/stream:0.10.0"
          imagePullPolicy: IfNotPresent
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: http, containerPort: 8080}
            - {name: registry, containerPort: 8081}
          env:
            - {name: KAFKA_CFG_PROCESS_ROLES, value: "broker,controller"}
            - {name: KAFKA_CFG_NODE_ID, value: "0"}
            # By the pod's name, so that a pod added with `kubectl scale` refuses to form a second cluster.
            - {name: KAFKA_CFG_CONTROLLER_QUORUM_VOTERS, value: "0@hanzo-stream-0:9094"}
            - {name: KAFKA_CFG_LISTENERS, value: "CLIENT://:9092,CONTROLLER://localhost:9094"}
            - {name: KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP, value: "CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT"}
            - {name: KAFKA_CFG_CONTROLLER_LISTENER_NAMES, value: "CONTROLLER"}
            - {name: KAFKA_CFG_INTER_BROKER_LISTENER_NAME, value: CLIENT}
            - {name: KAFKA_CFG_HANZO_HTTP_LISTENER, value: ":8080"}
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 100m
              memory: 256Mi
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: data, mountPath: /bitnami/kafka}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 8Gi
