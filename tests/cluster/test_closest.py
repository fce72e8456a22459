"""Consumers read from a replica in their own rack (KIP-392)."""

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lib.broker import wait_for
from lib.prometheus import scrape

SETTINGS = {
    "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
    "min.insync.replicas": "2",
    # Whoever heard only with the next records what is committed would be late by this.
    "replica.fetch.wait.max.ms": "20000",
}


@pytest.fixture
def cluster(own_cluster):
    """Each broker is in a rack of its own."""
    cluster = own_cluster(settings=SETTINGS)
    for number, broker in cluster.brokers.items():
        broker.settings["broker.rack"] = f"rack-{number}"
    cluster.start()
    return cluster


def sent(cluster, topic: str) -> dict[int, int]:
    """Bytes that each broker has given to consumers of the topic."""
    series = f'kafka_topic_bytes_out_total{{topic="{topic}"}} '
    lines = {number: scrape(broker.http_port).splitlines() for number, broker in cluster.brokers.items()}
    return {number: sum(int(float(line.split()[-1])) for line in found if line.startswith(series)) for number, found in lines.items()}


@pytest.mark.timeout(180)
def test_a_consumer_reads_in_its_rack(cluster, topic_name):
    topic = cluster.create_topic(topic_name(), 1)
    leader = cluster.leader_of(topic)
    near = leader % 3 + 1
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": "all", "linger.ms": 0})
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": topic, "auto.offset.reset": "earliest", "client.rack": f"rack-{near}"})
    consumer.subscribe([topic])

    def exchange(count: int, seconds: float = 60) -> None:
        """Sends records one by one, each when the one before has arrived."""
        for number in range(count):
            producer.produce(topic, b"%d" % number * 100)
            producer.flush(30)
            message = wait_for(lambda: consumer.poll(0.1), seconds, "the record")
            assert message.error() is None and message.value() == b"%d" % number * 100

    exchange(5)
    wait_for(lambda: exchange(1) or sent(cluster, topic)[near] > 0, 60, "the consumer has moved to the replica in its rack")
    before = sent(cluster, topic)
    exchange(20, seconds=15)
    after = sent(cluster, topic)
    assert after[leader] == before[leader] and after[near] > before[near], (before, after)

    cluster.kill(near)
    exchange(5)
    consumer.close()
    cluster.start(near)


@pytest.mark.timeout(180)
def test_a_replica_hears_after_a_start_what_is_committed(cluster, topic_name):
    """It has all records already: no new one comes with which it would hear that."""
    topic = cluster.create_topic(topic_name(), 1)
    near = cluster.leader_of(topic) % 3 + 1
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": "all"})
    for _ in range(10):
        producer.produce(topic, b"a record")
    assert producer.flush(30) == 0
    cluster.wait_until_in_sync(topic)
    cluster.kill(near)
    cluster.start(near)
    cluster.wait_until_in_sync(topic)
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": topic, "client.rack": f"rack-{near}"})
    consumer.assign([TopicPartition(topic, 0, 0)])
    for _ in range(10):
        assert wait_for(lambda: consumer.poll(0.1), 15, "a record").value() == b"a record"
    assert sent(cluster, topic)[near] > 0
    consumer.close()
