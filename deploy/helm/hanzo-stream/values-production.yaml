# Three brokers with TLS, logins, ACLs, tiering, a continuous backup and alerts. docs/production-helm.md creates the Secrets, and
# sets what is yours: the image, clusterId, the volumes' size, objectStore.url and the labels that your Prometheus selects.
replicaCount: 3
rack:
  topologyKey: topology.kubernetes.io/zone
resources:
  requests: {cpu: 500m}

listeners:
  client:
    protocol: SASL_SSL
tls:
  existingSecret: stream-tls
sasl:
  client:
    users: [admin]
  existingSecret: stream-secrets

config:
  authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
  super.users: User:admin;User:inter_broker_user;User:controller_user
  auto.create.topics.enable: "false"
  hanzo.audit.topic: broker_audit
  hanzo.audit.access.topics: audit_log,broker_audit

objectStore:
  existingSecret: stream-secrets
  continuousBackup: true
  tieredStorage: true

metrics:
  serviceMonitor:
    enabled: true
    existingSecret: stream-secrets
  prometheusRule:
    enabled: true
