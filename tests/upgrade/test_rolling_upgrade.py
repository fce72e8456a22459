"""Three nodes of 2ddb31d are upgraded one by one under load, rolled back, and upgraded for good; the history checker finds no loss."""

from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from lib import released
from lib.cluster import Cluster
from lib.rest import Rest
from lib.workload import SETTINGS, Workload


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path, settings=SETTINGS)
    try:
        for broker in cluster.brokers.values():
            broker.binary, broker.seconds_to_start = released.BINARY, 60
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


def replace_binary(cluster: Cluster, workload: Workload, number: int, binary: Path | None) -> None:
    broker = cluster.brokers[number]
    broker.stop()
    workload.wait_for_progress()
    broker.binary = binary
    broker.start()
    cluster.command("cluster", "status", "--wait")
    workload.wait_for_progress()
    # Each node forwards a change to the controller and to the leader of _schemas, whichever version they run.
    for other, node in cluster.brokers.items():
        cluster.command("configs", "alter", "--topic", workload.topic, "--set", f"retention.ms={number}{other}d", broker=other)
        Rest(node.registry).register(f"subject-{broker.pid}-{other}", {"type": "object"})


def delete_records_with_an_old_follower(cluster: Cluster) -> None:
    """Node 1 never reports its log start offset, so the leader must not wait for it."""
    cluster.command("kafka-topics", "--create", "--topic", "purged", "--replica-assignment", "2:3:1")
    cluster.command("perf", "produce", "purged", "--records", "20")
    admin = cluster.admin()
    (deleted,) = admin.delete_records([TopicPartition("purged", 0, 10)]).values()
    assert deleted.result(30).low_watermark == 10


@pytest.mark.timeout(900)
def test_upgrade_and_rollback_under_load(cluster, topic_name, seed):
    with Workload(cluster, topic_name, seed) as workload:
        workload.start()
        for binary in (None, released.BINARY):
            for number in cluster.brokers:
                replace_binary(cluster, workload, number, binary)
        for number in (3, 2):
            replace_binary(cluster, workload, number, None)
        cluster.refusal("cluster", "upgrade")
        delete_records_with_an_old_follower(cluster)
        replace_binary(cluster, workload, 1, None)

        assert "hanzo-stream cluster upgrade" in cluster.command("cluster", "status", "--check")
        cluster.command("cluster", "upgrade")
        workload.wait_for_progress()
        assert "cluster upgrade" not in cluster.command("cluster", "status", "--wait")
        cluster.kill()
        cluster.start()
        workload.wait_for_progress()
        workload.stop_clients()
        workload.check()
    assert [line for broker in cluster.brokers.values() for line in broker.log_lines() if " ERROR " in line or "panicked" in line] == []
