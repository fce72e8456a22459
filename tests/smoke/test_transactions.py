"""Transactions: isolation, offsets and fencing."""

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition
from smoke.clients import SECONDS, new_consumer, new_producer, read, send, values_of


def transactional_producer(node, transactional_id: str) -> Producer:
    producer = new_producer({**node.client(), "transactional.id": transactional_id, "transaction.timeout.ms": 600_000})
    producer.init_transactions(SECONDS)
    return producer


def test_read_committed_skips_aborted_records(node, topic_name):
    topic = node.create_topic(topic_name())
    producer = transactional_producer(node, topic)
    for value, end_transaction in ((b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction)):
        producer.begin_transaction()
        send(producer, topic, [value])
        end_transaction(SECONDS)
    assert values_of(read({**node.client(), "isolation.level": "read_committed"}, topic, 1)) == [b"committed"]
    assert values_of(read({**node.client(), "isolation.level": "read_uncommitted"}, topic, 2)) == [b"aborted", b"committed"]


def test_offsets_commit_and_abort_with_their_transaction(node, topic_name):
    topic = node.create_topic(topic_name())
    producer = transactional_producer(node, topic)
    with new_consumer(node.client(), topic) as consumer:
        for offset, end_transaction in ((5, producer.commit_transaction), (9, producer.abort_transaction)):
            producer.begin_transaction()
            producer.send_offsets_to_transaction([TopicPartition(topic, 0, offset)], consumer.consumer_group_metadata(), SECONDS)
            end_transaction(SECONDS)
        assert consumer.committed([TopicPartition(topic, 0)], SECONDS)[0].offset == 5


def test_a_new_producer_fences_the_old_one(node, topic_name):
    topic = node.create_topic(topic_name())
    old = transactional_producer(node, topic)
    old.begin_transaction()
    send(old, topic, [b"old"])
    new = transactional_producer(node, topic)
    with pytest.raises(KafkaException) as raised:
        old.commit_transaction(SECONDS)
    assert raised.value.args[0].code() == KafkaError._FENCED
    new.begin_transaction()
    send(new, topic, [b"new"])
    new.commit_transaction(SECONDS)
    assert values_of(read(node.client(), topic, 1)) == [b"new"]
