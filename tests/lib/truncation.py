"""Tells a truncated log from a false report of librdkafka 2.16.

After a leader change the client asks where its epoch ended. If a Fetch response and a metadata update arrive before that response, it
compares the old epoch's end with its position in the new epoch. It then stops with `auto.offset.reset=error`, and otherwise rewinds.
"""

import re

from confluent_kafka import Consumer, Message, TopicPartition

from lib.router import Partition, Router

_REPORT = re.compile(r"log truncation detected at offset (\d+) \(leader epoch (\d+)\): .* \(offset leader epoch (\d+)\)")


def resume_unless_truncated(consumer: Consumer, report: Message, router: Router) -> bool:
    """Whether the leader has all that the consumer has read, in the same epoch. If so, the consumer continues where it stopped."""
    found = _REPORT.search(report.error().str())
    if found is None:
        return False
    offset, epoch, compared_epoch = map(int, found.groups())
    if compared_epoch >= epoch:
        return False
    partition = Partition(report.topic(), report.partition())
    row = {"partition": partition.number, "current_leader_epoch": -1, "leader_epoch": epoch}
    topics = [{"topic": partition.topic, "partitions": [row]}]
    end = router.query(lambda: router.ask(partition, "OffsetForLeaderEpoch", 3, replica_id=-1, topics=topics).topics[0].partitions[0])
    if end.leader_epoch != epoch or end.end_offset < offset:
        return False
    consumer.incremental_unassign([TopicPartition(*partition)])
    consumer.incremental_assign([TopicPartition(*partition, offset, leader_epoch=epoch)])
    return True
