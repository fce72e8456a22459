"""The procedures of docs/backup.md and docs/recovery.md for restoring nodes and for going on without a replica, under load."""

import re

import pytest

from lib.broker import wait_for
from lib.recovery import back_up, crash, findings, restore, start, start_cluster
from lib.workload import Workload

pytestmark = pytest.mark.timeout(400)


def test_restore_one_node(own_cluster, topic_name, seed):
    cluster = start_cluster(own_cluster)
    with Workload(cluster, topic_name, seed) as workload:
        workload.start()
        back_up(cluster, 1)
        workload.wait_for_progress()
        cluster.brokers[1].stop()
        restore(cluster, 1)
        start(cluster, 1)
        cluster.command("cluster", "status", "--wait")
        workload.wait_for_progress()
        workload.stop_clients()
        workload.check()


@pytest.mark.parametrize("is_stopped", [False, True], ids=["snapshots", "copies-of-stopped-nodes"])
def test_restore_all_nodes(own_cluster, topic_name, seed, is_stopped):
    """The backups differ in age. Everything that was acknowledged before the newest one survives."""
    cluster = start_cluster(own_cluster)
    with Workload(cluster, topic_name, seed) as workload:
        workload.start()
        for number in (1, 2, 3):
            if number == 3:
                workload.stop_clients()
            if is_stopped:
                cluster.brokers[number].stop()
            back_up(cluster, number)
            if number < 3:
                if is_stopped:
                    start(cluster, number)
                cluster.command("cluster", "status", "--wait")
                workload.wait_for_progress()
        cluster.kill()
        for number in cluster.brokers:
            restore(cluster, number)
        start(cluster, 3, 1)
        start(cluster, 2)
        cluster.command("cluster", "status", "--wait")
        workload.check()


def test_go_on_without_an_awaited_replica(own_cluster, topic_name, seed):
    """Under `never`, two brokers do not show that they have every record."""
    cluster = start_cluster(own_cluster, settings={"hanzo.flush.policy": "never"})
    with Workload(cluster, topic_name, seed) as workload:
        workload.start()
        crash(cluster, 1, 2, 3, reboot=True)
        start(cluster, 1, 2)
        message = wait_for(lambda: findings(cluster, "awaited-replica").get("3"), 60, "broker 3 is awaited", every=0.2)
        cluster.refusal("cluster", "status", "--check", broker=1)
        (command,) = re.findall(r"'hanzo-stream ([^']+)'", message)
        wait_for(lambda: cluster.run(*command.split(), broker=1).returncode == 0, 60, "both brokers have reported their logs")
        workload.wait_for_progress()
        wait_for(lambda: workload.topic in findings(cluster, "lost-records"), 60, "cluster status reports the election", every=0.2)
        start(cluster, 3)
        cluster.command("cluster", "status", "--wait")
        workload.stop_clients()
        # These disks kept their unsynced writes, so the election had nothing to lose.
        workload.check()
