# The same broker with TLS and a password for each service (docs/security.md). It needs, beside this file:
#   topics.yaml     a copy of config/topics.yaml, or your own catalog (docs/catalog.md)
#   schemas/        a copy of config/schemas; list the schemas of your own catalog below
#   passwords.env   a copy of passwords.env.example with the passwords, such as `openssl rand -hex 16` prints; kept out of the repository
# and in the namespace the secret insights-kafka-tls:
#   tls-combined.pem   key and chain, as cert-manager writes them for additionalOutputFormats CombinedPEM, for the names
#                      *.insights-kafka.hanzo.svc, *.insights-kafka.hanzo.svc.cluster.local and schema-registry.hanzo.svc
#   ca.crt             the CA's certificate
# The user prometheus may only read metrics. The user admin is a super user, for the console and for commands such as
#   kubectl exec insights-kafka-0 -n hanzo -- hanzo-stream apply /etc/hanzo-stream/catalog/topics.yaml --command-config /etc/hanzo-stream/admin/client.properties
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: hanzo
resources:
  - ../../base
configMapGenerator:
  - name: insights-kafka-catalog
    files: [topics.yaml]
  - name: insights-kafka-schemas
    files:
      - schemas/agent_rpc_metering.json
      - schemas/audit_log.json
      - schemas/billing_events.json
      - schemas/events_plugin_ingestion.json
      - schemas/llm_usage.json
  - name: insights-kafka-admin
    files: [client.properties]
secretGenerator:
  - name: insights-kafka-passwords
    envs: [passwords.env]
  - name: insights-kafka-prometheus
    literals: [username=prometheus]
configurations: [service-monitor-secrets.yaml]
patches:
  - path: stateful-set.yaml
  - path: service-monitor.yaml
