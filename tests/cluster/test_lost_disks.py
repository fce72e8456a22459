"""A broker returns without a disk: committed offsets move only if records are gone, and its new replicas can lead."""

import shutil

import pytest

from lib import recovery
from lib.broker import wait_for
from lib.recovery import GROUP, TOPIC, ask, commit, committed, create, findings, read, start, start_cluster, wait_for_isr, wipe, write
from lib.router import Router
from lib.share_groups import SETTINGS, STATE_TOPIC, ShareGroup

pytestmark = pytest.mark.timeout(300)


def reported_losses(cluster) -> dict[str, str]:
    return wait_for(lambda: findings(cluster, "lost-records"), 60, "cluster status reports a loss", every=0.2)


def test_forgetting_a_directory_resets_only_partitions_without_another_replica(own_cluster):
    cluster = start_cluster(own_cluster, disks=2)
    create(cluster, [1, 2, 3])
    commit(cluster, 0)
    cluster.wait_until_in_sync("__consumer_offsets")
    # New logs alternate between the two disks, so each disk gets one topic of each pair.
    replicas = {"replicated-a": [1, 2, 3], "replicated-b": [1, 2, 3], "single-a": [1], "single-b": [1]}
    for topic, brokers in replicas.items():
        create(cluster, brokers, topic)
        write(cluster, range(100), topic)
        commit(cluster, 100, topic)
    cluster.brokers[1].stop()
    disk = cluster.brokers[1].log_dirs[1]
    (copied, lost) = (topic for topic in replicas if (disk / f"{topic}-0").exists())
    shutil.rmtree(disk)
    start(cluster, 1)
    for group in (f"{GROUP}-{number}" for number in range(8)):
        assert ask(cluster, 1, "FindCoordinator", 3, key=group, key_type=0).error_code == 0
    assert committed(cluster, lost) == 100, "the disk may still come back"

    cluster.command("cluster", "log-dirs", "--forget", str(disk), "--broker", "1", "--yes")
    wait_for(lambda: committed(cluster, lost) == 0, 60, "the offset of the lost partition is reset")
    wait_for_isr(cluster, {1, 2, 3}, copied)
    assert [topic for topic in replicas if committed(cluster, topic) != 100] == [lost]
    assert list(reported_losses(cluster)) == [lost]
    cluster.lead(copied, 1)
    assert read(cluster, copied) == list(range(100))


def test_a_coordinator_keeps_the_offsets_of_replicated_partitions_on_its_forgotten_disk(own_cluster):
    cluster = start_cluster(own_cluster, disks=2, settings={"offsets.topic.num.partitions": "1"})
    wait_for(lambda: ask(cluster, 1, "FindCoordinator", 3, key=GROUP, key_type=0).error_code == 0, 60, "a coordinator")
    create(cluster, [1, 2, 3])
    write(cluster, range(100))
    commit(cluster, 100)
    cluster.brokers[1].stop()
    disk = cluster.brokers[1].log_dirs[1]
    assert (disk / f"{TOPIC}-0").exists()
    shutil.rmtree(disk)
    start(cluster, 1)
    wait_for_isr(cluster, {1, 2, 3}, "__consumer_offsets")
    cluster.lead("__consumer_offsets", 1)
    cluster.command("cluster", "log-dirs", "--forget", str(disk), "--broker", "1", "--yes")
    wait_for_isr(cluster, {1, 2, 3})
    assert committed(cluster) == 100


def test_the_only_replica_is_wiped(own_cluster):
    cluster = start_cluster(own_cluster)
    create(cluster, [1])
    write(cluster, range(100))
    commit(cluster, 100)
    cluster.brokers[1].stop()
    wipe(cluster, 1)
    start(cluster, 1)
    wait_for(lambda: committed(cluster) == 0, 60, "the committed offset is reset")
    wait_for_isr(cluster, {1})
    assert f"{TOPIC}-0 from offset 0" in reported_losses(cluster)[TOPIC]
    lines = cluster.brokers[1].log_lines
    wait_for(lambda: any("ERROR" in line and "records from offset 0 on are lost" in line for line in lines()), 60, "the ERROR line")
    # Every later coordinator learns of the same loss, and must leave newer commits alone.
    write(cluster, range(20))
    commit(cluster, 20)
    cluster.stop()
    start(cluster, 1, 2, 3)
    cluster.command("cluster", "status", "--wait")
    assert committed(cluster) == 20


def test_a_partition_moves_to_a_broker_that_returns_with_a_new_disk(own_cluster):
    cluster = start_cluster(own_cluster)
    create(cluster, [1, 2])
    write(cluster, range(100))
    cluster.brokers[3].stop()
    wanted = [{"name": TOPIC, "partitions": [{"partition_index": 0, "replicas": [3, 2]}]}]
    response = ask(cluster, 1, "AlterPartitionReassignments", 0, timeout_ms=30_000, topics=wanted)
    assert (response.error_code, response.responses[0].partitions[0].error_code) == (0, 0), response
    wipe(cluster, 3)
    start(cluster, 3)
    wait_for_isr(cluster, {2, 3})
    cluster.command("cluster", "elect-leaders", "--topic", TOPIC, broker=3)
    assert recovery.states(cluster)[-1][0] == 3
    assert read(cluster) == list(range(100))


def test_a_partition_directory_of_a_single_node_is_removed(own_cluster):
    cluster = own_cluster(count=1)
    start(cluster, 1)
    create(cluster, [1])
    write(cluster, range(100))
    commit(cluster, 100)
    cluster.stop()
    shutil.rmtree(cluster.brokers[1].data / f"{TOPIC}-0")
    start(cluster, 1)
    wait_for(lambda: committed(cluster) == 0, 60, "the committed offset is reset")
    assert list(reported_losses(cluster)) == [TOPIC]
    write(cluster, range(10))
    assert read(cluster) == list(range(10))


def test_a_share_group_gets_the_records_that_replace_lost_ones(own_cluster):
    cluster = start_cluster(own_cluster, settings=SETTINGS)
    create(cluster, [1])
    write(cluster, range(100))
    with Router(cluster.connect, [2, 3, 1]) as router:
        group = ShareGroup(router, "workers", TOPIC)
        group.reset({0: 5})
        group.store(10, 99)
        for topic in (STATE_TOPIC, "__consumer_offsets"):
            cluster.wait_until_in_sync(topic)
        cluster.brokers[1].stop()
        wipe(cluster, 1)
        start(cluster, 1)
        write(cluster, range(20))
        wait_for(lambda: group.offsets() == {0: (0, 20)}, 60, "no new record counts as finished")
