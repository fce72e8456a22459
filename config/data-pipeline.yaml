# From raw data of connectors to data that can be analysed, with rules, configuration, ETL and audit: each topic has another one
# for what could not be processed. docs/catalog.md describes every key.
#
#   hanzo-stream apply config/data-pipeline.yaml --replication 1      # on a cluster of one broker

naming:
  topics: dotted
  groups: kebab-case

dead_letter: {topic: "{topic}.dlq", retention: 14d, partitions: 1, replication: 3}

topics:
  connector.data.raw:
    partitions: 12
    replication: 3
    retention: 7d
    key: /metadata/org_id
    schema: schemas/data-pipeline/data-raw.avsc
    references: [schemas/data-pipeline/metadata.avsc, schemas/data-pipeline/entity.avsc]
    compatibility: BACKWARD
  bronze.data.cleaned:
    partitions: 12
    replication: 3
    retention: 7d
    key: /metadata/org_id
    schema: schemas/data-pipeline/data-cleaned.avsc
    references: [schemas/data-pipeline/metadata.avsc, schemas/data-pipeline/entity.avsc]
    compatibility: BACKWARD
  silver.data.processed:
    partitions: 12
    replication: 3
    retention: 7d
    key: /metadata/org_id
    schema: schemas/data-pipeline/data-processed.avsc
    references: [schemas/data-pipeline/metadata.avsc, schemas/data-pipeline/entity.avsc]
    compatibility: BACKWARD
  gold.data.ready:
    partitions: 12
    replication: 3
    retention: 7d
    key: /metadata/org_id
    schema: schemas/data-pipeline/data-ready.avsc
    references: [schemas/data-pipeline/metadata.avsc, schemas/data-pipeline/entity.avsc]
    compatibility: BACKWARD
  rules.alerts.triggered:
    partitions: 6
    replication: 3
    retention: 30d
    key: /metadata/org_id
    schema: schemas/data-pipeline/alerts.avsc
    references: [schemas/data-pipeline/metadata.avsc, schemas/data-pipeline/entity.avsc]
    compatibility: BACKWARD
  config.changes:
    partitions: 6
    replication: 3
    retention: 30d
    key: /metadata/org_id
    schema: schemas/data-pipeline/config-changes.avsc
    references: [schemas/data-pipeline/metadata.avsc, schemas/data-pipeline/entity.avsc]
    compatibility: BACKWARD
  etl.execution:
    partitions: 6
    replication: 3
    retention: 7d
    key: pipeline_id
    schema: schemas/data-pipeline/etl-execution.avsc
    references: [schemas/data-pipeline/metadata.avsc, schemas/data-pipeline/entity.avsc]
    compatibility: BACKWARD
  audit.events:
    partitions: 6
    replication: 3
    retention: 90d
    key: /metadata/org_id
    schema: schemas/data-pipeline/audit-events.avsc
    references: [schemas/data-pipeline/metadata.avsc, schemas/data-pipeline/entity.avsc]
    compatibility: BACKWARD

groups:
  bronze-processor: {topics: [connector.data.raw]}
  silver-processor: {topics: [bronze.data.cleaned]}
  gold-processor: {topics: [silver.data.processed]}
  rule-evaluator: {topics: [gold.data.ready]}
  notification-sender: {topics: [rules.alerts.triggered]}
  audit-writer: {topics: [audit.events]}
