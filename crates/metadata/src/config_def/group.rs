//! Keys of a group (KIP-848, KIP-932, KIP-1071).

use super::key::{Check, ConfigKey, ConfigType, boolean, int, list, long, same, string, unset};

pub(super) static KEYS: &[ConfigKey] = &[
    int("consumer.assignment.interval.ms", "1000")
        .from(0)
        .synonyms(&[same("group.consumer.assignment.interval.ms")])
        .honoured()
        .doc("The shortest time between two assignments that the broker computes for the group."),
    boolean("consumer.assignor.offload.enable", "true")
        .synonyms(&[same("group.consumer.assignor.offload.enable")])
        .internal()
        .honoured()
        .doc("Whether the group's assignments are computed on a thread of their own."),
    int("consumer.heartbeat.interval.ms", "5000")
        .from(1)
        .synonyms(&[same("group.consumer.heartbeat.interval.ms")])
        .honoured()
        .doc("How often members of the group send a heartbeat."),
    int("consumer.session.timeout.ms", "45000")
        .from(1)
        .synonyms(&[same("group.consumer.session.timeout.ms")])
        .honoured()
        .doc("The session timeout of the group's members."),
    boolean("errors.deadletterqueue.copy.record.enable", "false")
        .honoured()
        .doc("Whether a record that the share group gave up is copied with its key and value."),
    string("errors.deadletterqueue.topic.name", "")
        .honoured()
        .doc("The topic for records that the share group gave up; empty is none."),
    int("hanzo.share.delivery.max.records", "0").from(0).honoured().doc(
        "How many records one fetch of the share group locks at most, whatever its client requests; 0 is no limit.",
    ),
    boolean("hanzo.share.drop.at.limit", "false").honoured().doc(
        "Whether a share group without a dead-letter topic drops a record at its delivery limit, as in Kafka. The default is true if a limit is set.",
    ),
    int("hanzo.share.retry.backoff.max.ms", "300000")
        .from(0)
        .honoured()
        .doc("The limit up to which the share group's retry backoff doubles."),
    int("hanzo.share.retry.backoff.ms", "1000").from(0).honoured().doc(
        "How long a record of the share group waits after its first failed delivery; it doubles with each further one.",
    ),
    int("share.assignment.interval.ms", "1000")
        .from(0)
        .synonyms(&[same("group.share.assignment.interval.ms")])
        .honoured()
        .doc("The shortest time between two assignments that the broker computes for the share group."),
    boolean("share.assignor.offload.enable", "true")
        .synonyms(&[same("group.share.assignor.offload.enable")])
        .internal()
        .doc("Whether the share group's assignments are computed on a thread of their own."),
    string("share.auto.offset.reset", "latest")
        .check(Check::OffsetReset)
        .honoured()
        .doc("Where a share group begins in a partition it has not read: latest, earliest, or a time ago."),
    int("share.delivery.count.limit", "5")
        .from(2)
        .synonyms(&[same("group.share.delivery.count.limit")])
        .honoured()
        .doc("How often a record is delivered before it becomes a dead letter. Without a dead-letter topic, only a limit that is set drops it."),
    int("share.heartbeat.interval.ms", "5000")
        .from(1)
        .synonyms(&[same("group.share.heartbeat.interval.ms")])
        .honoured()
        .doc("How often members of the share group send a heartbeat."),
    string("share.isolation.level", "read_committed")
        .one_of(&["read_committed", "read_uncommitted"])
        .honoured()
        .doc("Whether the share group sees records of transactions that are not committed.")
        .note("Kafka's default is read_uncommitted."),
    int("share.partition.max.record.locks", "2000")
        .from(100)
        .synonyms(&[same("group.share.partition.max.record.locks")])
        .honoured()
        .doc("How many records of one partition the share group may have in flight at a time."),
    int("share.record.lock.duration.ms", "30000")
        .from(1000)
        .synonyms(&[same("group.share.record.lock.duration.ms")])
        .honoured()
        .doc("How long a record is delivered before the share group may hand it to another member."),
    boolean("share.renew.acknowledge.enable", "true")
        .honoured()
        .doc("Whether members of the share group may request more time with a record."),
    int("share.session.timeout.ms", "45000")
        .from(1)
        .synonyms(&[same("group.share.session.timeout.ms")])
        .honoured()
        .doc("The session timeout of the share group's members."),
    long("streams.acceptable.recovery.lag", "10000")
        .from(0)
        .synonyms(&[same("group.streams.acceptable.recovery.lag")])
        .internal()
        .doc("How far a copy of a task's state may be behind and still take over the task."),
    int("streams.assignment.interval.ms", "1000")
        .from(0)
        .synonyms(&[same("group.streams.assignment.interval.ms")])
        .honoured()
        .doc("The shortest time between two assignments that the broker computes for the streams group."),
    unset("streams.assignor.name", ConfigType::String)
        .honoured()
        .doc("How the broker assigns tasks to the streams group; only sticky exists."),
    boolean("streams.assignor.offload.enable", "true")
        .synonyms(&[same("group.streams.assignor.offload.enable")])
        .internal()
        .doc("Whether the streams group's assignments are computed on a thread of their own."),
    int("streams.heartbeat.interval.ms", "5000")
        .from(1)
        .synonyms(&[same("group.streams.heartbeat.interval.ms")])
        .honoured()
        .doc("How often members of the streams group send a heartbeat."),
    int("streams.initial.rebalance.delay.ms", "3000")
        .from(0)
        .synonyms(&[same("group.streams.initial.rebalance.delay.ms")])
        .honoured()
        .doc("How long an empty streams group waits for more members before it assigns tasks."),
    int("streams.num.standby.replicas", "0")
        .from(0)
        .synonyms(&[same("group.streams.num.standby.replicas")])
        .honoured()
        .doc("How many standby replicas of each task's state the streams group keeps."),
    int("streams.num.warmup.replicas", "2")
        .from(0)
        .synonyms(&[same("group.streams.num.warmup.replicas")])
        .internal()
        .doc("How many copies of state the streams group builds at a time before it moves tasks."),
    list("streams.rack.aware.assignment.tags", "")
        .synonyms(&[same("group.streams.rack.aware.assignment.tags")])
        .low()
        .doc("Tags of clients over whose values the standby replicas of a task are spread."),
    int("streams.session.timeout.ms", "45000")
        .from(1)
        .synonyms(&[same("group.streams.session.timeout.ms")])
        .honoured()
        .doc("The session timeout of the streams group's members."),
    int("streams.task.offset.interval.ms", "60000")
        .from(1)
        .synonyms(&[same("group.streams.task.offset.interval.ms")])
        .internal()
        .honoured()
        .doc("How often members of the streams group report how far their tasks' state is."),
];
