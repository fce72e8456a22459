# A task queue: a share group with retries and a dead-letter topic. docs/queues.md explains it.
#
#   hanzo-stream apply config/task-queue.yaml --replication 1      # on a cluster of one broker

topics:
  tasks: {partitions: 3, replication: 3, retention: 7d}
  tasks.dlq: {partitions: 1, replication: 3, retention: 14d}

queues:
  tasks:
    group: workers
    config: {share.record.lock.duration.ms: 30000}
