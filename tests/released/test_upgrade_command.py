"""`cluster upgrade` on a cluster that an earlier release has founded."""

import json

import pytest

from lib import recovery, released
from lib.batch import Batch
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.produce import produce
from released.record_cluster import wait_until_in_sync

NOT_ENOUGH_REPLICAS = 19
pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def cluster(tmp_path):
    """Three voters at `hanzo.version` 6, and broker 4, so that two replicas of a partition can be down."""
    released.load(released.RELEASES / "c69edbb" / "cluster-stopped", tmp_path)
    cluster = Cluster(tmp_path, count=4, settings=released.SETTINGS | {"hanzo.cluster.id": "released-cluster"})
    for node in cluster.brokers.values():
        node.settings["controller.quorum.voters"] = ",".join(node.settings["controller.quorum.voters"].split(",")[:3])
    extra = cluster.brokers[4]
    extra.settings |= {"process.roles": "broker", "listeners": f"PLAINTEXT://{extra.bootstrap}"}

    try:
        cluster.start(1, 2, 3)
        wait_until_in_sync(cluster)
        recovery.start(cluster, 4)
        yield cluster
    finally:
        cluster.kill()


def produce_error(cluster: Cluster, topic: str) -> int:
    with cluster.connect(1) as connection:
        return produce(connection, topic, Batch([b"value"]).encode()).error_code


def test_it_names_the_partitions_that_the_new_minimum_stops(cluster):
    for topic, replicas in (("stops", [1, 3, 4]), ("own-minimum", [1, 3, 4]), ("two-left", [1, 2, 3]), ("pair", [1, 3])):
        recovery.create(cluster, replicas, topic)
    cluster.command("configs", "alter", "--topic", "own-minimum", "--set", "min.insync.replicas=1")
    assert "survive a power loss on all brokers" in cluster.command("cluster", "status", "--wait")
    for number in (3, 4):
        cluster.brokers[number].stop()
    recovery.wait_for_isr(cluster, {1}, "stops")
    recovery.wait_for_isr(cluster, {1}, "own-minimum")

    preview = cluster.run("cluster", "upgrade", "--dry-run", "--output", "json", broker=1)
    assert json.loads(preview.stdout)["stopped_partitions"] == ["stops-0"]
    assert "until a second replica is in sync: stops-0;" in preview.stderr
    assert (released.hanzo_version(cluster), produce_error(cluster, "stops")) == (6, 0)

    assert "stops-0" in cluster.run("cluster", "upgrade", broker=1).stderr
    wait_for(lambda: produce_error(cluster, "stops") == NOT_ENOUGH_REPLICAS, 30, "the new minimum applies")
    assert [produce_error(cluster, topic) for topic in ("own-minimum", "two-left", "pair")] == [0, 0, 0]
