"""The clean-shutdown marks of 2ddb31d count: after all of its nodes stopped, two upgraded ones are enough to serve."""

import pytest

from lib import released
from lib.cluster import Cluster
from lib.recovery import SETTINGS, create, read, start, wait_for_isr, write


@pytest.mark.timeout(300)
def test_a_clean_stop_leaves_no_partition_offline(tmp_path):
    cluster = Cluster(tmp_path, settings=SETTINGS)
    try:
        for broker in cluster.brokers.values():
            broker.binary, broker.seconds_to_start = released.BINARY, 60
        start(cluster, 1, 2, 3)
        create(cluster, [1, 2, 3])
        create(cluster, [2], "single")
        write(cluster, range(100))
        write(cluster, range(100), "single")
        cluster.command("cluster", "status", "--wait")
        for broker in cluster.brokers.values():
            broker.stop()
            broker.binary = None
        start(cluster, 1, 2)
        wait_for_isr(cluster, {1, 2})
        assert read(cluster) == read(cluster, "single") == list(range(100))
        start(cluster, 3)
        cluster.command("cluster", "upgrade")
        assert "lost" not in cluster.command("cluster", "status", "--wait")
    finally:
        cluster.kill()
