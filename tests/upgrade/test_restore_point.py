"""A replica that was added after a restore by 0.8.0 learns the restore point with `cluster upgrade`, and not before."""

import subprocess

import pytest

from lib import released
from lib.batch import Batch
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.produce import produce

OLD = released.binary("c69edbb")
OUT_OF_ORDER_SEQUENCE_NUMBER = 45


def send(cluster: Cluster, broker: int, sequence: int) -> int:
    """Produces one batch of an idempotent producer, and returns the error code."""
    batch = Batch([b"value"], producer_id=7, producer_epoch=0, base_sequence=sequence)
    with cluster.connect(broker) as connection:
        return produce(connection, "orders", batch.encode()).error_code


@pytest.mark.timeout(300)
def test_a_follower_reports_the_restore_point_after_the_upgrade(tmp_path):
    cluster = Cluster(tmp_path, count=2)
    restored, added = cluster.brokers.values()
    voter = restored.settings["controller.quorum.voters"].split(",")[0]
    for broker in (restored, added):
        broker.settings["controller.quorum.voters"] = voter
    added.settings |= {"process.roles": "broker", "listeners": f"PLAINTEXT://{added.bootstrap}"}

    try:
        restored.binary = OLD
        cluster.start(1)
        cluster.create_topic("orders", 1, replicas=1)
        wait_for(lambda: send(cluster, 1, 0) == 0, 60, "the first batch is stored")
        restored.stop()
        subprocess.run([OLD, "restore", "--in-place", "--data-dir", restored.data], check=True)

        restored.binary = None
        cluster.start(1, 2)
        cluster.command("cluster", "reassign", "--topic", "orders", "--replication-factor", "2", "--yes")
        cluster.wait_until_in_sync("orders", replicas=2)
        cluster.lead("orders", 2)

        # The documented limit. Sequence 1 stands for a batch that the backup lacks.
        wait_for(lambda: send(cluster, 2, 2) == OUT_OF_ORDER_SEQUENCE_NUMBER, 60, "broker 2 leads")
        assert not list(added.data.rglob("*.restored"))

        cluster.command("cluster", "upgrade")
        wait_for(lambda: list(added.data.rglob("orders-0/*.restored")), 60, "broker 2 has the restore point")
        assert cluster.leader_of("orders") == 2
        assert send(cluster, 2, 2) == 0
    finally:
        cluster.kill()
