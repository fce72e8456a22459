"""Testcontainers for Python: module.py IMAGE zookeeper|kraft prints the record that it has produced and consumed."""

import sys

from kafka import KafkaConsumer, KafkaProducer
from testcontainers.community.kafka import KafkaContainer

container = KafkaContainer(sys.argv[1])
with container.with_kraft() if sys.argv[2] == "kraft" else container as broker:
    servers = broker.get_bootstrap_server()
    KafkaProducer(bootstrap_servers=servers).send("orders", b"through Testcontainers").get(60)
    consumer = KafkaConsumer("orders", bootstrap_servers=servers, group_id="billing", auto_offset_reset="earliest")
    print(next(consumer).value.decode())
    consumer.close()
