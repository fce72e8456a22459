"""A delayed request of one transaction does not affect the next (KAFKA-17754), and clients that change connections still work."""

import itertools
from contextlib import ExitStack
from dataclasses import replace

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from lib.delaying_proxy import DelayingProxy
from lib.router import SECONDS, Partition, Router
from lib.transactional import TransactionalProducer
from lib.workload import NO_REBOOTSTRAP

PRODUCE, END_TXN = 0, 26
LAST_EPOCH = 32_766


def read_committed(producer: TransactionalProducer, bootstrap: str, partition: Partition) -> list[bytes]:
    """Through librdkafka, once the producer's markers are written."""
    producer.describe()
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.partition.eof": True, "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition(*partition, OFFSET_BEGINNING)])
    values = []
    while (message := consumer.poll(SECONDS)).error() is None:
        values.append(message.value())
    consumer.close()
    assert message.error().code() == KafkaError._PARTITION_EOF
    return values


@pytest.fixture
def new_connection(bootstrap):
    """Makes routers, each with its own connection, which is open from then on."""
    with ExitStack() as stack:

        def make() -> Router:
            router = stack.enter_context(Router.of_address(bootstrap))
            router.create_internal_topics()
            return router

        yield make


@pytest.fixture
def partition(new_connection, topic_name) -> Partition:
    return new_connection().create_topic(topic_name(), 1)[0]


@pytest.fixture
def producer(new_connection, partition) -> TransactionalProducer:
    started = TransactionalProducer(new_connection(), partition.topic)
    started.must(started.init)
    return started


@pytest.mark.parametrize("commit", [True, False], ids=["commit", "abort"])
def test_version_2_refuses_delayed_requests(bootstrap, new_connection, producer, partition, commit):
    """The epoch alone decides: the delayed requests even arrive on a newer connection."""
    producer.must(producer.produce, partition, b"first")
    delayed = replace(producer, router=new_connection())
    producer.must(producer.end, commit)
    producer.must(producer.produce, partition, b"second")
    producer.must(producer.commit_offset, partition.topic, partition, 2)

    assert delayed.produce(partition, b"delayed") == "INVALID_PRODUCER_EPOCH"
    assert delayed.commit_offset(partition.topic, partition, 1) == "INVALID_PRODUCER_EPOCH"
    assert delayed.end(commit) == "PRODUCER_FENCED"

    producer.must(producer.produce, partition, b"third")
    producer.must(producer.end, not commit)
    assert read_committed(producer, bootstrap, partition) == ([b"first"] if commit else [b"second", b"third"])
    assert producer.router.committed_offset(partition.topic, partition) == ("NONE", -1 if commit else 2)


def test_version_2_refuses_a_delayed_first_batch(bootstrap, producer, partition):
    """The partition has no marker to tell that the epoch is over. Appended, the batch would hang, or join the next transaction."""
    delayed = replace(producer)
    producer.must(producer.end, False)
    assert producer.router.retry(lambda: delayed.produce(partition, b"delayed")) == "INVALID_PRODUCER_EPOCH"
    producer.must(producer.produce, partition, b"next")
    producer.must(producer.end, True)
    assert read_committed(producer, bootstrap, partition) == [b"next"]


