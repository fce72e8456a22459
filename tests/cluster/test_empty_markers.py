"""Consumers never get a control batch without a record: aiokafka and kafka-python cannot read past one."""

import asyncio

from aiokafka import AIOKafkaConsumer
from confluent_kafka import Producer
from kafka import KafkaConsumer

from cluster.test_transactional_data import reassign
from lib.batch import Batch, StoredBatch, read_batches
from lib.broker import wait_for
from lib.recovery import create
from lib.router import SECONDS, Partition
from lib.transactional import CONTROL, TRANSACTIONAL
from lib.workload import CLIENT

TOPIC = "changelog"


def python_clients_read(bootstrap: str) -> list[bytes]:
    """The values before the record `end`, on which both agree."""
    settings = {"bootstrap_servers": bootstrap, "auto_offset_reset": "earliest", "isolation_level": "read_committed"}

    async def with_aiokafka() -> list[bytes]:
        values = []
        async with AIOKafkaConsumer(TOPIC, **settings) as consumer:
            while (value := (await asyncio.wait_for(consumer.getone(), SECONDS)).value) != b"end":
                values.append(value)
        return values

    values = asyncio.run(with_aiokafka())
    consumer = KafkaConsumer(TOPIC, consumer_timeout_ms=SECONDS * 1000, **settings)
    try:
        assert list(iter(lambda: next(consumer).value, b"end")) == values
    finally:
        consumer.close()
    return values


def stored(broker) -> list[StoredBatch]:
    try:
        return [batch for path in sorted(broker.data.glob(f"{TOPIC}-0/*.log")) for batch in read_batches(path.read_bytes())]
    except FileNotFoundError:  # it was compacted just now
        return stored(broker)


def test_compaction_writes_none(own_cluster):
    """The marker is the first batch of a leader epoch, so its offset has to keep a batch."""
    cluster = own_cluster(count=1, settings={"log.cleaner.backoff.ms": "100", "transaction.state.log.num.partitions": "1"})
    cluster.start()
    broker = cluster.brokers[1]
    config = {"cleanup.policy": "compact", "segment.ms": "100", "delete.retention.ms": "1", "min.cleanable.dirty.ratio": "0"}
    cluster.create_topic(TOPIC, 1, 1, config)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "writer", **CLIENT})
    producer.init_transactions(SECONDS)

    def transact(key: bytes, value: bytes, before_commit=lambda: None) -> None:
        producer.begin_transaction()
        producer.produce(TOPIC, value, key)
        assert producer.flush(SECONDS) == 0
        before_commit()
        producer.commit_transaction(SECONDS)

    transact(b"kept", b"kept")
    transact(b"replaced", b"end", broker.restart)

    def emptied() -> list[StoredBatch]:
        transact(b"replaced", b"end")
        return [batch for batch in stored(broker) if batch.base_offset == 3 and batch.count == 0]

    assert not wait_for(emptied, SECONDS, lambda: f"the marker expires: {stored(broker)}", every=0.2)[0].attributes & CONTROL
    assert python_clients_read(cluster.bootstrap) == [b"kept"]


def test_those_of_an_earlier_release_are_readable_also_from_a_new_replica(own_cluster):
    cluster = own_cluster()
    cluster.start()
    create(cluster, [1], TOPIC)
    broker = cluster.brokers[1]
    broker.kill()
    marker = {"attributes": CONTROL | TRANSACTIONAL, "producer_id": 7, "producer_epoch": 0, "last_offset_delta": 0}
    values = [None, b"first", None, None, b"second", b"end", None]
    batches = [
        Batch([value] if value else [], base_offset=offset, **({} if value else marker)).encode() for offset, value in enumerate(values)
    ]
    (segment,) = broker.data.glob(f"{TOPIC}-0/*.log")
    # With leader epoch 0.
    segment.write_bytes(b"".join(batch[:12] + bytes(4) + batch[16:] for batch in batches))
    cluster.start(1)
    assert python_clients_read(cluster.bootstrap) == [b"first", b"second"]
    reassign(cluster, Partition(TOPIC, 0), 2, 1)
    assert stored(cluster.brokers[2]) == stored(broker)
    assert python_clients_read(cluster.bootstrap) == [b"first", b"second"]
