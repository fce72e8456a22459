"""Where this broker refuses or delays a request and Kafka does not (docs/protocol.md), a client that gives up can go on afterwards.

The wait after a retriable error is in clients/test_limited_retries.py, and the repeated EndTxn in clients/test_end_txn_guard.py.
"""

from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from lib import isolation, strace
from lib.broker import wait_for
from lib.production import OneNode, deployed
from lib.vitals import MIB

SECONDS = 60
SETTINGS = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1", "offsets.topic.segment.bytes": str(MIB)}
SETTINGS |= {"offset.metadata.max.bytes": "30000", "hanzo.disk.timeout.ms": "0"}


@pytest.fixture(scope="module")
def node(request, tmp_path_factory):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("tests this broker's own differences")
    with deployed(OneNode(tmp_path_factory.mktemp("node"), SETTINGS)) as node:
        node.start()
        yield node


def producer_of(bootstrap: str, settings: dict | None = None) -> Producer:
    """The standard's producer."""
    standard = {"enable.idempotence": True, "retries": 3, "compression.type": "lz4"}
    return Producer({"bootstrap.servers": bootstrap, "log_level": 0} | standard | (settings or {}))


def send(producer: Producer, topic: str, value: bytes) -> int:
    errors = []
    producer.produce(topic, value, partition=0, on_delivery=lambda error, _: errors.append(error.code() if error else 0))
    assert producer.flush(SECONDS) == 0
    return errors[0]


def rejecting_topic(node: OneNode, name: str) -> str:
    node.rest().register(f"{name}-value", {"type": "integer"})
    return node.create_topic(name, config={"hanzo.validation": "reject"})


def commit_transaction(producer: Producer, topic: str, value: bytes) -> None:
    producer.begin_transaction()
    assert send(producer, topic, value) == 0
    producer.commit_transaction(SECONDS)


def committed_values(node: OneNode, topic: str) -> list[str]:
    isolation.wait_until_stable(node.client(), topic)
    return isolation.values(node.client(), topic)


def test_a_producer_goes_on_after_each_final_refusal(node):
    topic = rejecting_topic(node, "refusals")
    node.wait_for_coordinator("any")
    producer = producer_of(node.bootstrap, {"message.max.bytes": 200 * MIB})
    refusals = [
        (topic, b"no number", KafkaError.INVALID_RECORD),
        (topic, bytes(129 * MIB), KafkaError.MSG_SIZE_TOO_LARGE),
        ("__consumer_offsets", b"0", KafkaError.TOPIC_EXCEPTION),
    ]

    for number, (target, value, error) in enumerate(refusals):
        assert send(producer, target, value) == error
        assert send(producer, topic, b"%d" % number) == 0
    assert committed_values(node, topic) == ["0", "1", "2"]


def test_a_producer_goes_on_after_an_fsync_has_outlasted_its_retries(node, tmp_path):
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)
    topic = node.create_topic("slow")
    producer = producer_of(node.bootstrap, {"delivery.timeout.ms": 3000, "socket.timeout.ms": 1000})
    attempts = iter(range(1000))
    acknowledged = []

    def is_stored() -> bool:
        value = str(next(attempts))
        if send(producer, topic, value.encode()) == 0:
            acknowledged.append(value)
        return value in acknowledged

    wait_for(is_stored, SECONDS, "a first record")
    with strace.Injected(node.brokers[1].pid, tmp_path, "fdatasync,fsync,syncfs:delay_enter=120s"):
        assert not is_stored()
    # Well within the minute for which later batches would wait for the one that was given up.
    wait_for(is_stored, 30, "the producer has resumed")

    stored = committed_values(node, topic)
    assert stored == sorted(set(stored), key=int)
    assert set(acknowledged) <= set(stored)


def test_a_producer_starts_with_more_new_topics_than_one_request_creates(node):
    producer = producer_of(node.bootstrap)
    errors = []
    for number in range(120):
        producer.produce(f"new-{number}", b"first", on_delivery=lambda error, _: errors.append(error))

    assert producer.flush(SECONDS) == 0
    assert errors == [None] * 120


def test_transactions_follow_each_other_and_a_refused_one(node):
    topic = rejecting_topic(node, "payments")
    producer = producer_of(node.bootstrap, {"transactional.id": "payer"})
    producer.init_transactions(SECONDS)

    # The partition then has only this producer's marker, so it knows no sequence that could be skipped.
    producer.begin_transaction()
    assert send(producer, topic, b"no number") == KafkaError.INVALID_RECORD
    producer.abort_transaction(SECONDS)
    commit_transaction(producer, topic, b"0")

    for target in (topic, "_schemas"):
        producer.begin_transaction()
        assert send(producer, target, b"no number") == KafkaError.INVALID_RECORD
        producer.abort_transaction(SECONDS)

    # librdkafka has skipped the refused batch's sequence, and bumps its epoch only after this error, with Kafka too.
    producer.begin_transaction()
    producer.produce(topic, b"-1")
    with pytest.raises(KafkaException, match="OUT_OF_ORDER_SEQUENCE_NUMBER"):
        producer.commit_transaction(SECONDS)
    producer.abort_transaction(SECONDS)

    # Each begins while the markers of the last one are written.
    for number in range(1, 20):
        commit_transaction(producer, topic, b"%d" % number)
    assert committed_values(node, topic) == [str(number) for number in range(20)]


def test_a_consumer_commits_after_a_commit_that_was_too_large(node):
    topic = node.create_topic("wide", 40)
    node.wait_for_coordinator("wordy")
    with closing(Consumer(node.client() | {"group.id": "wordy", "log_level": 0})) as consumer:
        with pytest.raises(KafkaException, match="INVALID_COMMIT_OFFSET_SIZE"):
            consumer.commit(offsets=[TopicPartition(topic, index, 1, "x" * 29_000) for index in range(40)], asynchronous=False)

        consumer.commit(offsets=[TopicPartition(topic, 0, 2)], asynchronous=False)
        assert consumer.committed([TopicPartition(topic, 0)], SECONDS)[0].offset == 2


def test_clients_leave_a_leader_that_has_become_a_follower(own_cluster):
    cluster = own_cluster(count=2)
    cluster.start()
    topic = cluster.create_topic("moving", 1, replicas=2)
    producer = producer_of(cluster.bootstrap)

    with closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        for leader in (1, 2, 1):
            cluster.lead(topic, leader)
            assert send(producer, topic, b"%d" % leader) == 0
            assert consumer.poll(SECONDS).value() == b"%d" % leader