@pytest.mark.parametrize("api_key", [END_TXN, PRODUCE], ids=["EndTxn", "Produce"])
@pytest.mark.parametrize("commit", [True, False], ids=["commit", "abort"])
def test_a_delayed_request_of_librdkafka_leaves_the_next_transaction_whole(request, own_broker, api_key, commit):
    if request.config.getoption("--kafka") and api_key == END_TXN:
        pytest.skip("Apache Kafka tears the next transaction")
    broker = own_broker(
        {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1"}, listeners={"PROXIED": "PLAINTEXT"}
    )
    with DelayingProxy(broker.ports["PROXIED"]) as proxy, Router.of_address(broker.bootstrap) as router:
        broker.settings["advertised.listeners"] = f"PLAINTEXT://{broker.bootstrap},PROXIED://{proxy.address}"
        broker.start()
        router.create_internal_topics()
        (partition,) = router.create_topic("events", 1)
        client = Producer({"bootstrap.servers": proxy.address, "transactional.id": "delayed", "log_level": 0, **NO_REBOOTSTRAP})
        client.list_topics("events", SECONDS)
        client.init_transactions(SECONDS)

        def send(value: bytes) -> None:
            client.produce("events", value)
            assert client.flush(SECONDS) == 0

        # The client repeats the held request on a new connection.
        proxy.hold_next(api_key)
        client.begin_transaction()
        send(b"first")
        (client.commit_transaction if commit else client.abort_transaction)(SECONDS)
        client.begin_transaction()
        send(b"second")
        proxy.release()
        observer = TransactionalProducer(router, "delayed")
        assert observer.describe().transaction_state == "Ongoing"
        send(b"third")
        (client.abort_transaction if commit else client.commit_transaction)(SECONDS)
        assert read_committed(observer, broker.bootstrap, partition) == ([b"first"] if commit else [b"second", b"third"])


def write(producer: TransactionalProducer, partition: Partition, value: bytes, is_version_2: bool) -> None:
    if not is_version_2:
        producer.must(producer.add_partitions, partition)
    producer.must(producer.produce, partition, value, version=12 if is_version_2 else 11)


@pytest.mark.parametrize(("is_version_2", "end_version"), [(False, 3), (True, 4), (True, 5)], ids=["old", "mixed", "version-2"])
def test_another_process_commits_as_flink_does(bootstrap, new_connection, producer, partition, is_version_2, end_version):
    """It has only the saved producer id and epoch, and repeats the commit after its next recovery."""
    write(producer, partition, b"first", is_version_2)
    producer.must(producer.end, True, end_version)
    write(producer, partition, b"second", is_version_2)
    for _ in range(2):
        recovered = replace(producer, router=new_connection())
        recovered.must(recovered.end, True, end_version)
    assert read_committed(producer, bootstrap, partition) == [b"first", b"second"]


@pytest.mark.parametrize("pool_size", [2, 3, 4])
def test_a_client_with_pooled_connections(bootstrap, new_connection, producer, partition, pool_size):
    """Each request of the old protocol takes the next connection, and its retries stay there."""
    pool = itertools.cycle([new_connection() for _ in range(pool_size)])
    values = [b"%d" % number for number in range(8)]
    for number, value in enumerate(values):
        for method, arguments in (
            (producer.add_partitions, [partition]),
            (producer.produce, [partition, value]),
            (producer.end, [number % 3 > 0]),
        ):
            producer.router = next(pool)
            producer.must(method, *arguments, version=3)
    assert read_committed(producer, bootstrap, partition) == [value for number, value in enumerate(values) if number % 3 > 0]


@pytest.mark.timeout(1800)
def test_an_id_outlasts_its_epochs(own_broker, long_run):
    """Every transaction of version 2 takes an epoch. After the last one the coordinator assigns a new producer id."""
    if not long_run:
        pytest.skip("40,000 transactions need --long")
    broker = own_broker({"hanzo.flush.policy": "never"})
    broker.start()
    with Router.of_address(broker.bootstrap) as router:
        router.create_internal_topics()
        (partition,) = router.create_topic("events", 1)
        producer = TransactionalProducer(router, "long-lived")
        producer.must(producer.init)
        for number in range(40_000):
            producer.must(producer.produce, partition, b"%d" % number)
            before = replace(producer)
            producer.must(producer.end, number % 10 > 0)
            if before.epoch != LAST_EPOCH:
                assert (producer.producer_id, producer.epoch) == (before.producer_id, before.epoch + 1)
                continue
            assert producer.producer_id != before.producer_id and producer.epoch == 0
            # The response may have been lost: its retry gets the same new id.
            before.must(before.end, number % 10 > 0)
            assert (before.producer_id, before.epoch) == (producer.producer_id, 0)
        assert producer.epoch == 40_000 - (LAST_EPOCH + 1)
        broker.kill()
        broker.start()
        assert read_committed(producer, broker.bootstrap, partition) == [b"%d" % number for number in range(40_000) if number % 10 > 0]
        assert router.end_offset(partition, read_committed=True) == router.end_offset(partition)
