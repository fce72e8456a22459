"""Partitions that move are copied no faster than `kafka-reassign-partitions --throttle` allows (KIP-73)."""

import json
import time

import pytest
from confluent_kafka import Producer

from lib.broker import wait_for

RECORDS, SIZE = 20_000, 1_000


@pytest.mark.timeout(180)
@pytest.mark.timing
def test_a_move_is_slowed_down(own_cluster, topic_name, tmp_path):
    cluster = own_cluster()
    cluster.start()
    # Brokers follow each other all the time, and nothing happens in these.
    cluster.create_topic(topic_name(), 30)
    topic = cluster.create_topic(topic_name(), 1, replicas=1)
    (home,) = cluster.partitions(topic)[0].replicas
    others = [number for number in cluster.brokers if number != home]
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": "all"})
    for _ in range(RECORDS):
        producer.produce(topic, bytes(SIZE))
        producer.poll(0)
    assert producer.flush(60) == 0
    plan = tmp_path / "plan.json"

    def tool(*arguments: str) -> str:
        return cluster.command("kafka-reassign-partitions", "--reassignment-json-file", str(plan), *arguments)

    def move(to: int, *arguments: str) -> float:
        """The seconds until the partition is on that broker."""
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": [to]}]}))
        begun = time.monotonic()
        tool("--execute", *arguments)
        wait_for(lambda: "is completed" in tool("--verify"), 60, "the move")
        return time.monotonic() - begun

    free = move(others[0])
    slow = move(others[1], "--throttle", str(RECORDS * SIZE // 10))
    assert slow > 3 * free, (slow, free)
    faster = move(others[0], "--throttle", str(RECORDS * SIZE))
    assert slow > 3 * faster, (slow, faster)
    described = cluster.command("configs", "describe", "--topic", topic)
    assert "throttled" not in described, described
