"""Records come back as they were produced, with librdkafka and with kafka-python."""

from contextlib import closing
from itertools import islice

import pytest
from kafka import KafkaConsumer, KafkaProducer
from smoke.clients import SECONDS, new_producer, numbered, read, send, values_of


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_keys_values_headers_and_order_are_kept(node, topic_name, codec):
    topic = node.create_topic(topic_name())
    values = numbered(0, 500)
    send(new_producer({**node.client(), "compression.type": codec}), topic, values, key=b"key", headers=[("trace", b"7")])
    found = [(message.offset(), message.key(), message.value(), message.headers()) for message in read(node.client(), topic, 500)]
    assert found == [(offset, b"key", value, [("trace", b"7")]) for offset, value in enumerate(values)]


def test_two_libraries_read_each_others_records(node, topic_name):
    topic = node.create_topic(topic_name())
    send(new_producer(node.client()), topic, numbered(0, 10))
    with closing(KafkaProducer(bootstrap_servers=node.bootstrap)) as producer:
        for delivery in [producer.send(topic, value) for value in numbered(10, 20)]:
            delivery.get(SECONDS)
    settings = {"group_id": topic, "auto_offset_reset": "earliest", "consumer_timeout_ms": SECONDS * 1000}
    with closing(KafkaConsumer(topic, bootstrap_servers=node.bootstrap, **settings)) as consumer:
        assert [record.value for record in islice(consumer, 20)] == numbered(0, 20)
    assert values_of(read(node.client(), topic, 20)) == numbered(0, 20)
