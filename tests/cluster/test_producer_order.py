"""No batch of an idempotent producer overtakes one that got a retriable error, whatever the source of the error."""

import json
import random

import pytest
from confluent_kafka import Producer

from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.produce import fetch, offset_for, produce
from lib.rest import Rest
from lib.wire import Connection

CORRUPT_MESSAGE, UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER, KAFKA_STORAGE_ERROR = 2, 3, 6, 56
OUT_OF_ORDER_SEQUENCE_NUMBER = 45

pytestmark = pytest.mark.timeout(180)


def batch(sequence: int, producer_id: int = 7_000) -> bytes:
    return Batch([b"record %d" % sequence], producer_id=producer_id, producer_epoch=0, base_sequence=sequence).encode()


def wait_until_leading(connection: Connection, topic: str) -> None:
    wait_for(lambda: offset_for(connection, topic, -1).error_code == 0, 30, "the broker leads")


def check_retry_in_order(connection: Connection, topic: str, rejected: int, error: int) -> None:
    """The cause has passed when the next batch arrives."""
    assert produce(connection, topic, batch(rejected + 1)).error_code == error
    retried = [produce(connection, topic, batch(sequence)) for sequence in (rejected, rejected + 1)]
    assert [(response.error_code, response.base_offset) for response in retried] == [(0, rejected), (0, rejected + 1)]


def test_a_broker_that_is_just_becoming_leader_with_many_new_producers(shared_cluster, topic_name):
    cluster, others = shared_cluster, range(150)
    topic = cluster.create_topic(topic_name(), 1)
    cluster.wait_until_in_sync(topic)
    follower = cluster.leader_of(topic) % 3 + 1
    with Connection(cluster.brokers[follower].bootstrap, timeout=60) as connection:
        assert {produce(connection, topic, batch(0, producer)).error_code for producer in (*others, 7_000)} == {NOT_LEADER_OR_FOLLOWER}
        cluster.lead(topic, follower)
        wait_until_leading(connection, topic)
        check_retry_in_order(connection, topic, 0, NOT_LEADER_OR_FOLLOWER)


def test_a_leader_that_does_not_know_the_topic_yet(shared_cluster, topic_name):
    cluster, topic = shared_cluster, topic_name()
    for broker in cluster.brokers.values():
        with Connection(broker.bootstrap, timeout=60) as connection:
            assert produce(connection, topic, batch(0)).error_code == UNKNOWN_TOPIC_OR_PARTITION
    cluster.create_topic(topic, 1)
    cluster.wait_until_in_sync(topic)
    with Connection(cluster.brokers[cluster.leader_of(topic)].bootstrap, timeout=60) as connection:
        wait_until_leading(connection, topic)
        check_retry_in_order(connection, topic, 0, NOT_LEADER_OR_FOLLOWER)


def test_a_batch_that_was_damaged_in_transit(shared_cluster, topic_name):
    cluster = shared_cluster
    topic = cluster.create_topic(topic_name(), 1)
    cluster.wait_until_in_sync(topic)
    with Connection(cluster.brokers[cluster.leader_of(topic)].bootstrap, timeout=60) as connection:
        # First of a new producer, then of a running one.
        for sequence in (0, 2):
            assert produce(connection, topic, batch(sequence).replace(b"record", b"rec0rd")).error_code == CORRUPT_MESSAGE
            check_retry_in_order(connection, topic, sequence, KAFKA_STORAGE_ERROR)


@pytest.mark.parametrize("error", [CORRUPT_MESSAGE, UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER])
def test_a_retry_of_the_later_batch_gives_up_the_rejected_one(shared_cluster, topic_name, error):
    cluster, topic = shared_cluster, topic_name()

    def create_with_leader(leader: int) -> None:
        cluster.create_topic(topic, 1)
        cluster.wait_until_in_sync(topic)
        cluster.lead(topic, leader)

    with cluster.connect(1) as connection, cluster.connect(1) as other:
        if error != UNKNOWN_TOPIC_OR_PARTITION:
            create_with_leader(1 if error == CORRUPT_MESSAGE else 2)
        assert produce(connection, topic, batch(0).replace(b"record", b"rec0rd")).error_code == error
        if error == UNKNOWN_TOPIC_OR_PARTITION:
            create_with_leader(1)
        cluster.lead(topic, 1)
        wait_until_leading(connection, topic)

        # Only a repetition on one connection counts.
        assert [produce(each, topic, batch(1)).error_code == 0 for each in (other, connection, connection)] == [False, False, True]

        # Now the log knows the producer, and accepts no gap in its sequence.
        assert produce(connection, topic, batch(2).replace(b"record", b"rec0rd")).error_code == CORRUPT_MESSAGE
        assert [produce(connection, topic, batch(3)).error_code for _ in range(2)] == [KAFKA_STORAGE_ERROR, OUT_OF_ORDER_SEQUENCE_NUMBER]


def test_librdkafka_loses_nothing_while_a_dead_letter_cannot_be_written(own_cluster, topic_name):
    cluster = own_cluster(count=1)
    cluster.start()
    broker = cluster.brokers[1]
    # Its segments are too small for the dead letter.
    letters = cluster.create_topic(topic_name("letters"), 1, 1, {"segment.bytes": str(1 << 20)})
    rules = {"hanzo.validation": "dead_letter", "hanzo.dead.letter.topic": letters, "max.message.bytes": str(4 << 20)}
    topic = cluster.create_topic(topic_name(), 1, 1, rules)
    Rest(broker.registry).register(f"{topic}-value", {"type": "object"})

    settings = {"enable.idempotence": True, "batch.num.messages": 2, "batch.size": 4 << 20, "message.max.bytes": 4 << 20, "linger.ms": 200}
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0, **settings})
    values, errors = [json.dumps({"number": number}).encode() for number in range(90)], []
    for value in (b"x" + random.Random(5).randbytes(1_100_000), *values):
        producer.produce(topic, value, partition=0, on_delivery=lambda error, _: errors.append(error))
    wait_for(lambda: any("dead letters cannot be written" in line for line in broker.log_lines()), 60, "the first batch is rejected")
    cluster.command("topics", "alter", letters, "--config", f"segment.bytes={16 << 20}")
    assert producer.flush(60) == 0 and errors == [None] * 91

    with Connection(broker.bootstrap, timeout=60) as connection:
        stored = b"".join(found.records for found in read_batches(fetch(connection, topic, 0).records))
    assert [stored.count(value) for value in values] == [1] * 90
    assert sorted(values, key=stored.index) == values
