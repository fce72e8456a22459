//! Keys of a topic.

use super::key::{Check, ConfigKey, ConfigType, boolean, double, hours, int, list, long, minutes, same, string, unset};

const FOREVER: &str = "9223372036854775807";

pub(super) static KEYS: &[ConfigKey] = &[
    list("cleanup.policy", "delete")
        .list_of(&["compact", "delete"])
        .synonyms(&[same("log.cleanup.policy")])
        .honoured()
        .doc("What happens to old records: delete whole segments, compact to the newest record of each key, or both."),
    int("compression.gzip.level", "-1")
        .check(Check::RangeOr(1, 9, -1))
        .synonyms(&[same("compression.gzip.level")])
        .honoured()
        .doc("The gzip level when the broker compresses: 1 is fastest, 9 is smallest, -1 is gzip's default."),
    int("compression.lz4.level", "9")
        .range(1, 17)
        .synonyms(&[same("compression.lz4.level")])
        .doc("The lz4 level when the broker compresses.")
        .note("The level has no effect here."),
    string("compression.type", "producer")
        .one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])
        .synonyms(&[same("compression.type")])
        .honoured()
        .doc("The codec in which batches are stored; `producer` keeps what the producer chose."),
    int("compression.zstd.level", "3")
        .range(-131_072, 22)
        .synonyms(&[same("compression.zstd.level")])
        .honoured()
        .doc("The zstd level when the broker compresses."),
    long("delete.retention.ms", "86400000")
        .from(0)
        .synonyms(&[same("log.cleaner.delete.retention.ms")])
        .honoured()
        .doc("How long compaction keeps a tombstone, so that a reader of the whole log sees each deletion."),
    boolean("errors.deadletterqueue.group.enable", "false")
        .honoured().doc("Whether share groups may write records here that they gave up."),
    long("file.delete.delay.ms", "60000")
        .from(0)
        .synonyms(&[same("log.segment.delete.delay.ms")])
        .doc("How long a removed segment's files stay on disk under another name.")
        .note("Here they are removed at once; a fetch that is reading them can finish."),
    long("flush.messages", FOREVER)
        .from(1)
        .synonyms(&[same("log.flush.interval.messages")])
        .honoured()
        .doc("The number of records after which an fsync is forced.")
        .note("With 1 no record is acknowledged before its sync, also with `hanzo.flush.policy=never` and acks=1."),
    long("flush.ms", FOREVER)
        .from(0)
        .synonyms(&[same("log.flush.interval.ms"), same("log.flush.scheduler.interval.ms")])
        .honoured()
        .doc("The time after which an fsync is forced.")
        .note("Exact to a second, and only with `hanzo.flush.policy=never`; the other policies sync sooner."),
    list("follower.replication.throttled.replicas", "")
        .check(Check::ThrottledReplicas)
        .honoured()
        .doc("The follower replicas that are throttled during a reassignment, as partition:broker, or * for all.")
        .note("The rate is each broker's `follower.replication.throttled.rate`."),
    string("hanzo.archive", "off")
        .one_of(&["off", "jsonl"])
        .honoured()
        .doc("Whether committed records are written to the object store as gzip JSON lines.")
        .note("Retention and compaction wait for the archive (docs/archive.md)."),
    long("hanzo.archive.gap.acknowledged", "0")
        .from(0)
        .honoured()
        .doc("Gaps in the archive up to this time, in milliseconds since 1970, are no longer reported."),
    string("hanzo.archive.group", "hanzo-archive")
        .check(Check::NonEmpty)
        .honoured()
        .doc("The group whose committed offsets report the archive's progress."),
    long("hanzo.archive.interval.ms", "300000")
        .from(1)
        .honoured()
        .doc("How long a record waits for others before they are archived as one object."),
    boolean("hanzo.backup.enable", "true")
        .honoured()
        .doc("Whether backups have the topic's records. Without them a restore returns it empty, apart from what is tiered.")
        .note("See docs/backup.md."),
    string("hanzo.dead.letter.topic", "dead_letter")
        .honoured()
        .doc("The dead-letter topic for records that fail validation; {topic} stands for the source topic's name."),
    string("hanzo.dedup.id", "")
        .check(Check::EventId)
        .honoured()
        .doc("Where a record has its event id; a repeat of a key and id is acknowledged and not stored.")
        .note("See docs/deduplication.md."),
    long("hanzo.dedup.window.ms", "600000")
        .from(1000)
        .honoured()
        .doc("How long a partition remembers an event id; at most the local retention time."),
    boolean("hanzo.deletion.protection", "false")
        .honoured()
        .doc("Whether DeleteTopics and DeleteRecords are refused with POLICY_VIOLATION.")
        .note("Retention and compaction still apply."),
    list("hanzo.retention.groups", "")
        .check(Check::Groups)
        .honoured()
        .doc("The groups that must have committed a record before retention deletes it.")
        .note("See docs/retention-groups.md."),
    long("hanzo.retention.groups.max.bytes", "-1")
        .from(-1)
        .honoured()
        .doc("How many bytes beyond its retention each partition keeps for those groups; -1 is no limit, 0 keeps nothing."),
    string("hanzo.validation", "off")
        .one_of(&["off", "reject", "dead_letter"])
        .honoured()
        .doc("Schema validation: reject fails invalid records, dead_letter moves them to the dead-letter topic.")
        .note("See docs/validation.md."),
    string("hanzo.validation.key", "")
        .honoured()
        .doc("The field of the value, such as team_id or /data/team_id, that the record's key must be equal to."),
    string("hanzo.validation.subject", "{topic}-value")
        .honoured()
        .doc("The schema registry subject that the topic's values are validated against."),
    int("index.interval.bytes", "4096")
        .from(0)
        .synonyms(&[same("log.index.interval.bytes")])
        .honoured()
        .doc("How many bytes of records lie between two entries of the offset index."),
    unset("internal.segment.bytes", ConfigType::Int)
        .internal()
        .doc("A segment size below the public minimum, for tests."),
    list("leader.replication.throttled.replicas", "")
        .check(Check::ThrottledReplicas)
        .honoured()
        .doc("The leader replicas that are throttled during a reassignment, as partition:broker, or * for all.")
        .note("The rate is each broker's `leader.replication.throttled.rate`."),
    long("local.retention.bytes", "-2")
        .from(-2)
        .synonyms(&[same("log.local.retention.bytes")])
        .doc("How many bytes stay on local disk once they are in tiered storage; -2 means retention.bytes.")
        .honoured(),
    long("local.retention.ms", "-2")
        .from(-2)
        .synonyms(&[same("log.local.retention.ms")])
        .doc("How long records stay on local disk once they are in tiered storage; -2 means retention.ms.")
        .honoured(),
    long("max.compaction.lag.ms", FOREVER)
        .from(1)
        .synonyms(&[same("log.cleaner.max.compaction.lag.ms")])
        .honoured()
        .doc("The longest that a record may wait for compaction.")
        .note("Its segment is then rolled and compacted regardless of `min.cleanable.dirty.ratio`."),
    int("max.decompressed.message.bytes", "2147483639")
        .range(1, 2_147_483_639)
        .synonyms(&[same("max.decompressed.message.bytes")])
        .honoured()
        .doc("The largest record accepted in a compressed batch, in bytes after it is decompressed.")
        .note("A batch may never have more than 128 MiB after decompression."),
    int("max.message.bytes", "1048588")
        .from(0)
        .synonyms(&[same("message.max.bytes")])
        .honoured()
        .doc("The largest record batch accepted, in bytes after compression."),
    long("message.timestamp.after.max.ms", "3600000")
        .from(0)
        .synonyms(&[same("log.message.timestamp.after.max.ms")])
        .honoured()
        .doc("How far ahead of the broker's clock a record's timestamp may be; not checked with LogAppendTime."),
    long("message.timestamp.before.max.ms", FOREVER)
        .from(0)
        .synonyms(&[same("log.message.timestamp.before.max.ms")])
        .honoured()
        .doc("How far behind the broker's clock a record's timestamp may be; not checked with LogAppendTime."),
    string("message.timestamp.type", "CreateTime")
        .one_of(&["CreateTime", "LogAppendTime"])
        .synonyms(&[same("log.message.timestamp.type")])
        .honoured()
        .doc("Whether a record's timestamp is set by the producer (CreateTime) or by the broker (LogAppendTime)."),
    double("min.cleanable.dirty.ratio", "0.5")
        .check(Check::Between(0.0, 1.0))
        .synonyms(&[same("log.cleaner.min.cleanable.ratio")])
        .honoured()
        .doc("The fraction of a log that must be uncompacted before it is compacted again."),
    long("min.compaction.lag.ms", "0")
        .from(0)
        .synonyms(&[same("log.cleaner.min.compaction.lag.ms")])
        .honoured()
        .doc("The shortest time that a record stays uncompacted.")
        .note("Counted from the record's timestamp."),
    int("min.insync.replicas", "1")
        .from(1)
        .synonyms(&[same("min.insync.replicas")])
        .honoured()
        .doc("How many replicas must be in sync for a produce request with acks=all to be accepted.")
        .note("Never more than the partition has. Unless the broker sets it, 2 for a partition with three or more replicas."),
    boolean("preallocate", "false")
        .synonyms(&[same("log.preallocate")])
        .doc("Whether segment files are preallocated.")
        .note("Here segment files grow as they are written."),
    long("remote.copy.lag.bytes", "-1")
        .from(-1)
        .synonyms(&[same("log.remote.copy.lag.bytes")])
        .doc("A closed segment is uploaded once this many bytes follow it; -1 means local.retention.bytes.")
        .honoured(),
    long("remote.copy.lag.ms", "0")
        .from(-1)
        .synonyms(&[same("log.remote.copy.lag.ms")])
        .doc("A closed segment is uploaded once its newest record is this old; -1 means local.retention.ms.")
        .honoured(),
    boolean("remote.log.copy.disable", "false")
        .doc("Whether a topic with tiered storage stops copying to it and only reads from it.")
        .honoured(),
    boolean("remote.log.delete.on.disable", "false")
        .doc("Whether turning tiered storage off for a topic deletes what it has there.")
        .honoured(),
    boolean("remote.storage.enable", "false")
        .doc("Whether the topic's closed segments move to tiered storage.")
        .honoured()
        .note("Needs `remote.log.storage.system.enable`, and is refused for compacted topics."),
    long("retention.bytes", "-1")
        .synonyms(&[same("log.retention.bytes")])
        .honoured()
        .doc("How large a partition may grow before its oldest segments are deleted; -1 is no limit."),
    long("retention.ms", "604800000")
        .from(-1)
        .synonyms(&[same("log.retention.ms"), minutes("log.retention.minutes"), hours("log.retention.hours")])
        .honoured()
        .doc("How long records are kept before their segment is deleted; -1 is forever."),
    int("segment.bytes", "1073741824")
        .from(1_048_576)
        .synonyms(&[same("log.segment.bytes")])
        .honoured()
        .doc("The size at which a new segment is rolled."),
    int("segment.index.bytes", "10485760")
        .from(4)
        .synonyms(&[same("log.index.size.max.bytes")])
        .honoured()
        .doc("The index size at which a new segment is rolled."),
    long("segment.jitter.ms", "0")
        .from(0)
        .synonyms(&[same("log.roll.jitter.ms"), hours("log.roll.jitter.hours")])
        .honoured()
        .doc("The maximum random jitter subtracted from segment.ms, so that segments do not all roll at once."),
    long("segment.ms", "604800000")
        .from(1)
        .synonyms(&[same("log.roll.ms"), hours("log.roll.hours")])
        .honoured()
        .doc("The time after which a new segment is rolled, even if the active one is not full."),
    boolean("unclean.leader.election.enable", "false")
        .synonyms(&[same("unclean.leader.election.enable")])
        .honoured()
        .doc("Whether an out-of-sync replica may be elected leader as a last resort, which may lose records.")
        .note("When it is turned on for a partition that has no leader, `hanzo-stream cluster elect-leaders --unclean` gives it one."),
];
