"""A follower's Fetch skips idle partitions. tests/embedded checks that it misses nothing that happens in them."""

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.produce import produce
from lib.vitals import Vitals

RECORD = Batch([b"x"]).encode()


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
