apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: insights-kafka
spec:
  template:
    spec:
      containers:
        - name: kafka
          envFrom:
            - secretRef: {name: insights-kafka-passwords}
          env:
            # Services authenticate over TLS with their password; runbooks inside the pod use loopback.
            - {name: KAFKA_CFG_LISTENERS, value: "CLIENTS://:9093,LOCAL://127.0.0.1:9092,CONTROLLER://127.0.0.1:9094"}
            - {name: KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP, value: "CLIENTS:SASL_SSL,LOCAL:PLAINTEXT,CONTROLLER:PLAINTEXT"}
            - {name: KAFKA_CFG_INTER_BROKER_LISTENER_NAME, value: LOCAL}
            - {name: KAFKA_CFG_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}
            - {name: KAFKA_CFG_SASL_ENABLED_MECHANISMS, value: "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"}
            - {name: KAFKA_CFG_SSL_KEYSTORE_TYPE, value: PEM}
            - {name: KAFKA_CFG_SSL_KEYSTORE_LOCATION, value: /etc/hanzo-stream/tls/tls-combined.pem}
            - {name: KAFKA_CFG_AUTHORIZER_CLASS_NAME, value: org.apache.kafka.metadata.authorizer.StandardAuthorizer}
            # Only clients on the pod's loopback are anonymous.
            - {name: KAFKA_CFG_SUPER_USERS, value: "User:ANONYMOUS;User:admin"}
            # Metrics require TLS and the user prometheus; health probes need no authentication.
            - {name: KAFKA_CFG_HANZO_HTTP_LISTENER, value: "https://:8080"}
            - {name: KAFKA_CFG_HANZO_HTTP_METRICS_USERS, value: prometheus}
            - {name: KAFKA_CFG_HANZO_REGISTRY_LISTENER, value: "https://:8081"}
            # Named here so that a missing key stops the pod: Kubernetes would leave $(ADMIN_PASSWORD) below as the password.
            - name: PROMETHEUS_PASSWORD
              valueFrom:
                secretKeyRef: {name: insights-kafka-passwords, key: PROMETHEUS_PASSWORD}
            - name: ADMIN_PASSWORD
              valueFrom:
                secretKeyRef: {name: insights-kafka-passwords, key: ADMIN_PASSWORD}
            - {name: KAFKA_CLIENT_USERS, value: "prometheus,admin"}
            - {name: KAFKA_CLIENT_PASSWORDS, value: "$(PROMETHEUS_PASSWORD),$(ADMIN_PASSWORD)"}
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: KAFKA_CFG_HANZO_CATALOG_FILE, value: /etc/hanzo-stream/catalog/topics.yaml}
          startupProbe:
            httpGet: {scheme: HTTPS}
          livenessProbe:
            httpGet: {scheme: HTTPS}
          readinessProbe:
            httpGet: {scheme: HTTPS}
          volumeMounts:
            - {name: tls, mountPath: /etc/hanzo-stream/tls, readOnly: true}
            - {name: catalog, mountPath: /etc/hanzo-stream/catalog, readOnly: true}
            - {name: schemas, mountPath: /etc/hanzo-stream/catalog/schemas, readOnly: true}
            - {name: admin, mountPath: /etc/hanzo-stream/admin, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: insights-kafka-tls}
        - name: catalog
          configMap: {name: insights-kafka-catalog}
        - name: schemas
          configMap: {name: insights-kafka-schemas}
        - name: admin
          configMap: {name: insights-kafka-admin}
