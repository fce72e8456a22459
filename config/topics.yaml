# The registry of the event streaming standard: its topics, groups, and who may reach what. docs/catalog.md describes every key.
#
#   hanzo-stream apply config/topics.yaml
#
# makes all of it on a running cluster. A broker can also read `credentials`, `groups` and `dead_letter` itself:
#
#   hanzo-stream server --config server.properties --set hanzo.catalog.file=config/topics.yaml
#
# Passwords come from the environment (or, with password_file instead of password_env, from a mounted file).
# services.yaml has the users of the standard's other producers and groups.

naming:
  topics: snake_case
  forbidden_prefixes: [prod_, stg_]
  groups: kebab-case

# Fields may be added to a schema, and never removed, renamed or given another type.
schema_evolution: additive

# Whoever is listed under credentials may write here what it could not process, producer or consumer; nobody else.
dead_letter: {topic: dead_letter, writers: authenticated, retention: 30d}

# `tiering: optional` applies where the brokers have tiered storage. Each partition then keeps 256 to 512 MiB on disk, about 21 GiB in all,
# and OLDER RECORDS ARE ONLY IN THE BUCKET (docs/tiered-storage.md). Without it, the disk must hold the whole retention.
#
# `retention_groups` keeps expired records until the group has read them, up to max_bytes in each partition. An unused group therefore
# keeps expired records: if you do not run it, write `retention_groups: []` (docs/retention-groups.md).
topics:
  events_plugin_ingestion:
    partitions: 16
    retention: 7d
    key: team_id
    schema: schemas/events_plugin_ingestion.json
    validation: dead_letter
    tiering: optional
    config: {segment.bytes: 256MiB, local.retention.bytes: 256MiB}
    # Stores an event once when an SDK sends it to capture again within ten minutes (docs/deduplication.md).
    # dedup: value:/id
  llm_usage:
    partitions: 8
    retention: 14d
    key: team_id
    schema: schemas/llm_usage.json
    validation: dead_letter
    tiering: optional
    config: {segment.bytes: 256MiB, local.retention.bytes: 256MiB}
    retention_groups: {groups: [billing-agg], max_bytes: 1GiB}
  billing_events:
    partitions: 4
    retention: 30d
    key: org_id
    schema: schemas/billing_events.json
    validation: dead_letter
    tiering: optional
    config: {segment.bytes: 256MiB, local.retention.bytes: 256MiB}
  audit_log:
    partitions: 4
    retention: 90d
    key: org_id
    schema: schemas/audit_log.json
    validation: dead_letter
    tiering: optional
    config:
      segment.bytes: 256MiB
      local.retention.bytes: 256MiB
      # Refuses to delete the topic or its records, even for super users (docs/operations.md).
      # hanzo.deletion.protection: true
    # Where the brokers have hanzo.store.url, they write it to the object store themselves (docs/archive.md).
    archive: {group: audit-archive, optional: true}
  agent_rpc_metering:
    partitions: 8
    retention: 7d
    key: agent_id
    schema: schemas/agent_rpc_metering.json
    validation: dead_letter
    tiering: optional
    config: {segment.bytes: 256MiB, local.retention.bytes: 256MiB}
    retention_groups: {groups: [rpc-billing], max_bytes: 1GiB}
  dead_letter:
    partitions: 1
    retention: 30d
    key: source_topic
    tiering: optional
    config: {segment.bytes: 256MiB, local.retention.bytes: 256MiB}

groups:
  analytics-ingest: {topics: [events_plugin_ingestion], members: 4}
  billing-agg: {topics: [llm_usage], members: 2}
  audit-archive: {topics: [audit_log], members: 1}
  llm-metrics: {topics: [llm_usage], members: 2}
  rpc-billing: {topics: [agent_rpc_metering], members: 2}
  dead-letter-monitor: {topics: [dead_letter], members: 1}

# The standard's table of access: each service reaches its own topics and groups, and nothing reaches all of them.
credentials:
  - username: insights-capture
    password_env: INSIGHTS_CAPTURE_PASSWORD
    write: [events_plugin_ingestion]

  - username: llm-gateway
    password_env: LLM_GATEWAY_PASSWORD
    write: [llm_usage]

  - username: iam-service
    password_env: IAM_SERVICE_PASSWORD
    write: [audit_log]

  - username: analytics-ingest
    password_env: ANALYTICS_INGEST_PASSWORD
    read: [events_plugin_ingestion]
    groups: [analytics-ingest]

  - username: billing-aggregator
    password_env: BILLING_AGGREGATOR_PASSWORD
    read: [llm_usage]
    write: [billing_events]
    groups: [billing-agg]
    # One for each member of the group: it commits its bills and its offsets in one transaction.
    transactional_ids: [billing-agg-0, billing-agg-1]

  - username: audit-archiver
    password_env: AUDIT_ARCHIVER_PASSWORD
    read: [audit_log]
    groups: [audit-archive]
