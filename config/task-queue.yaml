# A task queue: a share group with retries and a dead-letter topic. docs/queues.md explains it.
#
#   hanzo-stream apply config/task-queue.yaml --replication 1      # on a cluster of one broker

topics:
  tasks: {partitions: 3, replication: 3, retention: 7d}
  tasks.dlq:
    partitions: 1
    replication: 3
    retention: 14d
    config: {errors.deadletterqueue.group.enable: true}

groups:
  workers:
    topics: [tasks]
    config:
      share.auto.offset.reset: earliest
      hanzo.share.retry.backoff.ms: 1000
      errors.deadletterqueue.topic.name: tasks.dlq
      errors.deadletterqueue.copy.record.enable: true
