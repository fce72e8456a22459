# Written by deploy/kubernetes/copy-rules from deploy/prometheus/rules.yaml.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: insights-kafka
spec:
  groups:
    - name: hanzo-stream-availability
      rules:
        - alert: KafkaBrokerDown
          expr: up{job=~".*(hanzo-stream|insights-kafka).*"} == 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "{{ $labels.instance }} is down"
            runbook: docs/problems.md#brokers-and-the-quorum
            action: "Check that the process is running, and read its last log lines. Exit status 4: its storage failed; 2: its configuration is invalid, and `hanzo-stream server --check` says why."

        # When the only broker is gone, so are its metrics: a comparison with nothing fires nothing.
        - alert: KafkaNoBroker
          expr: absent(up{job=~".*(hanzo-stream|insights-kafka).*"})
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "Prometheus has no broker to scrape"
            runbook: docs/problems.md#other-alerts
            action: "Check that a broker pod or process is running. If so, Prometheus does not discover it: the job that scrapes it must have hanzo-stream or insights-kafka in its name, unless these rules come from the Helm chart."

        # Every kind of problem, also those that have no alert of their own. Brokers report the same cluster-wide problem, hence max.
        - alert: KafkaClusterProblem
          expr: max by (job, namespace, kind) (hanzo_problems) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "the cluster has had the problem {{ $labels.kind }} for 5 minutes"
            runbook: docs/problems.md#problems-and-what-to-do
            action: "`hanzo-stream cluster status` says what is wrong, and docs/problems.md what to do for this kind."

        - alert: KafkaUnderReplicatedPartitions
          expr: kafka_under_replicated_partitions > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $value }} partitions led by {{ $labels.instance }} are under-replicated"
            runbook: docs/problems.md#partitions-and-disks
            action: "`hanzo-stream topics describe` shows the ISR: the broker that is missing everywhere is down, slow or out of disk. Do not restart another one before it is back."

        - alert: KafkaUnderMinIsrPartitions
          expr: kafka_under_min_isr_partitions > 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "{{ $value }} partitions led by {{ $labels.instance }} are under min ISR and reject acks=all"
            runbook: docs/problems.md#partitions-and-disks
            action: "`hanzo-stream cluster status` names the brokers that are not in sync. Bring them back, and stop no other broker."

        - alert: KafkaUncleanLeaderElection
          expr: sum by (job, namespace) (increase(kafka_unclean_leader_elections_total[1h])) > 0
          labels: {severity: critical}
          annotations:
            summary: "An unclean leader election may have lost committed records"
            runbook: docs/recovery.md#a-partition-waits-for-a-replica
            action: "`hanzo-stream cluster status` names the partitions. A replica that returns sets the lost records aside; keep its disk."

        - alert: KafkaFencedBrokers
          expr: max by (job, namespace) (kafka_fenced_brokers) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $value }} brokers are fenced"
            runbook: docs/problems.md#brokers-and-the-quorum
            action: "`hanzo-stream cluster status` names them. A fenced broker that is running cannot reach the active controller or its disk: read its log. Unregister a decommissioned one with `hanzo-stream cluster brokers --forget ID`."

        - alert: KafkaStuckCoordinator
          expr: hanzo_stuck_coordinators > 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "{{ $labels.instance }} has not loaded {{ $value }} partitions of __consumer_offsets or __transaction_state"
            runbook: docs/problems.md#brokers-and-the-quorum
            action: "`hanzo-stream cluster status` names the partitions. Loading waits while one is under min ISR: bring its replicas back. Otherwise the broker's log says what it cannot read."

        - alert: KafkaOfflinePartitions
          expr: max by (job, namespace) (kafka_offline_partitions) > 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "{{ $value }} partitions are offline"
            runbook: docs/problems.md#partitions-and-disks
            action: "`hanzo-stream topics describe` shows which have no leader. Bring back a broker that is in their ISR; look for KafkaOfflineLogDirectory."

        - alert: KafkaOfflineLogDirectory
          expr: kafka_offline_log_directories > 0
          labels: {severity: critical}
          annotations:
            summary: "{{ $value }} log directories of {{ $labels.instance }} failed or are missing"
            runbook: docs/storage.md#disk-failure
            action: "A write or sync failed, or a disk was not mounted at the start: the directory stays offline until restart. The log names it and the reason; check the disk (dmesg, SMART, mounts) before the restart."

        - alert: KafkaLogDirectoryHung
          expr: hanzo_log_directory_hung > 0
          labels: {severity: critical}
          annotations:
            summary: "log directory {{ $labels.directory }} of {{ $labels.instance }} does not respond"
            runbook: docs/storage.md#hung-disk
            action: "Check the disk (dmesg, the storage network, a frozen file system). Other in-sync replicas lead meanwhile; the broker rejoins when the disk responds."

        - alert: KafkaNoActiveController
          expr: sum by (job, namespace) (kafka_active_controller) != 1
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "there are {{ $value }} active controllers"
            runbook: docs/problems.md#brokers-and-the-quorum
            action: "Topics, ACLs and leaders cannot change. `hanzo-stream cluster quorum` shows the voters; a majority of them must reach each other on the controller port."

        - alert: KafkaQuorumReplicaBehind
          expr: kafka_quorum_replica_lag > 1000
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "node {{ $labels.replica }} is {{ $value }} metadata records behind"
            runbook: docs/problems.md#brokers-and-the-quorum
            action: "It is down or cannot reach the active controller. If it is a voter, the quorum tolerates one failure fewer."

        - alert: KafkaServerErrors
          expr: sum by (job, namespace, instance, api) (rate(kafka_request_errors_total{error="UNKNOWN_SERVER_ERROR"}[5m])) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} responds to {{ $labels.api }} with UNKNOWN_SERVER_ERROR"
            runbook: docs/problems.md#other-alerts
            action: "This is a broker bug: report it with the log lines from that time."

        # The first errors come back for the same records, so one in five minutes is enough. A failover or a deploy can cause the others, which
        # must therefore go on without a pause. Those by which a producer learns of a new leader or of its successor never count.
        - alert: KafkaProduceErrors
          expr: |
            sum by (job, namespace, error) (increase(kafka_request_errors_total{api="Produce",
              error=~"INVALID_(TIMESTAMP|RECORD|REQUIRED_ACKS|TOPIC_EXCEPTION)|CORRUPT_MESSAGE|POLICY_VIOLATION|.*_TOO_LARGE|.*_AUTHORIZATION_FAILED|UNSUPPORTED_.*"}[5m])) > 0
            or sum by (job, namespace, error) (increase(kafka_request_errors_total{api="Produce",
              error!~"NOT_LEADER_OR_FOLLOWER|CONCURRENT_TRANSACTIONS|INVALID_PRODUCER_EPOCH|PRODUCER_FENCED"}[2m])) > 0
          for: 15m
          labels: {severity: critical}
          annotations:
            summary: "brokers keep refusing records with {{ $labels.error }}"
            runbook: docs/problems.md#warnings
            action: "`hanzo-stream cluster status` names the topic, the client and the cause. A producer drops such records at once, or when its retries end."

        # Only attempts to log in count. A port scan, a health check and a failed TLS handshake make none.
        - alert: KafkaLoginsFailing
          expr: sum by (job, namespace, mechanism) (increase(kafka_authentications_total{result="failure"}[5m])) > 0
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "logins with {{ $labels.mechanism }} keep failing"
            runbook: docs/troubleshooting.md#connections-and-logins
            action: "`hanzo-stream cluster status` names the client's address, the user and the cause. A producer that cannot log in loses its records when their delivery timeout ends."

    - name: hanzo-stream-disk
      rules:
        - alert: KafkaDiskFilling
          expr: |
            predict_linear(hanzo_log_directory_free_bytes[6h], 24 * 3600) < on (job, namespace, instance) group_left () hanzo_disk_reserve_bytes
            and (hanzo_log_directory_free_bytes - on (job, namespace, instance) group_left () hanzo_disk_reserve_bytes)
              / hanzo_log_directory_size_bytes < 0.4
          for: 30m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.directory }} on {{ $labels.instance }} will be full within a day"
            runbook: docs/storage.md#disk-full
            action: "`hanzo-stream cluster status` names the topic that grows and the command that helps, and `hanzo-stream cluster log-dirs` shows what is large."

        # Retention deletes every five minutes, so a shorter trend or wait would take its pauses for growth.
        - alert: KafkaDiskFillingFast
          expr: |
            predict_linear(hanzo_log_directory_free_bytes[10m], 3600) < on (job, namespace, instance) group_left () hanzo_disk_reserve_bytes
            and (hanzo_log_directory_free_bytes - on (job, namespace, instance) group_left () hanzo_disk_reserve_bytes > 0)
              / hanzo_log_directory_size_bytes < 0.4
            and hanzo_log_directory_free_bytes < hanzo_log_directory_free_bytes offset 5m
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "{{ $labels.directory }} on {{ $labels.instance }} will be full within an hour"
            runbook: docs/storage.md#disk-full
            action: "`hanzo-stream cluster status` names the topic that grows and the command that helps. Otherwise stop its producer, or enlarge the volume."

        - alert: KafkaDiskAlmostFull
          expr: hanzo_log_directory_free_bytes / hanzo_log_directory_size_bytes < 0.1
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.directory }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
            runbook: docs/storage.md#disk-full
            action: "Act now, as for KafkaDiskFilling: when only the reserve and the headroom of priority topics are left, produce requests are rejected."

        - alert: KafkaRecordsSetAside
          expr: hanzo_problems{kind="records-set-aside"} > 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "{{ $labels.instance }} has set committed records aside, and no log has them"
            runbook: docs/storage.md#records-that-were-set-aside
            action: "`hanzo-stream cluster status` names the copies, and the broker's log says why. Read them with `hanzo-stream dump --records SEGMENT`, produce again what is missing, then delete them with `hanzo-stream cluster set-aside --delete-all`."

        - alert: KafkaReplicaDiverged
          expr: hanzo_problems{kind="replica-diverged"} > 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "{{ $labels.instance }} has committed records that their partition's leader lacks"
            runbook: docs/storage.md#a-replica-has-records-that-its-leader-lacks
            action: "Keep that broker's disk: it has the only copy. `hanzo-stream cluster status` names the partition, and the command that sets the records aside so that the replica can rejoin."

        - alert: KafkaDiskFull
          expr: hanzo_log_directory_full > 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "{{ $labels.instance }} rejects records: {{ $labels.directory }} is full"
            runbook: docs/storage.md#disk-full
            action: "`hanzo-stream cluster status` says whether priority topics still work. Consumers, retention and DeleteRecords continue. Lower retention of large topics, delete records, or enlarge the volume; writes resume automatically. Do not remove files by hand."

        - alert: KafkaSlowFlush
          expr: histogram_quantile(0.99, sum by (job, namespace, instance, le) (rate(kafka_log_flush_duration_seconds_bucket[5m]))) > 0.5
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "p99 fsync latency is {{ $value | humanizeDuration }} on {{ $labels.instance }}"
            runbook: docs/problems.md#other-alerts
            action: "Producers with acks=all wait for it. Check what else uses the disk and whether the volume is throttled."

    - name: hanzo-stream-consumers
      rules:
        - alert: KafkaConsumerLagElevated
          expr: max by (job, namespace, group) (kafka_consumer_lag) > 10000
          for: 5m
          labels: {severity: info}
          annotations:
            summary: "group {{ $labels.group }} is {{ $value }} records behind"
            runbook: docs/operations.md#consumer-lag
            action: "Watch whether it grows; `hanzo-stream groups describe {{ $labels.group }}` shows the members."

        - alert: KafkaConsumerGroupLag
          expr: sum by (job, namespace, group, topic) (kafka_consumer_group_lag) > 100000
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "group {{ $labels.group }} is {{ $value }} records behind in {{ $labels.topic }}"
            runbook: docs/operations.md#consumer-lag
            action: "If it grows, add members (up to one for each partition) or find out why they are slow. Check that the group has members: `hanzo-stream groups describe {{ $labels.group }}`."

        - alert: KafkaConsumerGroupLagCritical
          expr: sum by (job, namespace, group, topic) (kafka_consumer_group_lag) > 1000000
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "group {{ $labels.group }} is {{ $value }} records behind in {{ $labels.topic }}"
            runbook: docs/operations.md#consumer-lag
            action: "As for KafkaConsumerGroupLag. If the old records may be skipped, `hanzo-stream groups reset-offsets {{ $labels.group }} --topic {{ $labels.topic }} --to-latest` shows what would change, and changes it with --execute."

        - alert: KafkaConsumerGroupStale
          expr: max by (job, namespace, group, topic) (kafka_consumer_group_lag_seconds) > 3600
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "group {{ $labels.group }} has not read records of {{ $labels.topic }} that are {{ $value | humanizeDuration }} old"
            runbook: docs/operations.md#consumer-lag
            action: "Its members are gone, stuck on one record, or too slow. To delete an unused group: `hanzo-stream groups delete {{ $labels.group }}`."

        - alert: KafkaConsumerGroupStuck
          # A group that starts after a long pause is stuck until its first commit.
          expr: max by (job, namespace, group, topic) (hanzo_consumer_group_stuck) > 0
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: "group {{ $labels.group }} does not get past a record of {{ $labels.topic }}"
            runbook: docs/operations.md#a-stuck-consumer
            action: "`hanzo-stream groups describe {{ $labels.group }}` names the record and the member. Read that member's log."

        - alert: KafkaConsumerGroupAboutToLoseRecords
          expr: |
            min by (job, namespace, group, topic) (kafka_consumer_group_retention_margin_seconds)
            < max by (job, namespace, group, topic) (kafka_consumer_group_lag_seconds) / 3
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "in {{ $value | humanizeDuration }} retention may delete records of {{ $labels.topic }} that group {{ $labels.group }} has not read"
            runbook: docs/operations.md#consumer-lag
            action: "Three quarters of retention.ms have passed. Raise retention.ms of the topic, then let the group catch up."

        - alert: KafkaConsumerGroupOutrunBySize
          expr: min by (job, namespace, group, topic) (predict_linear(kafka_consumer_group_retention_margin_bytes[30m], 2 * 3600)) < 0
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "within two hours retention.bytes deletes records of {{ $labels.topic }} that group {{ $labels.group }} has not read"
            runbook: docs/operations.md#consumer-lag
            action: "Raise retention.bytes of the topic if the disk allows, then let the group catch up."

        - alert: KafkaConsumerGroupLostRecords
          # The gauge falls to zero with the group's next commit. The counter's series begins above zero, which is no increase.
          expr: |
            sum by (job, namespace, group, topic) (kafka_consumer_group_lost_records) > 0
            or round(max by (job, namespace, group, topic) (
              increase(hanzo_consumer_group_lost_records_total[1h]) > 0
              or (hanzo_consumer_group_lost_records_total unless last_over_time(hanzo_consumer_group_lost_records_total[1h] offset 1h))))
          labels: {severity: critical}
          annotations:
            summary: "{{ $value }} records of {{ $labels.topic }} were deleted before group {{ $labels.group }} had read them"
            runbook: docs/undo.md#purged-or-expired-records
            action: "If the topic is backed up, `topics restore` can bring them back. The group continues according to its auto.offset.reset. Raise the topic's retention."

        - alert: KafkaConsumerGroupOffsetsExpired
          # A series begins above zero, which is no increase.
          expr: |
            max by (job, namespace, group, topic) (
              increase(hanzo_consumer_group_expired_unread_records_total[1d]) > 0
              or (hanzo_consumer_group_expired_unread_records_total unless last_over_time(hanzo_consumer_group_expired_unread_records_total[1h] offset 1d)))
          labels: {severity: warning}
          annotations:
            summary: "the offsets of group {{ $labels.group }} expired before it had read all of {{ $labels.topic }}"
            runbook: docs/problems.md#other-alerts
            action: "If the group is still needed, reset its offsets before it starts: with auto.offset.reset=latest it skips those records. Add it to the topic's hanzo.retention.groups."

        - alert: KafkaRetentionHoldAtRisk
          expr: max by (job, namespace, group, topic) (hanzo_retention_hold_at_risk) > 0
          labels: {severity: critical}
          annotations:
            summary: "retention of {{ $labels.topic }} will soon stop waiting for group {{ $labels.group }}"
            runbook: docs/retention-groups.md#what-can-go-wrong
            action: "Let the group catch up, raise hanzo.retention.groups.max.bytes, or add disk space. `hanzo-stream cluster status` says which limit is near."

        - alert: KafkaRetentionHoldDeletedRecords
          expr: sum by (job, namespace, group, topic) (increase(hanzo_retention_deleted_unread_records_total[1h])) > 0
          labels: {severity: critical}
          annotations:
            summary: "retention deleted records of {{ $labels.topic }} that were held for group {{ $labels.group }}"
            runbook: docs/retention-groups.md#what-can-go-wrong
            action: "They exceeded hanzo.retention.groups.max.bytes, or a disk was nearly full. The leader's log has their number. Let the group catch up before more are deleted."

        - alert: KafkaMirrorBehind
          expr: max by (job, namespace, topic) (hanzo_mirror_lag_seconds) > 60
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "the mirror of {{ $labels.topic }} is more than a minute behind its source"
            runbook: docs/mirror.md#monitoring
            action: "A failover now would lose those records. `hanzo-stream mirror status` shows the cause and the time left."

        - alert: KafkaMirrorProblem
          expr: max by (job, namespace, kind) (hanzo_mirror_problems) > 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "a mirror has the problem {{ $labels.kind }}"
            runbook: docs/mirror.md#monitoring
            action: "`hanzo-stream mirror status` names the topic and the cause."

        - alert: KafkaMirrorDiffers
          expr: max by (job, namespace, kind) (hanzo_mirror_differences) > 0
          for: 1h
          labels: {severity: warning}
          annotations:
            summary: "after a switch to this cluster, its {{ $labels.kind }} would differ from the source's"
            runbook: docs/mirror.md#the-review
            action: "`hanzo-stream mirror status` says how. Fix it, or accept it with `hanzo-stream mirror skip`."

        - alert: KafkaMirrorMissedRecords
          expr: max by (job, namespace, topic) (increase(hanzo_mirror_missed_records_total[1h])) > 0
          labels: {severity: critical}
          annotations:
            summary: "the source deleted records of {{ $labels.topic }} before they were mirrored"
            runbook: docs/mirror.md#monitoring
            action: "Raise the topic's retention in the source, or hanzo.mirror.bytes.per.second here."

        - alert: KafkaQueueLostTasks
          # A series can begin above zero, which is no increase.
          expr: |
            max by (job, namespace, group, topic) (
              increase(hanzo_share_deleted_records_total[1h]) > 0
              or (hanzo_share_deleted_records_total > 0 unless hanzo_share_deleted_records_total offset 1h))
          labels: {severity: critical}
          annotations:
            summary: "share group {{ $labels.group }} has lost tasks of {{ $labels.topic }}, which were deleted unfinished"
            runbook: docs/queues.md#what-can-go-wrong
            action: "Produce them again, and add the group to the topic's hanzo.retention.groups."

        - alert: KafkaQueueDroppedTasks
          # A series can begin above zero, which is no increase.
          expr: |
            max by (job, namespace, group, topic) (
              increase(hanzo_share_dropped_records_total[1h]) > 0
              or (hanzo_share_dropped_records_total > 0 unless hanzo_share_dropped_records_total offset 1h))
          labels: {severity: warning}
          annotations:
            summary: "share group {{ $labels.group }} has given up tasks of {{ $labels.topic }} without dead letters"
            runbook: docs/queues.md#settings
            action: "Give the group a dead-letter topic: `queues create` does that."

        - alert: KafkaQueueRetriesExhausted
          expr: sum by (job, namespace, group, topic) (hanzo_share_exhausted_records) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $value }} tasks of {{ $labels.topic }} keep failing in share group {{ $labels.group }}, which has no dead-letter topic"
            runbook: docs/queues.md#what-can-go-wrong
            action: "`queues describe` names the first. Fix what fails them, or give the group a dead-letter topic: `queues create` does that."

        - alert: KafkaQueueDeadLetters
          # A series can begin above zero, which is no increase.
          expr: |
            max by (job, namespace, group, topic) (
              increase(hanzo_share_dead_letters_total[1h]) > 0
              or (hanzo_share_dead_letters_total > 0 unless hanzo_share_dead_letters_total offset 1h))
          labels: {severity: warning}
          annotations:
            summary: "tasks of {{ $labels.topic }} have failed in share group {{ $labels.group }}"
            runbook: docs/queues.md#dead-letters
            action: "`queues describe` names the topic for `hanzo-stream dead-letters list`."

        - alert: KafkaQueueLocksExpire
          expr: |
            sum by (job, namespace, group, topic) (rate(hanzo_share_expired_records_total[10m]))
              > 0.1 * sum by (job, namespace, group, topic) (rate(hanzo_share_accepted_records_total[10m]))
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "locks of share group {{ $labels.group }} expire, so tasks of {{ $labels.topic }} run more than once"
            runbook: docs/queues.md#what-can-go-wrong
            action: "Raise the group's share.record.lock.duration.ms, or lower its hanzo.share.delivery.max.records."

        - alert: KafkaDeduplicationWindowShortened
          expr: max by (job, namespace, topic) (hanzo_dedup_window_shortened) > 0
          labels: {severity: warning}
          annotations:
            summary: "brokers lack the memory for the event ids of {{ $labels.topic }}, so late repeats are stored"
            runbook: docs/deduplication.md#memory
            action: "Raise hanzo.memory.bytes, or lower hanzo.dedup.window.ms."

        - alert: KafkaConsumerGroupLagUnknown
          expr: max by (job, namespace, group) (hanzo_consumer_group_unknown_partitions) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "the lag of group {{ $labels.group }} is unknown in {{ $value }} partitions, so lag alerts do not cover them"
            runbook: docs/problems.md#partitions-and-disks
            action: "They are offline, or the group's coordinator cannot reach their leaders. `hanzo-stream cluster status` shows both."

        - alert: KafkaOpenTransaction
          expr: max by (job, namespace, topic, partition) (hanzo_open_transaction_age_seconds) > 300
          for: 1m
          labels: {severity: warning}
          annotations:
            summary: "a transaction has been open in {{ $labels.topic }}-{{ $labels.partition }} for {{ $value | humanizeDuration }}, and read_committed consumers wait for it"
            runbook: docs/transactions.md#operating-transactions
            action: >-
              `hanzo-stream cluster transactions list` names its transactional id. If its producer is gone or stuck:
              `hanzo-stream cluster transactions abort --topic {{ $labels.topic }} --partition {{ $labels.partition }} --start-offset
              {{ with printf "hanzo_open_transaction_start_offset{job='%s',namespace='%s',topic='%s',partition='%s'}" $labels.job $labels.namespace $labels.topic $labels.partition | query }}{{ . | first | value | printf "%.0f" }}{{ end }} --hanging`.

        - alert: KafkaDeadLetters
          expr: sum by (job, namespace, topic) (increase(kafka_topic_messages_in_total{topic=~"dead_letter|.*[.]dlq"}[10m])) > 0
          labels: {severity: warning}
          annotations:
            summary: "{{ $value | humanize }} records arrived in {{ $labels.topic }} in ten minutes"
            runbook: docs/validation.md#replay-dead-letters
            action: "`hanzo-stream consume {{ $labels.topic }} --tail 20 --exit-at-end --show timestamp,headers` shows the last of them; their headers say where they come from and why."

    - name: hanzo-stream-limits
      rules:
        - alert: KafkaRequestRateHigh
          expr: sum by (job, namespace, instance) (rate(kafka_requests_total[5m])) > 50000
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} handles {{ $value | humanize }} requests a second"
            runbook: docs/problems.md#other-alerts
            action: "kafka_requests_total by api shows which. Many small Produces: raise linger.ms and batch.size; many empty Fetches: raise fetch.min.bytes and fetch.max.wait.ms."

        - alert: KafkaByteRateHigh
          expr: rate(kafka_bytes_in_total[5m]) + rate(kafka_bytes_out_total[5m]) > 100e6
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} moves {{ $value | humanize }}B a second, in and out"
            runbook: docs/problems.md#other-alerts
            action: "kafka_topic_bytes_in_total and kafka_topic_bytes_out_total show which topic. Client quotas can limit a runaway client."

        - alert: KafkaTopicWithManyPartitions
          expr: max by (job, namespace, topic) (kafka_topic_partitions) > 100
          for: 5m
          labels: {severity: info}
          annotations:
            summary: "topic {{ $labels.topic }} has {{ $value }} partitions"
            runbook: docs/problems.md#other-alerts
            action: "Each costs every client memory and requests, and the count cannot be reduced. Check whether that many consumers will ever run."

        - alert: KafkaFileDescriptors
          expr: process_open_fds / process_max_fds > 0.9 and on (job, namespace, instance) hanzo_build_info
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
            runbook: docs/production.md#file-descriptors
            action: "Raise LimitNOFILE or the container's limit; look for a client that leaks connections (kafka_connections)."

        - alert: KafkaMemoryNearLimit
          expr: process_resident_memory_bytes / hanzo_container_memory_limit_bytes > 0.85
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its container's memory"
            runbook: docs/reference/memory.md#the-containers-limit
            action: "Raise the container's memory limit; hanzo_memory_used_bytes shows what has grown."

        - alert: KafkaMemoryRejections
          expr: increase(hanzo_memory_rejections_total[10m]) > 0
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} rejects new {{ $labels.purpose }} for lack of memory"
            runbook: docs/reference/memory.md#what-clients-can-grow
            action: "Run hanzo-stream cluster status, and find the application that creates a producer, group or transactional id for each run."

        - alert: KafkaCertificateExpires
          expr: kafka_ssl_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "the certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
            runbook: docs/security.md#tls
            action: "Replace the certificate file; the broker reloads it without a restart."

        - alert: KafkaCertificateNotReloaded
          expr: hanzo_problems{kind="certificate-not-reloaded"} > 0
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} has refused its new certificate files, and may not work after a restart"
            runbook: docs/security.md#tls
            action: "`hanzo-stream cluster status` has the reason. Correct the file or its owner; the broker retries. Do not restart it before that."

        - alert: KafkaMetricsLeftOut
          expr: hanzo_metrics_series_left_out > 0
          for: 15m
          labels: {severity: info}
          annotations:
            summary: "{{ $labels.instance }} omits {{ $value }} samples of {{ $labels.family }}"
            runbook: docs/metrics.md#cardinality
            action: "Raise hanzo.metrics.max.series, or set hanzo.metrics.partition.labels=false."

    - name: hanzo-stream-pipeline
      rules:
        - alert: KafkaStoreFailing
          expr: sum by (job, namespace, instance, task) (increase(hanzo_store_errors_total[2m])) > 1
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.instance }} cannot use the object store for its task {{ $labels.task }}"
            runbook: docs/object-storage.md#failures
            action: "`hanzo-stream cluster status` names the cause. Records that are not uploaded stay on the disk, and tiered records cannot be read."

        - alert: KafkaStoreLagging
          expr: hanzo_store_lag_seconds > 900
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "uploads of {{ $labels.task }} on {{ $labels.instance }} are {{ $value | humanizeDuration }} behind"
            runbook: docs/object-storage.md#failures
            action: "`hanzo-stream cluster status` says whether the store fails. If not, it hangs or is too slow: check the network and the copy rate limit. Retention waits, so the disk fills."

        - alert: KafkaStoreLaggingCritical
          expr: hanzo_store_lag_seconds > 3600
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "uploads of {{ $labels.task }} on {{ $labels.instance }} are {{ $value | humanizeDuration }} behind"
            runbook: docs/object-storage.md#failures
            action: "As for KafkaStoreLagging. `hanzo-stream cluster log-dirs` shows how much disk is left; enlarge the volume if the store stays away."

        - alert: KafkaBackupOverdue
          expr: hanzo_backup_age_seconds > 600
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "the last backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} old"
            runbook: docs/backup.md#monitoring
            action: "A restore would lose everything since then. `hanzo-stream cluster status` says why backups do not complete."

        - alert: KafkaBackupBehind
          expr: hanzo_backup_lag_seconds > 60
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "the continuous backup of {{ $labels.instance }} lacks the records of more than a minute"
            runbook: docs/backup.md#monitoring
            action: "A lost volume would lose them. `hanzo-stream cluster status` says how far it is behind, and why."

        - alert: KafkaCaptureUnavailable
          expr: rate(hanzo_capture_requests_total{status="503"}[2m]) > 0
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "capture on {{ $labels.instance }} responds with 503, and SDKs drop events once their retries end"
            runbook: docs/capture.md#what-can-go-wrong
            action: "Its log has the reason: brokers that are down, a missing or denied topic, or too little hanzo.memory.bytes."

        - alert: KafkaCaptureRejecting
          # Health checks and preflights count on neither side. The minimum keeps a stray crawler from firing it on an idle port.
          expr: |
            sum without (reason) (rate(hanzo_capture_rejected_requests_total{reason!="unavailable"}[10m]))
              > clamp_min(rate(hanzo_capture_accepted_requests_total[10m]), 1 / 60)
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "capture on {{ $labels.instance }} rejects most requests, and SDKs drop their events"
            runbook: docs/capture.md#what-can-go-wrong
            action: "The label reason of hanzo_capture_rejected_requests_total says why. Check hanzo.capture.tokens and hanzo.capture.static."

        - alert: KafkaCaptureConnections
          expr: rate(hanzo_capture_evicted_connections_total[5m]) > 0
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "capture on {{ $labels.instance }} closes connections to admit new ones"
            runbook: docs/capture.md#limits
            action: "Raise hanzo.memory.bytes or the limit of file descriptors, or run more capture processes."
