# Users for the producers and groups that the event streaming standard names outside its table of access. Their topics and groups
# are in topics.yaml. docs/catalog.md describes every key.
#
#   hanzo-stream apply config/services.yaml
#
# These users log in with PLAIN or SCRAM. Either way, sasl.enabled.mechanisms must have a SCRAM mechanism, as it does by default
# on brokers that load topics.yaml.
#
# With both files applied, --prune needs --only topics: each file would delete the users and ACLs of the other.

naming:
  topics: snake_case
  groups: kebab-case

dead_letter: {topic: dead_letter, writers: authenticated}

credentials:
  - username: bot-gateway
    password_env: BOT_GATEWAY_PASSWORD
    write: [agent_rpc_metering]

  - username: llm-metrics
    password_env: LLM_METRICS_PASSWORD
    read: [llm_usage]
    groups: [llm-metrics]

  - username: rpc-billing
    password_env: RPC_BILLING_PASSWORD
    read: [agent_rpc_metering]
    groups: [rpc-billing]

  - username: dead-letter-monitor
    password_env: DEAD_LETTER_MONITOR_PASSWORD
    read: [dead_letter]
    groups: [dead-letter-monitor]
