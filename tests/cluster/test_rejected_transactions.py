"""A transaction cannot commit after validation has rejected one of its batches."""

import asyncio

import pytest
from aiokafka import AIOKafkaProducer, TopicPartition, errors
from confluent_kafka import KafkaException, Producer

from cluster.test_transactional_data import initialized, router  # noqa: F401
from lib.committed import read_committed
from lib.production import ADMIN, password
from lib.router import SECONDS, Partition, Router
from lib.transactional import TransactionalProducer

BROKER_SETTINGS = {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1"}


def validated(deployment, topic: str) -> Partition:
    """A topic of integers. In a cluster, the transaction coordinator has no replica of it."""
    deployment.create_topic(topic, config={"hanzo.validation": "dead_letter"}, avoid=deployment.leader_of("__transaction_state"))
    deployment.rest().register(f"{topic}-value", {"type": "integer"})
    deployment.sync()
    return Partition(topic, 0)


def result(deployment, router: Router, partition: Partition) -> tuple[list[bytes], int]:  # noqa: F811
    """The records and the offset that the topic's producer has committed."""
    assert TransactionalProducer(router, partition.topic).describe().transaction_state != "Ongoing"
    error, offset = router.committed_offset(partition.topic, partition)
    assert error == "NONE"
    return read_committed(deployment.client(), partition), offset


@pytest.mark.parametrize("aborts", [False, True], ids=["commits", "aborts-and-goes-on"])
def test_aiokafka_without_awaiting_its_sends(deployment, router, topic_name, aborts):  # noqa: F811
    """After an abort it skips the rejected sequence, so that its valid records are rejected too, even without validation."""
    partition = validated(deployment, topic := topic_name())
    settings = {"bootstrap_servers": deployment.bootstrap, "transactional_id": topic}
    if deployment.tls:
        settings |= {"security_protocol": "SASL_SSL", "ssl_context": deployment.tls}
        settings |= {"sasl_plain_username": ADMIN, "sasl_plain_password": password(ADMIN)}

    async def transact(producer: AIOKafkaProducer, value: bytes, offset: int, commit: bool = True) -> None:
        await producer.begin_transaction()
        await producer.send(topic, value)
        await producer.send_offsets_to_transaction({TopicPartition(*partition): offset}, topic)
        await (producer.commit_transaction() if commit else producer.abort_transaction())

    async def application() -> None:
        async with AIOKafkaProducer(**settings) as producer:
            await transact(producer, b"1", 1)
            if aborts:
                await transact(producer, b"no number", 2, commit=False)
                deployment.command("configs", "alter", "--topic", topic, "--set", "hanzo.validation=off", "--yes")
            with pytest.raises(errors.KafkaError):
                await transact(producer, b"2" if aborts else b"no number", 2)
        assert result(deployment, router, partition) == ([b"1"], 1)
        async with AIOKafkaProducer(**settings) as producer:
            await transact(producer, b"3", 3)

    asyncio.run(application())
    assert result(deployment, router, partition) == ([b"1", b"3"], 3)


def test_librdkafka_aborts_and_goes_on(deployment, router, topic_name):  # noqa: F811
    partition = validated(deployment, topic := topic_name())
    producer = Producer({**deployment.client(), "transactional.id": topic, "log_level": 0})
    producer.list_topics(topic, SECONDS)
    producer.init_transactions(SECONDS)

    def transact(value: bytes) -> None:
        producer.begin_transaction()
        producer.produce(topic, value)
        producer.commit_transaction(SECONDS)

    transact(b"1")
    # It skips the rejected sequence too, and takes a new epoch only after the error that follows from that.
    for value in (b"no number", b"2"):
        with pytest.raises(KafkaException) as failed:
            transact(value)
        assert failed.value.args[0].txn_requires_abort()
        producer.abort_transaction(SECONDS)
    transact(b"2")
    assert result(deployment, router, partition) == ([b"1", b"2"], -1)


def test_a_new_coordinator_knows_of_the_rejection_in_both_protocols(own_deployment):
    deployment = own_deployment(BROKER_SETTINGS)
    deployment.start()
    with Router(deployment.connect, list(deployment.brokers)) as own:
        own.create_internal_topics()
        partitions = [validated(deployment, name) for name in ("old", "new")]
        old, new = (initialized(own, partition.topic) for partition in partitions)
        old.must(old.add_partitions, partitions[0])
        old.must(old.add_offsets, "old")
        for producer, partition, version in zip((old, new), partitions, (11, 12), strict=True):
            assert own.retry(lambda: producer.produce(partition, b"no number", version=version)) == "INVALID_RECORD"  # noqa: B023
            producer.must(producer.produce, partition, b"1", version=version)
            producer.must(producer.commit_offset, partition.topic, partition, 2, version=version - 7)
        coordinator = deployment.leader_of("__transaction_state")
        deployment.kill(coordinator)
        deployment.start(coordinator)
        # The second round is the retry of a client that has not got the first response.
        for _ in range(2):
            assert own.retry(lambda: old.end(True, version=3)) == "INVALID_TXN_STATE"
            assert own.retry(lambda: new.end(True)) == "TRANSACTION_ABORTABLE"
        assert [result(deployment, own, partition) for partition in partitions] == [([], -1)] * 2

        new.must(new.end, False)
        new.must(new.produce, partitions[1], b"2")
        new.must(new.end, True)
        assert result(deployment, own, partitions[1]) == ([b"2"], -1)
