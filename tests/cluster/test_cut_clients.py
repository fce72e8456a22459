"""Clients do not reach most of the brokers, which reach each other: what the others lead can be written and read."""

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lib.hosts import Hosts

# The host number of the test itself.
CLIENT = 100


@pytest.mark.timeout(180)
def test_clients_reach_one_broker_of_three(own_cluster, topic_name):
    """The active controller is one of the two that they do not reach."""
    with Hosts(3) as hosts:
        cluster = own_cluster(hosts=hosts)
        cluster.start()
        topic = cluster.create_topic(topic_name(), 3, config={"min.insync.replicas": "2"})
        cluster.wait_until_in_sync(topic)
        left = next(number for number in cluster.brokers if number != cluster.controller())
        partition = next(index for index, partition in cluster.partitions(topic).items() if partition.leader == left)
        cut = sorted(set(cluster.brokers) - {left})
        for number in cut:
            hosts.cut(number, CLIENT)
        cluster.unreachable.update(cut)
        settings = {"bootstrap.servers": cluster.bootstrap, "log_level": 0, "socket.connection.setup.timeout.ms": 1000}
        producer = Producer(settings | {"acks": "all"})
        offsets = []
        for number in range(20):
            producer.produce(topic, b"%d" % number, partition=partition, on_delivery=lambda error, message: offsets.append(error or message.offset()))
        assert producer.flush(60) == 0
        assert offsets == list(range(20))
        consumer = Consumer(settings | {"group.id": "unused", "enable.auto.commit": False})
        consumer.assign([TopicPartition(topic, partition, 0)])
        assert [message.value() for message in consumer.consume(20, 60)] == [b"%d" % number for number in range(20)]
        consumer.close()
        # Changes go through the broker that is left to the controller.
        created = cluster.run("topics", "create", topic_name("later"), "--replication-factor", "3", broker=left)
        assert created.returncode == 0, created.stderr
        for number in cut:
            hosts.mend(number, CLIENT)
        cluster.stop()
