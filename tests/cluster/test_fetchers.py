"""Several replica fetchers for each leader."""

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic

from lib.broker import wait_for
from lib.prometheus import scrape

PARTITIONS = 12


def follower_sessions(cluster, broker: int) -> int:
    series = 'kafka_fetch_sessions{client="follower"} '
    return next(int(line.split()[-1]) for line in scrape(cluster.brokers[broker].http_port).splitlines() if line.startswith(series))


def replicate(cluster, topic: str) -> None:
    """Both brokers must have a record before it is acknowledged."""
    results = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "retries": 3})
    for number in range(10 * PARTITIONS):
        producer.produce(topic, b"%d" % number, partition=number % PARTITIONS, on_delivery=lambda error, _: results.append(error))
    assert producer.flush(60) == 0
    assert results == [None] * 10 * PARTITIONS


@pytest.mark.timeout(240)
def test_each_fetcher_has_a_session_and_their_number_can_change(own_cluster):
    cluster = own_cluster(settings={"num.replica.fetchers": "5", "min.insync.replicas": "2"})
    cluster.start()
    admin = cluster.admin()
    admin.create_topics([NewTopic("orders", PARTITIONS, replica_assignment=[[1, 2]] * PARTITIONS)])["orders"].result(60)
    cluster.sync()

    def await_sessions(count: int) -> None:
        replicate(cluster, "orders")
        wait_for(lambda: follower_sessions(cluster, 1) == count, 60, lambda: f"{count} sessions, not {follower_sessions(cluster, 1)}")

    await_sessions(5)

    # Its old sessions are replaced.
    cluster.brokers[2].restart()
    cluster.sync()
    wait_for(lambda: cluster.run("cluster", "status", "--check").returncode == 0, 60, "the follower is in sync", every=0.5)
    await_sessions(5)

    assert cluster.run("configs", "alter", "--broker", "2", "--set", "num.replica.fetchers=100").returncode == 0
    await_sessions(8)


@pytest.mark.timeout(240)
def test_no_fetcher_stays_empty_when_its_partitions_leave(own_cluster):
    cluster = own_cluster(settings={"num.replica.fetchers": "2", "min.insync.replicas": "2"})
    cluster.start()
    admin = cluster.admin()

    # The topics alternate between the two fetchers, so the first fetcher has just those that are deleted.
    for topic in ("first", "second", "third", "fourth"):
        admin.create_topics([NewTopic(topic, 1, replica_assignment=[[1, 2]])])[topic].result(60)
        cluster.sync()
    wait_for(lambda: follower_sessions(cluster, 1) == 2, 60, "both fetchers have a session")
    for topic in ("first", "third"):
        admin.delete_topics([topic])[topic].result(60)

    # The leader keeps the session that it had, and it opens another for the partition that it takes over.
    wait_for(lambda: follower_sessions(cluster, 1) == 3, 30, "the first fetcher has a new session")
