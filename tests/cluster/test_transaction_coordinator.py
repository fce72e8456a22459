"""The transaction coordinator across restarts, failovers and growth, and its configuration."""

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from lib import costly
from lib.broker import wait_for
from lib.router import Partition, Router, error_name
from lib.transactional import TransactionalProducer
from lib.vitals import MIB, Vitals
from lib.wire import Connection, framed, request_header
from lib.workload import CLIENT

SECONDS = 60
INIT_PRODUCER_ID = 22
STATE_TOPIC = "__transaction_state"
FEW_PARTITIONS = {"transaction.state.log.num.partitions": "3", "offsets.topic.num.partitions": "3"}


def new_producer(deployment, transactional_id: str) -> Producer:
    settings = {"transactional.id": transactional_id, "transaction.timeout.ms": 600_000}
    producer = Producer({**CLIENT, **deployment.client(), **settings})
    producer.init_transactions(SECONDS)
    return producer


def begin(producer: Producer, topic: str, value: str, consumer: Consumer, offset: int) -> None:
    """Leaves a transaction open, with a record in both partitions and an offset."""
    producer.begin_transaction()
    for partition in (0, 1):
        producer.produce(topic, value, partition=partition)
    producer.send_offsets_to_transaction([TopicPartition(topic, 0, offset)], consumer.consumer_group_metadata(), SECONDS)
    assert producer.flush(SECONDS) == 0


def read_until(consumer: Consumer, topic: str, last: str) -> list[list[str]]:
    values = [[], []]
    consumer.assign([TopicPartition(topic, partition, 0) for partition in (0, 1)])

    def has_last() -> bool:
        for message in consumer.consume(100, 0.1):
            if not message.error():
                values[message.partition()].append(message.value().decode())
        return all(last in partition for partition in values)

    wait_for(has_last, SECONDS, lambda: f"{last!r} is read, after {values}")
    return values


def test_transactions_commit_abort_and_outlive_every_broker(own_deployment):
    deployment = own_deployment(FEW_PARTITIONS)
    deployment.start()
    topic = deployment.create_topic("payments", 2)
    settings = {"group.id": "billing", "isolation.level": "read_committed", "enable.auto.commit": False}
    consumer = Consumer({**CLIENT, **deployment.client(), **settings})
    survivor, zombie = new_producer(deployment, "survivor"), new_producer(deployment, "replaced")
    begin(survivor, topic, "committed", consumer, 1)
    survivor.commit_transaction(SECONDS)
    begin(survivor, topic, "aborted", consumer, 2)
    survivor.abort_transaction(SECONDS)
    begin(survivor, topic, "open at the crash", consumer, 3)
    begin(zombie, topic, "fenced", consumer, 4)

    deployment.kill()
    deployment.start()
    survivor.commit_transaction(SECONDS)
    new_producer(deployment, "replaced")
    with pytest.raises(KafkaException) as refusal:
        zombie.commit_transaction(SECONDS)
    assert refusal.value.args[0].code() == KafkaError._FENCED
    survivor.begin_transaction()
    for partition in (0, 1):
        survivor.produce(topic, "last", partition=partition)
    survivor.commit_transaction(SECONDS)

    assert read_until(consumer, topic, "last") == [["committed", "open at the crash", "last"]] * 2
    assert consumer.committed([TopicPartition(topic, 0)], SECONDS)[0].offset == 3
    consumer.close()


