"""The node with the lowest `hanzo.metadata.max.bytes` decides for the cluster, also if it is not the controller."""

from lib.broker import wait_for
from lib.health import split_roles

LIMIT = 100_000


def test_the_smallest_node_limits_the_metadata(own_cluster):
    cluster = own_cluster(count=2)
    split_roles(cluster, voters=1)
    small = cluster.brokers[2]
    small.settings["hanzo.metadata.max.bytes"] = str(LIMIT)
    cluster.start()

    def refusal() -> str:
        topic = {"name": "wide", "num_partitions": 500, "replication_factor": 1, "assignments": [], "configs": []}
        with cluster.connect(1) as connection:
            (result,) = connection.ask("CreateTopics", 7, topics=[topic], timeout_ms=60_000, validate_only=True).topics
        return result.error_message or ""

    wait_for(lambda: f"node 2 has a limit of {LIMIT}" in refusal(), 60, refusal)

    # It has to be able to start again, so it counts while it is down.
    small.stop()
    assert f"node 2 has a limit of {LIMIT}" in refusal()

    del small.settings["hanzo.metadata.max.bytes"]
    small.start()
    wait_for(lambda: not refusal(), 60, refusal)
