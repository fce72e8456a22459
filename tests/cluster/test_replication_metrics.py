"""The metrics of replication follow a partition from a shrinking ISR to an unclean election, and back."""

import pytest

from lib.broker import wait_for
from lib.metrics import samples
from lib.prometheus import scrape


@pytest.mark.timeout(400)
def test_a_follower_falls_behind_and_is_elected_uncleanly(own_cluster):
    cluster = own_cluster(settings={"hanzo.metrics.exporter.names": "true"})
    cluster.start()
    topic = cluster.create_topic("events", 1, replicas=2, config={"follower.replication.throttled.replicas": "*"})
    cluster.wait_until_in_sync(topic, 2)
    leader = cluster.leader_of(topic)
    (follower,) = set(cluster.partitions(topic)[0].replicas) - {leader}
    survivors = set(cluster.brokers) - {leader}

    def total(name: str, *nodes: int) -> float:
        return sum(value for node in nodes for value in samples(scrape(cluster.brokers[node].http_port), name))

    cluster.command("configs", "alter", "--broker", str(follower), "--set", "follower.replication.throttled.rate=1000")
    cluster.brokers[follower].stop()
    wait_for(lambda: total("kafka_isr_shrinks_total", leader) >= 1, 60, "the ISR shrinks")
    wait_for(lambda: total("kafka_at_min_isr_partitions", leader) >= 1, 60, "the partition is at min ISR")
    cluster.command("perf", "produce", topic, "--records", "5000", "--record-size", "1000", broker=leader)
    cluster.start(follower)
    for name in ("kafka_follower_lag", "kafka_follower_max_lag", "kafka_server_replicafetchermanager_maxlag"):
        wait_for(lambda name=name: 1000 < total(name, follower) <= 5000, 60, name)

    cluster.brokers[leader].stop()
    offline = "kafka_controller_kafkacontroller_offlinepartitionscount"
    wait_for(lambda: total(offline, *survivors) == 1, 60, "the partition is offline")
    assert total("kafka_unclean_leader_elections_total", *survivors) == 0
    cluster.command("configs", "alter", "--topic", topic, "--set", "unclean.leader.election.enable=true", broker=follower)
    for name in ("kafka_unclean_leader_elections_total", "kafka_controller_controllerstats_uncleanleaderelections_total"):
        wait_for(lambda name=name: total(name, *survivors) == 1, 60, name)
    cluster.start(leader)
    wait_for(lambda: total("kafka_isr_expands_total", follower) >= 1, 60, "the ISR expands")
