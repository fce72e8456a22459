# `promtool test rules tests.yaml`: each alert on values at which it fires, and at which it does not; no other one does.
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: "KafkaBrokerDown: a broker that does not answer"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1 1 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="KafkaBrokerDown"}', value: 1}
  - name: "KafkaNoBroker: the only broker is gone, and its metrics with it"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x10 stale'}
      - {series: 'kafka_active_controller{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x10 stale'}
      - {series: 'kafka_offline_partitions{job="hanzo-stream",instance="kafka-0:8080"}', values: '0x10 stale'}
      - {series: 'up{job="other",instance="x"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="KafkaNoBroker"}', value: 1}
  - name: "KafkaClusterProblem: once for each kind that lasts"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_problems{job="hanzo-stream",instance="kafka-0:8080",kind="damaged-log"}', values: '1x10 stale'}
      - {series: 'hanzo_problems{job="hanzo-stream",instance="kafka-1:8080",kind="damaged-log"}', values: '2x10 stale'}
      - {series: 'hanzo_problems{job="hanzo-stream",instance="kafka-0:8080",kind="broker-down"}', values: '1x2 stale'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, kind) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="KafkaClusterProblem",kind="damaged-log"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: []
  - name: "KafkaUnderReplicatedPartitions: missing replicas count after five minutes"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_under_replicated_partitions{job="hanzo-stream",instance="kafka-0:8080"}', values: '0 3x20 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="KafkaUnderReplicatedPartitions"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: "KafkaUnderMinIsrPartitions: acks=all is refused"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_under_min_isr_partitions{job="hanzo-stream",instance="kafka-0:8080"}', values: '0 1x10 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="KafkaUnderMinIsrPartitions"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: "KafkaUncleanLeaderElection: for an hour"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_unclean_leader_elections_total{job="hanzo-stream",instance="kafka-0:8080"}', values: '0x5 1x90'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="KafkaUncleanLeaderElection"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: []
  - name: "KafkaFencedBrokers: for longer than a restart takes"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_fenced_brokers{job="hanzo-stream",instance="kafka-0:8080"}', values: '0 1x10 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="KafkaFencedBrokers"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: "KafkaStuckCoordinator: groups are not loaded"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_stuck_coordinators{job="hanzo-stream",instance="kafka-0:8080"}', values: '0 1x10 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="KafkaStuckCoordinator"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: "KafkaOfflinePartitions: partitions nobody leads"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_offline_partitions{job="hanzo-stream",instance="kafka-0:8080"}', values: '0 2x10 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="KafkaOfflinePartitions"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: "KafkaOfflineLogDirectory: a failed directory, at once"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_offline_log_directories{job="hanzo-stream",instance="kafka-0:8080"}', values: '0 0 0 1x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="KafkaOfflineLogDirectory"}', value: 1}
  - name: "KafkaLogDirectoryHung: at once, and until the disk responds"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_log_directory_hung{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '0 0 0 1 1 0x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="KafkaLogDirectoryHung"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: []
  - name: "KafkaNoActiveController: nobody is the active controller, and two are one too many"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_active_controller{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x5 0x10 1x20'}
      - {series: 'kafka_active_controller{job="hanzo-stream",instance="kafka-1:8080"}', values: '0x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="KafkaNoActiveController"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: "KafkaQuorumReplicaBehind: a voter that does not follow"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_quorum_replica_lag{job="hanzo-stream",instance="kafka-0:8080",replica="2"}', values: '0x5 5000x10 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - {labels: '{alertname="KafkaQuorumReplicaBehind"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: "KafkaServerErrors: errors that only a fault of the broker gives"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_request_errors_total{job="hanzo-stream",instance="kafka-0:8080",api="Fetch",error="UNKNOWN_SERVER_ERROR"}', values: '0x10 1+1x15'}
      - {series: 'kafka_request_errors_total{job="hanzo-stream",instance="kafka-0:8080",api="Fetch",error="OFFSET_OUT_OF_RANGE"}', values: '0+5x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KafkaServerErrors"}', value: 1}
  - name: "KafkaDiskFilling: a disk that will be full tomorrow"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_log_directory_free_bytes{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '5e10-8e7x600'}
      - {series: 'hanzo_log_directory_size_bytes{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '1e11x600'}
      - {series: 'hanzo_disk_reserve_bytes{job="hanzo-stream",instance="kafka-0:8080"}', values: '67108864x600'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="KafkaDiskFilling"}', value: 1}
  - name: "KafkaDiskAlmostFull: a tenth is left"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_log_directory_free_bytes{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '2e10x5 9e9x15'}
      - {series: 'hanzo_log_directory_size_bytes{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '1e11x20'}
      - {series: 'hanzo_disk_reserve_bytes{job="hanzo-stream",instance="kafka-0:8080"}', values: '67108864x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="KafkaDiskAlmostFull"}', value: 1}
  - name: "KafkaRecordsSetAside: while no log has the records, although the copy stays"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_log_set_aside_bytes{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '0 4096x30'}
      - {series: 'hanzo_problems{job="hanzo-stream",instance="kafka-0:8080",kind="records-set-aside"}', values: '_ 1x10 stale'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="KafkaRecordsSetAside"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
  - name: "KafkaCertificateNotReloaded: not while a renewal is being copied"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_problems{job="hanzo-stream",instance="kafka-0:8080",kind="certificate-not-reloaded"}', values: '1 stale _x3 1x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="KafkaCertificateNotReloaded"}', value: 1}
  - name: "KafkaReplicaDiverged: unless the leader yields"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_problems{job="hanzo-stream",instance="kafka-0:8080",kind="replica-diverged"}', values: '1 stale _x3 1x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="KafkaReplicaDiverged"}', value: 1}
  - name: "KafkaDiskFull: producers are refused"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_log_directory_full{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '0 1x10 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="KafkaDiskFull"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: "KafkaSlowFlush: syncs of a second"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_log_flush_duration_seconds_bucket{job="hanzo-stream",instance="kafka-0:8080",le="0.5"}', values: '0+10x30 0+0x30'}
      - {series: 'kafka_log_flush_duration_seconds_bucket{job="hanzo-stream",instance="kafka-0:8080",le="1"}', values: '0+10x30 300+10x30'}
      - {series: 'kafka_log_flush_duration_seconds_bucket{job="hanzo-stream",instance="kafka-0:8080",le="+Inf"}', values: '0+10x30 300+10x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="KafkaSlowFlush"}', value: 1}
  - name: "KafkaConsumerLagElevated: ten thousand records behind, in all partitions"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_consumer_lag{job="hanzo-stream",instance="kafka-0:8080",group="billing"}', values: '10000x10 10001x10 0x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerLagElevated"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
  - name: "KafkaConsumerGroupLag: a hundred thousand records behind, in the partitions of a topic together"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_consumer_group_lag{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage",partition="0"}', values: '60000x30'}
      - {series: 'kafka_consumer_group_lag{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage",partition="1"}', values: '40000x10 40001x10 0x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupLag"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
  - name: "KafkaConsumerGroupLagCritical: a million records behind"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_consumer_group_lag{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage",partition="0"}', values: '1e5x10 1000001x10 0x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupLagCritical"}', value: 1}
          - {labels: '{alertname="KafkaConsumerGroupLag"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
  - name: "KafkaConsumerGroupStale: an hour behind, however few records it is"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_consumer_group_lag_seconds{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage",partition="0"}', values: '3000+60x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupStale"}', value: 1}
  - name: "KafkaConsumerGroupAboutToLoseRecords: a quarter of the retention is left"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_consumer_group_lag_seconds{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage",partition="0"}', values: '0+60x80'}
      - {series: 'kafka_consumer_group_retention_margin_seconds{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage",partition="0"}', values: '3600-60x80'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 44m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 52m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupAboutToLoseRecords"}', value: 1}
  - name: "KafkaConsumerGroupOutrunBySize: the log grows over what is unread"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_consumer_group_retention_margin_bytes{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage",partition="0"}', values: '1e9x60 1e9-1e7x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 92m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupOutrunBySize"}', value: 1}
  - name: "KafkaConsumerGroupLostRecords: unread records are gone, at once"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_consumer_group_lost_records{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage",partition="0"}', values: '0x5 12x5 0x5'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupLostRecords"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: []
  - name: "KafkaRetentionHoldAtRisk: before a limit is reached"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_retention_hold_at_risk{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage"}', values: '0x5 1x5 0x5'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="KafkaRetentionHoldAtRisk"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: []
  - name: "KafkaRetentionHoldDeletedRecords: for an hour after a deletion"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_retention_deleted_unread_records_total{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage"}', values: '0x5 20x90'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="KafkaRetentionHoldDeletedRecords"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: []
  - name: "KafkaMirrorBehind: fires and ends"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_mirror_lag_seconds{job="hanzo-stream",instance="kafka-0:8080",topic="llm_usage"}', values: '0x5 90x10 0x5'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - {labels: '{alertname="KafkaMirrorBehind"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: []
  - name: "KafkaMirrorProblem: fires and ends"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_mirror_problems{job="hanzo-stream",instance="kafka-0:8080",kind="mirror-source"}', values: '0x5 1x10 0x5'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="KafkaMirrorProblem"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: []
  - name: "KafkaMirrorDiffers: fires and ends"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_mirror_differences{job="hanzo-stream",instance="kafka-0:8080",kind="users"}', values: '1x70 0x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="KafkaMirrorDiffers"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples: []
  - name: "KafkaQueueLostTasks: fires and ends"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_share_deleted_records_total{job="hanzo-stream",instance="kafka-0:8080",group="workers",topic="tasks"}', values: '_x10 8x100'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="KafkaQueueLostTasks"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: []
  - name: "KafkaQueueDroppedTasks: fires and ends"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_share_dropped_records_total{job="hanzo-stream",instance="kafka-0:8080",group="workers",topic="tasks"}', values: '_x10 8x100'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="KafkaQueueDroppedTasks"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: []
  - name: "KafkaQueueRetriesExhausted: fires and ends"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_share_exhausted_records{job="hanzo-stream",instance="kafka-0:8080",group="workers",topic="tasks"}', values: '0x9 2x19 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KafkaQueueRetriesExhausted"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: []
  - name: "KafkaQueueDeadLetters: fires and ends"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_share_dead_letters_total{job="hanzo-stream",instance="kafka-0:8080",group="workers",topic="tasks"}', values: '_x10 8x100'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="KafkaQueueDeadLetters"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: []
  - name: "KafkaQueueLocksExpire: fires and ends"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_share_accepted_records_total{job="hanzo-stream",instance="kafka-0:8080",group="workers",topic="tasks"}', values: '0+100x60'}
      - {series: 'hanzo_share_expired_records_total{job="hanzo-stream",instance="kafka-0:8080",group="workers",topic="tasks"}', values: '0+50x30 1500+1x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KafkaQueueLocksExpire"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: []
  - name: "KafkaMirrorMissedRecords: fires and ends"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_mirror_missed_records_total{job="hanzo-stream",instance="kafka-0:8080",topic="llm_usage"}', values: '0x5 20x90'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="KafkaMirrorMissedRecords"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: []
  - name: "KafkaDeduplicationWindowShortened: while memory is short"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_dedup_window_shortened{job="hanzo-stream",instance="kafka-0:8080",topic="llm_usage",partition="0"}', values: '0x5 1x5 0x5'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="KafkaDeduplicationWindowShortened"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: []
  - name: "KafkaConsumerGroupLagUnknown: longer than a failover"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_consumer_group_unknown_partitions{job="hanzo-stream",instance="kafka-0:8080",group="billing"}', values: '2x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupLagUnknown"}', value: 1}
  - name: "KafkaOpenTransaction: one transaction stays open, beside a partition with short ones"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_open_transaction_age_seconds{job="hanzo-stream",instance="kafka-0:8080",topic="orders",partition="3"}', values: '0+60x10 stale'}
      - {series: 'hanzo_open_transaction_start_offset{job="hanzo-stream",instance="kafka-0:8080",topic="orders",partition="3"}', values: '15000000x10 stale'}
      - {series: 'hanzo_open_transaction_age_seconds{job="hanzo-stream",instance="kafka-0:8080",topic="orders",partition="0"}', values: '0.1x20'}
      - {series: 'hanzo_open_transaction_start_offset{job="hanzo-stream",instance="kafka-0:8080",topic="orders",partition="0"}', values: '0+500x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="KafkaOpenTransaction"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []
    alert_rule_test:
      - alertname: KafkaOpenTransaction
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: hanzo-stream, topic: orders, partition: "3", severity: warning}
            exp_annotations:
              summary: "a transaction has been open in orders-3 for 8m 0s, and read_committed consumers wait for it"
              runbook: docs/transactions.md#operating-transactions
              action: >-
                `hanzo-stream cluster transactions list` names its transactional id. If its producer is gone or stuck:
                `hanzo-stream cluster transactions abort --topic orders --partition 3 --start-offset 15000000 --hanging`.
  - name: "KafkaDeadLetters: a record that nobody could process"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_topic_messages_in_total{job="hanzo-stream",instance="kafka-0:8080",topic="dead_letter"}', values: '7x20 8x40'}
      - {series: 'kafka_topic_messages_in_total{job="hanzo-stream",instance="kafka-0:8080",topic="llm_usage"}', values: '0+1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KafkaDeadLetters"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []
  - name: "KafkaRequestRateHigh: more than fifty thousand requests a second"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_requests_total{job="hanzo-stream",instance="kafka-0:8080",api="Produce"}', values: '0+1200000x10 13e6+2400000x15'}
      - {series: 'kafka_requests_total{job="hanzo-stream",instance="kafka-0:8080",api="Fetch"}', values: '0+1200000x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="KafkaRequestRateHigh"}', value: 1}
  - name: "KafkaByteRateHigh: more than a hundred megabytes a second, in and out"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_bytes_in_total{job="hanzo-stream",instance="kafka-0:8080"}', values: '0+3e9x10 33e9+4e9x15'}
      - {series: 'kafka_bytes_out_total{job="hanzo-stream",instance="kafka-0:8080"}', values: '0+2.9e9x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="KafkaByteRateHigh"}', value: 1}
  - name: "KafkaTopicWithManyPartitions: more than a hundred partitions"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_topic_partitions{job="hanzo-stream",instance="kafka-0:8080",topic="llm_usage"}', values: '100x5 101x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="KafkaTopicWithManyPartitions"}', value: 1}
  - name: "KafkaFileDescriptors: nine tenths of the descriptors, and of brokers only"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'process_open_fds{job="hanzo-stream",instance="kafka-0:8080"}', values: '900x5 950x10'}
      - {series: 'process_max_fds{job="hanzo-stream",instance="kafka-0:8080"}', values: '1000x15'}
      - {series: 'hanzo_build_info{job="hanzo-stream",instance="kafka-0:8080",version="0.4.0"}', values: '1x15'}
      - {series: 'process_open_fds{job="other",instance="x"}', values: '1000x15'}
      - {series: 'process_max_fds{job="other",instance="x"}', values: '1000x15'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="KafkaFileDescriptors"}', value: 1}
  - name: "KafkaMemoryNearLimit: 85 % of the container, for five minutes"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'process_resident_memory_bytes{job="hanzo-stream",instance="kafka-0:8080"}', values: '840x5 860x10'}
      - {series: 'hanzo_container_memory_limit_bytes{job="hanzo-stream",instance="kafka-0:8080"}', values: '1000x15'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="KafkaMemoryNearLimit"}', value: 1}
  - name: "KafkaMemoryRejections: a rejection in the last ten minutes"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_memory_rejections_total{job="hanzo-stream",instance="kafka-0:8080",purpose="groups"}', values: '0x5 3x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="KafkaMemoryRejections"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: "KafkaCertificateExpires: less than two weeks to the end of a certificate"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_ssl_certificate_expiry_timestamp_seconds{job="hanzo-stream",instance="kafka-0:8080",listener="SSL"}', values: '1210200x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KafkaCertificateExpires"}', value: 1}
  - name: "KafkaMetricsLeftOut: more groups than series"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_metrics_series_left_out{job="hanzo-stream",instance="kafka-0:8080",family="kafka_consumer_group_lag"}', values: '_x5 4x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="KafkaMetricsLeftOut"}', value: 1}
  - name: "KafkaStoreFailing: a store that fails twice a minute, after a single failure"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_store_errors_total{job="hanzo-stream",instance="kafka-0:8080",task="check"}', values: '0 1x20 3+2x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="KafkaStoreFailing"}', value: 1}
  - name: "KafkaStoreLagging: an upload that hangs"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_store_lag_seconds{job="hanzo-stream",instance="kafka-0:8080",task="tier"}', values: '0+60x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KafkaStoreLagging"}', value: 1}
  - name: "KafkaStoreLaggingCritical: an upload that hangs for an hour"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_store_lag_seconds{job="hanzo-stream",instance="kafka-0:8080",task="archive"}', values: '0+60x80'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="KafkaStoreLagging"}', value: 1}
          - {labels: '{alertname="KafkaStoreLaggingCritical"}', value: 1}
  - name: "KafkaBackupOverdue: backups that stop"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_backup_age_seconds{job="hanzo-stream",instance="kafka-0:8080"}', values: '30x10 90+60x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="KafkaBackupOverdue"}', value: 1}
  - name: "KafkaBackupBehind: a short outage of the store, and then an upload that has stopped"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_backup_lag_seconds{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x5 70 1x5 61+60x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="KafkaBackupBehind"}', value: 1}
  - name: "KafkaCaptureUnavailable: 503 for a short failover, and then for long"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_capture_requests_total{job="hanzo-stream",instance="kafka-0:8080",status="503"}', values: '0 40x10 80+40x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KafkaCaptureUnavailable"}', value: 1}
  - name: "KafkaCaptureRejecting: a crawler on an idle port, a few wrong tokens, and then most"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_capture_accepted_requests_total{job="hanzo-stream",instance="kafka-0:8080"}', values: '0x30 100+100x70'}
      - {series: 'hanzo_capture_rejected_requests_total{job="hanzo-stream",instance="kafka-0:8080",reason="unknown_route"}', values: '0+0.5x100'}
      - {series: 'hanzo_capture_rejected_requests_total{job="hanzo-stream",instance="kafka-0:8080",reason="unknown_token"}', values: '0x30 10+10x29 500+200x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="KafkaCaptureRejecting"}', value: 1}
  - name: "KafkaCaptureConnections: a listener at its limit"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_capture_evicted_connections_total{job="hanzo-stream",instance="kafka-0:8080"}', values: '0+100x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KafkaCaptureConnections"}', value: 1}
  - name: "KafkaProduceErrors: a wrong clock, and a record every three minutes"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_request_errors_total{job="hanzo-stream",instance="kafka-0:8080",api="Produce",error="INVALID_TIMESTAMP"}', values: '1x2 2x2 3x2 4x2 5x2 6x2 7x2 8x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KafkaProduceErrors"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: "KafkaProduceErrors: a retriable error that does not end"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_request_errors_total{job="hanzo-stream",instance="kafka-0:8080",api="Produce",error="NOT_ENOUGH_REPLICAS"}', values: '0+60x30'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KafkaProduceErrors"}', value: 1}
  - name: "KafkaLoginsFailing: an old password"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_authentications_total{job="hanzo-stream",instance="kafka-0:8080",mechanism="PLAIN",result="failure"}', values: '0+6x20 120x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KafkaLoginsFailing"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
  - name: "no alert: failovers, a long deploy, a password that changes during one, and a port scan"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'kafka_request_errors_total{job="hanzo-stream",instance="kafka-0:8080",api="Produce",error="NOT_LEADER_OR_FOLLOWER"}', values: '0+500x40'}
      - {series: 'kafka_request_errors_total{job="hanzo-stream",instance="kafka-0:8080",api="Produce",error="INVALID_PRODUCER_EPOCH"}', values: '0+2x40'}
      - {series: 'kafka_request_errors_total{job="hanzo-stream",instance="kafka-0:8080",api="Produce",error="REQUEST_TIMED_OUT"}', values: '0x2 9x2 18x2 27x2 36x2 45x2 54x2 63x20'}
      - {series: 'kafka_authentications_total{job="hanzo-stream",instance="kafka-0:8080",mechanism="PLAIN",result="failure"}', values: '0+50x8 400x30'}
      - {series: 'hanzo_audit_authentication_failed_total{job="hanzo-stream",instance="kafka-0:8080"}', values: '0+100x40'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples: []
  - name: "KafkaConsumerGroupStuck: not for a group that restarts after a pause, and not after the skip"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_consumer_group_stuck{job="hanzo-stream",instance="kafka-0:8080",group="restarted",topic="llm_usage",partition="0"}', values: '_x8 1 1 stale'}
      - {series: 'hanzo_consumer_group_stuck{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage",partition="1"}', values: '_x5 1x10 stale'}
    promql_expr_test:
      - expr: count by (alertname, group) (count_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupStuck",group="billing"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: "KafkaDiskFillingFast: 20 MB/s fill the second half of 50 GiB in 20 minutes"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_log_directory_free_bytes{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '26843545600x59 26843545600-1.2e9x20'}
      - {series: 'hanzo_log_directory_size_bytes{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '53687091200x600'}
      - {series: 'hanzo_disk_reserve_bytes{job="hanzo-stream",instance="kafka-0:8080"}', values: '2214592512x600'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 69m
        exp_samples:
          - {labels: '{alertname="KafkaDiskFillingFast"}', value: 1}
  - name: "no alert: tiered topics at 50 MB/s, of which retention deletes every five minutes"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_log_directory_free_bytes{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '31e9-3e9x4 31e9-3e9x4 31e9-3e9x4 31e9-3e9x4 31e9-3e9x4 31e9-3e9x4 31e9-3e9x4 31e9-3e9x4 31e9-3e9x4 31e9-3e9x4 31e9-3e9x4 31e9-3e9x4'}
      - {series: 'hanzo_log_directory_size_bytes{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '53687091200x600'}
      - {series: 'hanzo_disk_reserve_bytes{job="hanzo-stream",instance="kafka-0:8080"}', values: '2214592512x600'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[59m]))
        eval_time: 59m
        exp_samples: []
  - name: "no alert: the shipped catalog at 2 GB an hour, up to its local limits"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_log_directory_free_bytes{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '33e9-35e6x60'}
      - {series: 'hanzo_log_directory_size_bytes{job="hanzo-stream",instance="kafka-0:8080",directory="/data"}', values: '53687091200x600'}
      - {series: 'hanzo_disk_reserve_bytes{job="hanzo-stream",instance="kafka-0:8080"}', values: '2214592512x600'}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1h
        exp_samples: []
  - name: "KafkaConsumerGroupLostRecords: a live group, whose gauge no scrape has seen"
    interval: 1m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_consumer_group_lost_records_total{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage"}', values: '_x5 1770x80 1800x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupLostRecords"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupLostRecords"}', value: 1}
  - name: "KafkaConsumerGroupOffsetsExpired: at once, and beyond the first hour"
    interval: 4m
    input_series:
      - {series: 'up{job="hanzo-stream",instance="kafka-0:8080"}', values: '1x600'}
      - {series: 'hanzo_consumer_group_expired_unread_records_total{job="hanzo-stream",instance="kafka-0:8080",group="billing",topic="llm_usage"}', values: '_x2 288x400'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupOffsetsExpired"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="KafkaConsumerGroupOffsetsExpired"}', value: 1}
