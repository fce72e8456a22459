"""A follower's Fetch skips idle partitions, and misses nothing that happens in them."""

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.produce import delete_records, produce
from lib.router import Partition, Router, error_name
from lib.vitals import Vitals

RECORD = Batch([b"x"]).encode()


def append(router: Router, partition: Partition) -> None:
    topics = [{"name": partition.topic, "partition_data": [{"index": partition.number, "records": RECORD}]}]

    def attempt() -> str:
        response = router.ask(partition, "Produce", 9, acks=-1, timeout_ms=25_000, topic_data=topics)
        return error_name(response.responses[0].partition_responses[0].error_code)

    assert router.retry(attempt, {"NOT_LEADER_OR_FOLLOWER"}) == "NONE"


@pytest.mark.timeout(300)
def test_an_idle_partition_replicates_records_deletions_and_a_new_epoch(own_cluster):
    """No timer helps: a Fetch waits, and partitions stay idle, for longer than the requests here."""
    times = {"replica.fetch.wait.max.ms": "120000", "replica.lag.time.max.ms": "1200000", "broker.session.timeout.ms": "1200000"}
    cluster: Cluster = own_cluster(settings=times | {"auto.leader.rebalance.enable": "false"})
    cluster.start()
    busy, idle = (Partition(cluster.create_topic(name, 1), 0) for name in ("busy", "idle"))
    with Router(cluster.connect, list(cluster.brokers)) as router:

        def let_it_become_idle() -> None:
            for _ in range(4):
                append(router, busy)

        for number, leader in enumerate([1, 2, 1], start=1):
            for partition in (busy, idle):
                cluster.lead(partition.topic, leader)
            let_it_become_idle()
            append(router, idle)
            let_it_become_idle()
            with cluster.connect(leader) as connection:
                assert delete_records(connection, idle.topic, number, timeout_ms=25_000) == (0, number)
            let_it_become_idle()


@pytest.mark.timing
@pytest.mark.timeout(300)
def test_the_cost_of_a_record_does_not_grow_with_the_idle_partitions(own_cluster):
    cluster: Cluster = own_cluster()
    cluster.start()
    leader = cluster.leader_of(cluster.create_topic("busy", 1))
    cpu_ticks = Vitals(cluster.brokers[leader]).cpu_ticks

    def cost() -> int:
        with cluster.connect(leader) as connection:
            wait_for(lambda: produce(connection, "busy", RECORD).error_code == 0, 60, "the leader is ready")
            before = cpu_ticks()
            assert all(produce(connection, "busy", RECORD).error_code == 0 for _ in range(1500))
            return cpu_ticks() - before

    alone = cost()
    cluster.wait_until_in_sync(cluster.create_topic("idle", 1200))
    assert min(cost(), cost()) <= 2.5 * alone
