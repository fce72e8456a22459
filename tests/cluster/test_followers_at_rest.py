"""Followers fetch all partitions of a leader together: what waits for records costs the same, however many there are."""

import operator
import re
import time

from lib.broker import wait_for
from lib.prometheus import scrape

PARTITIONS = 150


def test_many_partitions_need_few_fetches(shared_cluster, topic_name):
    cluster = shared_cluster

    def sample(series: str) -> list[int]:
        texts = [scrape(broker.http_port) for broker in cluster.brokers.values()]
        return [int(re.search(rf"^{re.escape(series)} (\d+)$", text, re.MULTILINE).group(1)) for text in texts]

    topic = cluster.create_topic(topic_name(), PARTITIONS)
    wait_for(lambda: min(sample("kafka_leader_partitions")) >= PARTITIONS // 3, 30, "every broker leads a third of them")
    leading = sample("kafka_leader_partitions")
    before, begun = sample('kafka_requests_total{api="Fetch"}'), time.monotonic()
    time.sleep(1)
    wait_for(lambda: all(map(operator.gt, sample('kafka_requests_total{api="Fetch"}'), before)), 60, "a fetch at every broker")
    after, seconds = sample('kafka_requests_total{api="Fetch"}'), time.monotonic() - begun
    # Each fetch waits for half a second. With one for each partition, both followers would send four times as many a second as there are.
    fetches = [(last - first) / seconds for first, last in zip(before, after, strict=True)]
    assert all(0 < fetched < led for fetched, led in zip(fetches, leading, strict=True)), (fetches, leading)
    cluster.command("topics", "delete", topic, "--yes")
