"""A reassignment that lowers the replication factor keeps its in-sync replicas until the remaining ones have caught up."""

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import end_offset, produce
from lib.wire import Connection


def pending(connection: Connection, topic: str) -> list[tuple[list[int], list[int]]]:
    """The adding and removing replicas of the topic's reassignment, if there is one."""
    topics = [{"name": topic, "partition_indexes": [0]}]
    response = connection.ask("ListPartitionReassignments", 0, timeout_ms=30_000, topics=topics)
    assert response.error_code == 0, response
    return [(list(one.adding_replicas), list(one.removing_replicas)) for found in response.topics for one in found.partitions]


@pytest.mark.timeout(180)
def test_stays_pending_and_writable_while_a_remaining_replica_is_down(shared_cluster, topic_name):
    cluster = shared_cluster
    topic = cluster.create_topic(topic_name(), 1, config={"min.insync.replicas": "2"})
    cluster.wait_until_in_sync(topic)
    leader, controller = cluster.leader_of(topic), cluster.controller()
    down = next(number for number in cluster.brokers if number not in (leader, controller))
    (removed,) = set(cluster.brokers) - {leader, down}
    cluster.kill(down)
    cluster.wait_until_in_sync(topic, replicas=2)

    with Connection(cluster.brokers[leader].bootstrap, timeout=60) as connection:
        plan = [{"name": topic, "partitions": [{"partition_index": 0, "replicas": [leader, down]}]}]
        response = connection.ask("AlterPartitionReassignments", 0, timeout_ms=30_000, topics=plan)
        assert (response.error_code, response.responses[0].partitions[0].error_code) == (0, 0), response
        assert produce(connection, topic, Batch([b"while pending"]).encode()).error_code == 0
        assert pending(connection, topic) == [([], [removed])]
        cluster.wait_until_appended(topic, removed, b"while pending")

        cluster.start(down)
        wait_for(lambda: not pending(connection, topic), 60, "the reassignment completes")
        (partition,) = connection.ask("Metadata", 12, topics=[{"name": topic}]).topics[0].partitions
        assert (list(partition.replica_nodes), set(partition.isr_nodes)) == ([leader, down], {leader, down})
        cluster.wait_until_appended(topic, down, b"while pending")
        assert produce(connection, topic, Batch([b"completed"]).encode()).error_code == 0
        assert end_offset(connection, topic) == 2
