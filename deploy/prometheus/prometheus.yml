# An example: one Prometheus that scrapes three brokers and loads the alerts beside this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - rules.yaml

#alerting:
#  alertmanagers:
#    - static_configs: [{targets: ["alertmanager:9093"]}]

scrape_configs:
  # The alert KafkaBrokerDown looks for this job name.
  - job_name: hanzo-stream
    # Where the HTTP listener is (hanzo.http.listener).
    static_configs:
      - targets: ["kafka-0:8080", "kafka-1:8080", "kafka-2:8080"]
    # If Kafka clients must authenticate, so must Prometheus, over TLS (docs/security.md): a user with Describe on the cluster.
    #scheme: https
    #tls_config: {ca_file: /etc/prometheus/kafka-ca.pem}
    #basic_auth: {username: prometheus, password_file: /etc/prometheus/kafka-password}
    # A scrape with too many samples fails as a whole; families are bounded by hanzo.metrics.max.series.
    sample_limit: 500000
