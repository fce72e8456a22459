//! Broker keys of topics and their logs.

use super::super::key::{
    Check, ConfigKey, ConfigType, boolean, double, hours, int, list, long, minutes, same, string, unset,
};

const FOREVER: &str = "9223372036854775807";

pub(super) static KEYS: &[ConfigKey] = &[
    unset("alter.config.policy.class.name", ConfigType::Class)
        .low()
        .doc("A class that may reject configuration changes.")
        .refused(
            "Java classes cannot be loaded, so changes that the policy rejects would be made; remove the key, and \
             grant AlterConfigs only to users who follow the policy (docs/security.md)",
        ),
    boolean("auto.create.topics.enable", "true")
        .high()
        .honoured()
        .doc("Whether a topic is created automatically when a client requests one that does not exist."),
    int("compression.gzip.level", "-1")
        .check(Check::RangeOr(1, 9, -1))
        .cluster_wide()
        .live()
        .doc("The gzip level when the broker compresses: 1 is fastest, 9 is smallest, -1 is gzip's default."),
    int("compression.lz4.level", "9")
        .range(1, 17)
        .cluster_wide()
        .doc("The lz4 level when the broker compresses.")
        .note("The level has no effect here."),
    string("compression.type", "producer")
        .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])
        .cluster_wide()
        .high()
        .live()
        .doc("The codec in which batches are stored; `producer` keeps what the producer chose."),
    int("compression.zstd.level", "3")
        .range(-131_072, 22)
        .cluster_wide()
        .live()
        .doc("The zstd level when the broker compresses."),
    list("cordoned.log.dirs", "")
        .per_broker()
        .live()
        .doc("Log directories that take no new partitions, or * for all.")
        .note("To keep new partitions off a whole broker, set * at run time, or use `cluster reassign --remove-broker`."),
    unset("create.topic.policy.class.name", ConfigType::Class)
        .low()
        .doc("A class that may reject new topics.")
        .refused(
            "Java classes cannot be loaded, so topics that the policy rejects would be created; remove the key, and \
             grant Create only to users who follow the policy (docs/security.md)",
        ),
    int("default.replication.factor", "1")
        .honoured()
        .doc("The default replication factor of new topics; unless it is set, the number of brokers, up to 3.")
        .note("Brokers that are down count, and drained ones do not. Below `hanzo.version` 7 the default is 1."),
    boolean("delete.topic.enable", "true").high().honoured().doc("Whether topics can be deleted."),
    long("log.cleaner.backoff.ms", "15000")
        .from(0)
        .cluster_wide()
        .live()
        .doc("How long compaction pauses when there is nothing to compact."),
    long("log.cleaner.dedupe.buffer.size", "134217728")
        .cluster_wide()
        .live()
        .doc("The memory of all compaction threads for deduplicating keys.")
        .note("At most an eighth of `hanzo.memory.bytes` is used."),
    long("log.cleaner.delete.retention.ms", "86400000")
        .from(0)
        .cluster_wide()
        .live()
        .doc("How long compaction keeps a tombstone, unless the topic sets it."),
    boolean("log.cleaner.enable", "true")
        .honoured()
        .doc("Whether logs are compacted at all; `__consumer_offsets` grows without bound if not."),
    double("log.cleaner.io.buffer.load.factor", "0.9")
        .cluster_wide()
        .doc("The load factor of the deduplication buffer."),
    int("log.cleaner.io.buffer.size", "524288")
        .from(0)
        .cluster_wide()
        .doc("How much memory all compaction threads use to read and write."),
    double("log.cleaner.io.max.bytes.per.second", "1.7976931348623157E308")
        .cluster_wide()
        .doc("How fast compaction may read and write."),
    long("log.cleaner.max.compaction.lag.ms", FOREVER)
        .from(1)
        .cluster_wide()
        .live()
        .doc("The longest that a record may wait for compaction, unless the topic sets it."),
    double("log.cleaner.min.cleanable.ratio", "0.5")
        .check(Check::Between(0.0, 1.0))
        .cluster_wide()
        .live()
        .doc("The fraction of a log that must be uncompacted before it is compacted again, unless the topic sets it."),
    long("log.cleaner.min.compaction.lag.ms", "0")
        .from(0)
        .cluster_wide()
        .live()
        .doc("The shortest time that a record stays uncompacted, unless the topic sets it."),
    int("log.cleaner.threads", "1")
        .from(0)
        .cluster_wide()
        .live()
        .doc("How many threads compact.")
        .note("0 is the same as `log.cleaner.enable=false`; any other number means one thread."),
    list("log.cleanup.policy", "delete")
        .list_of(&["compact", "delete"])
        .cluster_wide()
        .live()
        .doc("Whether old segments are deleted, compacted, or both, unless the topic sets it."),
    list("log.dir", "/tmp/kafka-logs")
        .check(Check::NonEmpty)
        .high()
        .honoured()
        .doc("The log directory, if `log.dirs` is not set.")
        .note("Kafka's default, `/tmp/kafka-logs`, is never used."),
    long("log.dir.failure.timeout.ms", "30000")
        .from(1)
        .low()
        .doc("How long a broker that cannot report a failed log directory keeps running before it stops."),
    unset("log.dirs", ConfigType::List)
        .check(Check::NonEmpty)
        .synonyms(&[same("log.dirs"), same("log.dir")])
        .high()
        .honoured()
        .doc("The log directories, separated by commas.")
        .note(
            "The default is `/bitnami/kafka/data` if that volume exists and `KAFKA_CFG_` variables are set. \
             The metadata log of a new cluster begins in the first directory.",
        ),
    long("log.flush.interval.messages", FOREVER)
        .from(1)
        .cluster_wide()
        .high()
        .live()
        .doc("The number of records after which an fsync is forced, unless the topic sets it."),
    unset("log.flush.interval.ms", ConfigType::Long)
        .synonyms(&[same("log.flush.interval.ms"), same("log.flush.scheduler.interval.ms")])
        .cluster_wide()
        .high()
        .live()
        .doc("The time after which an fsync is forced, unless the topic sets it."),
    int("log.flush.offset.checkpoint.interval.ms", "60000")
        .from(0)
        .high()
        .honoured()
        .doc("How often the broker checkpoints the recovery point of each log.")
        .note("Ten times a second at most. A broker that syncs also does it after every 64 MiB of appends."),
    long("log.flush.scheduler.interval.ms", FOREVER)
        .high()
        .honoured()
        .doc("How often the broker checks whether a log has to be synced.")
        .note("Used in place of `log.flush.interval.ms` if that is not set; the broker checks every second."),
    int("log.flush.start.offset.checkpoint.interval.ms", "60000")
        .from(0)
        .high()
        .doc("How often the broker checkpoints the log start offsets.")
        .note(
            "Here this happens every `log.flush.offset.checkpoint.interval.ms`, and before the response to \
             DeleteRecords.",
        ),
    int("log.index.interval.bytes", "4096")
        .from(0)
        .cluster_wide()
        .live()
        .doc("How many bytes lie between two entries of the offset index, unless the topic sets it."),
    int("log.index.size.max.bytes", "10485760")
        .from(4)
        .cluster_wide()
        .live()
        .doc("How large a segment's index may grow, unless the topic sets it."),
    long("log.initial.task.delay.ms", "30000")
        .from(0)
        .low()
        .internal()
        .doc("How long after the start the housekeeping of logs begins."),
    long("log.local.retention.bytes", "-2")
        .from(-2)
        .cluster_wide()
        .live()
        .doc("How many bytes stay on local disk once they are in tiered storage, unless the topic sets it."),
    long("log.local.retention.ms", "-2")
        .from(-2)
        .cluster_wide()
        .live()
        .doc("How long records stay on local disk once they are in tiered storage, unless the topic sets it."),
    long("log.message.timestamp.after.max.ms", "3600000")
        .from(0)
        .cluster_wide()
        .live()
        .doc("How far ahead of the clock a timestamp may be, unless the topic sets it."),
    long("log.message.timestamp.before.max.ms", FOREVER)
        .from(0)
        .cluster_wide()
        .live()
        .doc("How far behind the clock a timestamp may be, unless the topic sets it."),
    string("log.message.timestamp.type", "CreateTime")
        .one_of(&["CreateTime", "LogAppendTime"])
        .cluster_wide()
        .live()
        .doc("Whether records have CreateTime or LogAppendTime timestamps, unless the topic sets it."),
    boolean("log.preallocate", "false")
        .cluster_wide()
        .doc("Whether segment files are preallocated, unless the topic sets it."),
    long("log.remote.copy.lag.bytes", "-1")
        .from(-1)
        .cluster_wide()
        .live()
        .doc("A closed segment is uploaded once this many bytes follow it, unless the topic sets it."),
    long("log.remote.copy.lag.ms", "0")
        .from(-1)
        .cluster_wide()
        .live()
        .doc("A closed segment is uploaded once its newest record is this old, unless the topic sets it."),
    long("log.retention.bytes", "-1")
        .cluster_wide()
        .high()
        .live()
        .doc("How large a partition may grow before old segments are deleted, unless the topic sets it."),
    long("log.retention.check.interval.ms", "300000")
        .from(1)
        .honoured()
        .doc("How often the broker looks for segments to delete."),
    int("log.retention.hours", "168")
        .check(Check::RangeOr(1, i64::MAX, -1))
        .high()
        .honoured()
        .doc("How many hours records are kept, where neither minutes nor milliseconds are set."),
    unset("log.retention.minutes", ConfigType::Int)
        .check(Check::RangeOr(1, i64::MAX, -1))
        .high()
        .honoured()
        .doc("How many minutes records are kept, where milliseconds are not set."),
    unset("log.retention.ms", ConfigType::Long)
        .check(Check::RangeOr(1, i64::MAX, -1))
        .synonyms(&[same("log.retention.ms"), minutes("log.retention.minutes"), hours("log.retention.hours")])
        .cluster_wide()
        .high()
        .live()
        .doc("How long records are kept, unless the topic sets it; -1 is forever."),
    int("log.roll.hours", "168")
        .from(1)
        .high()
        .honoured()
        .doc("The time after which a new segment is rolled, in hours, if milliseconds are not set."),
    int("log.roll.jitter.hours", "0")
        .from(0)
        .high()
        .honoured()
        .doc("The maximum random jitter subtracted from the roll time, in hours, if milliseconds are not set."),
    unset("log.roll.jitter.ms", ConfigType::Long)
        .from(0)
        .synonyms(&[same("log.roll.jitter.ms"), hours("log.roll.jitter.hours")])
        .cluster_wide()
        .high()
        .live()
        .doc("The maximum random jitter subtracted from the roll time, unless the topic sets it."),
    unset("log.roll.ms", ConfigType::Long)
        .from(1)
        .synonyms(&[same("log.roll.ms"), hours("log.roll.hours")])
        .cluster_wide()
        .high()
        .live()
        .doc("The time after which a new segment is rolled, unless the topic sets it."),
    int("log.segment.bytes", "1073741824")
        .from(1_048_576)
        .cluster_wide()
        .high()
        .live()
        .doc("The size at which a new segment is rolled, unless the topic sets it."),
    long("log.segment.delete.delay.ms", "60000")
        .from(0)
        .cluster_wide()
        .high()
        .doc("How long a removed segment's files stay on disk under another name, unless the topic sets it.")
        .note("Here they are removed at once; a fetch that is reading them can finish."),
    int("max.decompressed.message.bytes", "2147483639").range(1, 2_147_483_639).cluster_wide().live().doc(
        "The largest record accepted in a compressed batch, in bytes after it is decompressed, unless the topic \
             sets it.",
    ),
    int("message.max.bytes", "1048588")
        .from(0)
        .cluster_wide()
        .high()
        .live()
        .doc("The largest record batch accepted, unless the topic sets it."),
    int("min.insync.replicas", "1")
        .from(1)
        .cluster_wide()
        .high()
        .live()
        .doc("How many replicas must be in sync for acks=all; unless it is set, 2 with three or more replicas.")
        .note("A topic's own value comes first. Replicas that are being added do not count. Below `hanzo.version` 7 the default is 1."),
    int("num.partitions", "1").from(1).honoured().doc("The default number of partitions of new topics."),
    int("num.recovery.threads.per.data.dir", "2")
        .from(1)
        .cluster_wide()
        .high()
        .doc("How many threads per log directory recover logs at the start and sync them at the end."),
    int("producer.id.expiration.check.interval.ms", "600000")
        .from(1)
        .low()
        .internal()
        .honoured()
        .doc("If set, the longest time between two retention checks, which also remove expired producer ids."),
    int("producer.id.expiration.ms", "86400000")
        .from(1)
        .cluster_wide()
        .low()
        .live()
        .doc("How long a partition keeps the state of an idle producer. The next retention check removes it; a shorter `producer.id.expiration.check.interval.ms` makes those more frequent."),
    boolean("unclean.leader.election.enable", "false")
        .cluster_wide()
        .live()
        .high()
        .doc("Whether an out-of-sync replica may be elected leader, unless the topic sets it."),
    long("unclean.leader.election.interval.ms", "300000")
        .from(1)
        .internal()
        .doc("How often the controller looks for partitions that need an unclean leader."),
];
