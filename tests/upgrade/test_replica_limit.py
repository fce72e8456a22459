"""`hanzo.replicas.max` takes effect with `cluster upgrade`, without a restart. A broker that is above it keeps working."""

import pytest

from lib import released
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.health import status

OLD = released.binary("c69edbb")


@pytest.mark.timeout(300)
def test_the_limit_applies_after_the_upgrade(tmp_path):
    cluster = Cluster(tmp_path, count=1)
    broker = cluster.brokers[1]
    try:
        broker.binary = OLD
        cluster.start()
        cluster.create_topic("orders", 8, replicas=1)
        broker.stop()

        broker.binary = None
        broker.settings["hanzo.replicas.max"] = "5"
        cluster.start()
        cluster.create_topic("before-the-upgrade", 1, replicas=1)
        assert any("broker 1 holds 8 replicas, and its limit is 5" in line for line in broker.log_lines())
        assert "replica-limit" in [note["kind"] for note in status(cluster)["notes"]]

        cluster.command("cluster", "upgrade")
        wait_for(lambda: "hanzo.replicas.max" in cluster.run("topics", "alter", "orders", "--partitions", "9", "--dry-run").stderr, 60, "a refusal")
        assert "its limit is 5" in cluster.refusal("topics", "create", "after-the-upgrade")
        cluster.command("perf", "produce", "orders", "--records", "10")
    finally:
        cluster.kill()