def test_the_next_coordinator_completes_a_commit_whose_partition_was_offline(own_production):
    cluster = own_production(FEW_PARTITIONS)
    cluster.start()
    with Router(cluster.connect, [1, 2, 3]) as router:
        topic = {"name": "alone", "num_partitions": -1, "replication_factor": -1, "configs": []}
        topic["assignments"] = [{"partition_index": 0, "broker_ids": [4]}]
        assert router.ask(1, "CreateTopics", 7, topics=[topic], timeout_ms=SECONDS * 1000).topics[0].error_code == 0
        alone, deleted = Partition("alone", 0), Partition(cluster.create_topic("deleted"), 0)
        router.create_internal_topics()
        candidates = (TransactionalProducer(router, f"writer-{number}") for number in range(10))
        producer = next(one for one in candidates if router.retry(one.init) == "NONE" and router.owner(one.coordinator) != 4)
        producer.must(producer.produce, alone, b"kept")
        producer.must(producer.produce, deleted, b"gone")
        assert router.ask(1, "DeleteTopics", 3, topic_names=["deleted"], timeout_ms=SECONDS * 1000).responses[0].error_code == 0

        cluster.kill(4)
        producer.must(producer.end, True)
        first = router.owner(producer.coordinator)
        cluster.kill(first)
        cluster.start(first, 4)

        assert producer.describe().transaction_state == "CompleteCommit"
        assert router.end_offset(alone, read_committed=True) == router.end_offset(alone) >= 2
        assert not router.fetch(alone, read_committed=True).aborted_transactions


def test_the_keys_of_the_coordinator_take_effect(own_broker):
    broker = own_broker({
        **FEW_PARTITIONS, "transaction.max.timeout.ms": "500000", "transactional.id.expiration.ms": "3000",
        "transaction.remove.expired.transaction.cleanup.interval.ms": "100", "transaction.state.log.min.isr": "3",
        "transaction.state.log.segment.bytes": "2000000",
    })  # fmt: skip
    broker.start()
    with Router.of_address(broker.bootstrap) as router:
        router.create_internal_topics()
        assert len(router.ask(1, "Metadata", 12, topics=[{"name": STATE_TOPIC}]).topics[0].partitions) == 3
        resource = {"resource_type": 2, "resource_name": STATE_TOPIC, "configuration_keys": None}
        (described,) = router.ask(1, "DescribeConfigs", 4, resources=[resource]).results
        configs = {entry.name: entry.value for entry in described.configs}
        assert [configs[key] for key in ("cleanup.policy", "min.insync.replicas", "segment.bytes")] == ["compact", "3", "2000000"]

        assert router.retry(TransactionalProducer(router, "slow", 500_001).init) == "INVALID_TRANSACTION_TIMEOUT"
        (partition,) = router.create_topic("events", 1)
        busy, unused = TransactionalProducer(router, "busy", 500_000), TransactionalProducer(router, "unused", 500_000)
        wait_for(lambda: busy.init() == "NONE" and busy.produce(partition, b"open") == "NONE", SECONDS, "a transaction is open")
        unused.must(unused.init)
        wait_for(lambda: error_name(unused.describe().error_code) == "TRANSACTIONAL_ID_NOT_FOUND", SECONDS, "the unused id expires")
        busy.must(busy.end, True)


def test_100_000_transactional_ids_take_under_64_mib(own_broker):
    at_a_time, timeout = 200, costly.i32(60_000)
    broker = own_broker({"hanzo.flush.policy": "never"})
    broker.start()
    vitals = Vitals(broker)
    with Router.of_address(broker.bootstrap) as router, Connection(broker.bootstrap, SECONDS) as connection:
        router.create_internal_topics()
        fields = {"state_filters": [], "producer_id_filters": []}
        router.query(lambda: router.ask(1, "ListTransactions", 0, **fields))
        # Encoded by hand: the client library would take most of the time.
        header = request_header(INIT_PRODUCER_ID, 1)
        for first in range(0, 100_000, at_a_time):
            names = (f"billing-aggregator-of-region-{number:011}" for number in range(first, first + at_a_time))
            connection.send_raw(b"".join(framed(header + costly.text(name) + timeout) for name in names))
            error_codes = {connection.receive_frame()[8:10] for _ in range(at_a_time)}
            assert error_codes == {bytes(2)}
    print(f"the broker grew by {vitals.peak_growth() / MIB:.1f} MiB")
    assert vitals.peak_growth() < 64 * MIB
