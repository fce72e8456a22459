"""Reads an archive from the object store, and what a test needs around it."""

import gzip
import json
from contextlib import suppress

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition

from lib.broker import wait_for
from lib.object_store import ObjectStore
from lib.production import Deployment

ARCHIVED = {"hanzo.archive": "jsonl", "hanzo.archive.interval.ms": "100"}
FIELDS = ["topic", "topic_id", "partition", "offset", "timestamp", "key", "key_base64", "value", "value_base64", "headers"]


def archived(store: ObjectStore, topic: str, prefix: str = "archive/") -> list[dict]:
    """Every line of a topic, by partition and offset. Checks the objects' names, and that no record is there twice."""
    lines = []
    for key in store.keys(f"{prefix}{topic}/"):
        if not key.endswith(".jsonl.gz"):  # a file that is still being written
            continue
        rows = [json.loads(line) for line in gzip.decompress(store.read(key)).splitlines()]
        first = rows[0]
        name = f"{first['topic_id']}-{first['partition']}-{first['offset']:020}.jsonl.gz"
        assert key == f"{prefix}{topic}/date={first['timestamp'][:10]}/{name}"
        assert all(list(row) == FIELDS for row in rows), key
        lines += rows
    places = [(line["topic_id"], line["partition"], line["offset"]) for line in lines]
    assert len(places) == len(set(places)), "a record is archived twice"
    return sorted(lines, key=lambda line: (line["partition"], line["offset"]))


def wait_for_archived(store: ObjectStore, topic: str, count: int, prefix: str = "archive/") -> list[dict]:
    def complete() -> list[dict] | None:
        lines = archived(store, topic, prefix)
        return lines if len(lines) >= count else None

    return wait_for(complete, 120, lambda: f"{count} records of {topic} are archived, not {len(archived(store, topic, prefix))}", every=0.2)


def values(lines: list[dict]) -> list[str]:
    return [line["value"] for line in lines]


def send(deployment: Deployment, topic: str, records: list, broker: int | None = None, **fields) -> None:
    """Produces values, or dictionaries of arguments for `produce`, and waits for their acknowledgements."""
    errors = []
    producer = Producer({**deployment.client(broker=broker), "enable.idempotence": True, "log_level": 0})
    for record in records:
        arguments = record if isinstance(record, dict) else {"value": record}
        producer.produce(topic, on_delivery=lambda error, _: errors.append(error), **fields, **arguments)
    assert producer.flush(120) == 0
    assert errors == [None] * len(records)


def group_offset(deployment: Deployment, topic: str, group: str = "hanzo-archive", partition: int = 0) -> int:
    """Negative if the group has none."""
    admin = deployment.admin()
    result = admin.list_consumer_group_offsets(
        [ConsumerGroupTopicPartitions(group, [TopicPartition(topic, partition)])], request_timeout=60
    )
    return result[group].result(90).topic_partitions[0].offset


def wait_for_group_offset(deployment: Deployment, topic: str, offset: int, group: str = "hanzo-archive", partition: int = 0) -> None:
    def is_there() -> bool:
        with suppress(KafkaException):  # the coordinator is loading
            return group_offset(deployment, topic, group, partition) == offset
        return False

    wait_for(is_there, 90, f"{group} is at {offset} in {topic}-{partition}", every=0.2)


def join(deployment: Deployment, group: str, topic: str, protocol: str = "classic") -> Consumer:
    """A member of the group that commits nothing. The caller closes it."""
    consumer = Consumer({**deployment.client(), "group.id": group, "group.protocol": protocol, "enable.auto.commit": False, "log_level": 0})
    consumer.subscribe([topic])
    wait_for(lambda: (consumer.poll(0.05), consumer.assignment())[1], 90, f"a consumer has joined {group}")
    return consumer
