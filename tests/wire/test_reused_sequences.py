"""After an abort, librdkafka gives the sequence of an unacknowledged batch to a new record. That is no duplicate.

Apache Kafka 4.4.0 acknowledges it as one, and the transaction commits without the record.
"""

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer

from lib.admin import create_topic
from lib.broker import wait_for
from lib.committed import read_committed
from lib.delaying_proxy import DelayingProxy
from lib.router import SECONDS, Partition, Router
from lib.transactional import TransactionalProducer

PRODUCE = 0
# The versions that librdkafka sends, in which an abort keeps the epoch.
OLD_PRODUCE, OLD_END_TXN = {"version": 10}, {"version": 3}
BROKER_SETTINGS = {"transaction.state.log.num.partitions": "1"}


@pytest.mark.parametrize("length", [1, 2, 3])
def test_the_sequence_of_an_aborted_batch_is_refused_until_the_next_epoch(deployment, topic_name, length):
    partition = Partition(deployment.create_topic(topic_name()), 0)
    new = [b"new"] * length
    with Router(deployment.connect, list(deployment.brokers)) as router:
        router.create_internal_topics()
        producer = TransactionalProducer(router, partition.topic)
        producer.must(producer.init)
        producer.must(producer.add_partitions, partition)
        for _ in range(2):
            producer.must(producer.produce, partition, b"aborted", b"aborted", sequence=0, **OLD_PRODUCE)
        assert router.end_offset(partition) == 2, "a retry in the open transaction is a duplicate"
        producer.must(producer.end, False, **OLD_END_TXN)

        producer.must(producer.add_partitions, partition)
        assert router.retry(lambda: producer.produce(partition, *new, sequence=0, **OLD_PRODUCE)) == "UNKNOWN_PRODUCER_ID"
        assert "belongs to a transaction that has ended" in producer.response.responses[0].partition_responses[0].error_message
        producer.must(producer.end, False, **OLD_END_TXN)

        producer.must(producer.init, resume=True)
        producer.must(producer.add_partitions, partition)
        producer.must(producer.produce, partition, *new, **OLD_PRODUCE)
        producer.must(producer.end, True, **OLD_END_TXN)
        producer.describe()
    assert read_committed(deployment.client(), partition) == new


@pytest.mark.parametrize("lost_count", [1, 3])
def test_librdkafka_aborts_and_goes_on_with_a_new_epoch(request, own_broker, lost_count):
    if request.config.getoption("--kafka"):
        pytest.skip("Apache Kafka loses the record")
    broker = own_broker(BROKER_SETTINGS, listeners={"PROXIED": "PLAINTEXT"})
    with DelayingProxy(broker.ports["PROXIED"]) as proxy:
        broker.settings["advertised.listeners"] = f"PLAINTEXT://{broker.bootstrap},PROXIED://{proxy.address}"
        broker.start()
        partition = Partition(create_topic(broker.bootstrap, "payments"), 0)
        errors = []
        # The backoff leaves the application time to abort before the retry.
        settings = {"retries": 3, "retry.backoff.ms": 1000, "linger.ms": 50, "metadata.recovery.strategy": "none", "log_level": 0}
        producer = Producer({"bootstrap.servers": proxy.address, "transactional.id": "payer", "error_cb": errors.append, **settings})
        producer.init_transactions(SECONDS)
        committed = []

        def abort_an_unacknowledged_batch() -> None:
            errors.clear()
            proxy.lose_next_response(PRODUCE)
            producer.begin_transaction()
            for _ in range(lost_count):
                producer.produce(partition.topic, b"aborted")
            wait_for(lambda: producer.poll(0.01) is not None and (errors or not len(producer)), SECONDS, "the connection breaks", every=0)
            producer.abort_transaction(SECONDS)

        def commit_a_record() -> KafkaError | None:
            value = f"committed-{len(committed)}".encode()
            producer.begin_transaction()
            producer.produce(partition.topic, value)
            try:
                producer.commit_transaction(SECONDS)
            except KafkaException as failure:
                return failure.args[0]
            committed.append(value)
            return None

        # On a busy machine the retry can overtake the abort, and nothing is reused.
        for _ in range(10):
            abort_an_unacknowledged_batch()
            error = commit_a_record()
            assert read_committed({"bootstrap.servers": broker.bootstrap}, partition) == committed
            if error is not None:
                break

        assert error is not None, "librdkafka has reused no sequence"
        assert error.code() == KafkaError.UNKNOWN_PRODUCER_ID, error
        assert error.txn_requires_abort()
        producer.abort_transaction(SECONDS)
        assert commit_a_record() is None
        assert read_committed({"bootstrap.servers": broker.bootstrap}, partition) == committed
