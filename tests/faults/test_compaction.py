"""Compaction takes nothing that a topic still wants, and brings nothing back that was deleted, however little memory it has."""

import re
import time

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from lib.admin import create_topic
from lib.broker import Broker, release_binary, wait_for
from lib.commands import run

MINUTE_MS = 60_000
DAY_MS = 24 * 60 * MINUTE_MS
RECORDS = 30
KEYS = 200
# Compactions that twice as many records take at least, some twenty at a time.
PASSES_MIN = 10


@pytest.fixture
def broker(request, own_broker) -> Broker:
    if request.config.getoption("--kafka"):
        pytest.skip("waits for this broker's log lines")
    # Memory for the keys of some twenty records at a time.
    broker = own_broker({"log.cleaner.backoff.ms": "50", "log.cleaner.dedupe.buffer.size": "1000"})
    broker.start()
    return broker


def compacted(broker: Broker, name: str, **config: str) -> str:
    """A topic whose every record closes the segment before it, if the two are a second apart."""
    return create_topic(broker.bootstrap, name, **{"cleanup_policy": "compact", "segment_ms": "1000", "min_cleanable_dirty_ratio": "0", **config})


def send(broker: Broker, topic: str, records: list[tuple[bytes, bytes | None, int]]) -> None:
    # Pipelined batches may be written together, and a segment is rolled only between writes.
    one_by_one = {"linger.ms": 0, "batch.num.messages": 1, "max.in.flight": 1}
    producer = Producer({"bootstrap.servers": broker.bootstrap, "acks": "all", "log_level": 0, **one_by_one})
    failed = []
    for key, value, timestamp in records:
        producer.produce(topic, value, key, timestamp=timestamp, on_delivery=lambda error, _: failed.append(error) if error else None)
    assert producer.flush(180) == 0 and not failed


def read(broker: Broker, topic: str) -> list[tuple[bytes, bytes | None]]:
    consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "reads", "enable.partition.eof": True, "log_level": 0})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    found = []
    while True:
        message = consumer.poll(60)
        assert message is not None, "neither a record nor the end"
        if message.error():
            consumer.close()
            return found
        found.append((message.key(), message.value()))


def compactions(broker: Broker, topic: str) -> int:
    return sum(bool(re.search(rf"compacted .*partition={topic}-0", line)) for line in broker.log_lines())


def a_look_at_all_topics(broker: Broker, topic: str) -> None:
    """Waits until the cleaner has compacted this topic twice: between the two it has looked at every other one."""
    now = time.time_ns() // 1_000_000
    for first in (now - 20_000, now - 10_000):
        before = compactions(broker, topic)
        send(broker, topic, [(b"key", b"%d" % number, first + number * 2_000) for number in range(5)])
        wait_for(lambda: compactions(broker, topic) > before, 30, "a compaction")  # noqa: B023


def alter(broker: Broker, *arguments: str) -> None:
    run([release_binary(), "configs", "alter", "--bootstrap-server", broker.bootstrap, *arguments])


def test_records_are_compacted_neither_too_early_nor_too_late(broker, topic_name):
    now = time.time_ns() // 1_000_000
    one_key = [(b"key", b"%d" % number, now - MINUTE_MS + number * 2_000) for number in range(RECORDS)]
    looked_at = compacted(broker, topic_name("looked-at"))
    young = compacted(broker, topic_name("young"), min_compaction_lag_ms=str(DAY_MS))
    of_all = compacted(broker, topic_name("of-all"))
    # All of it fits into one segment, and nothing comes after it.
    large = {"segment_ms": str(DAY_MS), "min_cleanable_dirty_ratio": "1"}
    waiting = compacted(broker, topic_name("waiting"), **large)
    overdue = compacted(broker, topic_name("overdue"), max_compaction_lag_ms="10000", **large)
    alter(broker, "--all-brokers", "--set", f"log.cleaner.min.compaction.lag.ms={DAY_MS}")
    alter(broker, "--topic", looked_at, "--set", "min.compaction.lag.ms=0")
    for topic in (young, of_all, waiting):
        send(broker, topic, one_key)
    alter(broker, "--topic", overdue, "--set", "min.compaction.lag.ms=0")
    send(broker, overdue, one_key)
    a_look_at_all_topics(broker, looked_at)
    for topic in (young, of_all, waiting):
        assert len(read(broker, topic)) == RECORDS, topic
    wait_for(lambda: read(broker, overdue) == [(b"key", b"%d" % (RECORDS - 1))], 30, lambda: f"{len(read(broker, overdue))} records are left")

    # Both defaults of all topics and a topic's own value are taken while the broker runs.
    alter(broker, "--all-brokers", "--delete", "log.cleaner.min.compaction.lag.ms")
    wait_for(lambda: len(read(broker, of_all)) < 5, 30, "the records that waited for the broker's setting")
    assert len(read(broker, young)) == RECORDS
    alter(broker, "--topic", young, "--set", "min.compaction.lag.ms=1000")
    wait_for(lambda: len(read(broker, young)) < 5, 30, "the records that waited for the topic's setting")


def test_deleted_keys_do_not_come_back_when_there_is_little_memory(broker, topic_name):
    """There is memory for a tenth of the keys, tombstones may go at once, and the broker is killed in between."""
    topic = compacted(broker, topic_name(), delete_retention_ms="0")
    start = time.time_ns() // 1_000_000 - 10 * MINUTE_MS
    keys = [b"key %d" % number for number in range(KEYS)]
    records = [*((key, b"value") for key in keys), *((key, None) for key in keys), (b"last", b"value"), (b"end", b"value")]
    # The cleaner would keep up with the producer, and have nothing left to be interrupted in.
    alter(broker, "--topic", topic, "--set", f"min.compaction.lag.ms={DAY_MS}")
    # A segment for every ten or so.
    send(broker, topic, [(key, value, start + number * 100) for number, (key, value) in enumerate(records)])
    alter(broker, "--topic", topic, "--delete", "min.compaction.lag.ms")
    before = 0
    for ends in (broker.kill, broker.stop):
        # If this test was held up, the cleaner has finished.
        wait_for(lambda: compactions(broker, topic) >= before + 3 or before >= PASSES_MIN, 60, "some compactions")  # noqa: B023
        ends()
        before = compactions(broker, topic)
        broker.start()
    wait_for(lambda: len(read(broker, topic)) < KEYS / 2, 60, lambda: f"{len(read(broker, topic))} records are left")
    # A reader can get a value, and then miss its tombstone, which may go at once. The next read then differs.
    latest = dict(wait_for(lambda: (found := read(broker, topic)) == read(broker, topic) and found, 60, "two equal reads"))
    assert {key for key, value in latest.items() if value is not None} == {b"last", b"end"}
