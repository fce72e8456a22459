"""After all replicas of a partition were down, the most complete log leads, whatever disk a node returns with and in whatever order."""

import shutil
import subprocess

import pytest

from lib import recovery
from lib.broker import release_binary, wait_for
from lib.produce import end_offset
from lib.recovery import TOPIC, back_up, crash, create, findings, read, restore, start, start_cluster, wait_for_isr, wipe, write
from lib.wire import Connection

pytestmark = pytest.mark.timeout(300)


def remove_partition(cluster, number: int) -> None:
    (directory,) = cluster.brokers[number].directory.glob(f"disk-?/{TOPIC}-0")
    shutil.rmtree(directory)


def roll_back(cluster, number: int) -> None:
    restore(cluster, number, block_level=True)


def metadata_records(cluster, number: int) -> str:
    files = (cluster.brokers[number].data / "hanzo-metadata").glob("*.log")
    return subprocess.run([release_binary(), "dump", "--records", *files], capture_output=True, text=True, timeout=60).stdout


def wait_until_awaited(cluster, *numbers: int) -> None:
    def are_awaited() -> bool:
        is_leaderless = all(leader == -1 for leader, _ in recovery.states(cluster))
        return is_leaderless and set(findings(cluster, "awaited-replica")) == {str(number) for number in numbers}

    wait_for(are_awaited, 60, lambda: f"brokers {numbers} are awaited: {recovery.states(cluster)}", every=0.2)


@pytest.mark.parametrize("damage", [wipe, remove_partition, roll_back])
def test_the_last_node_to_return_from_a_power_loss_has_lost_records(own_cluster, damage):
    cluster = start_cluster(own_cluster, disks=2)
    create(cluster, [3, 1, 2])
    write(cluster, range(300))
    back_up(cluster, 3)
    write(cluster, range(300, 600))
    crash(cluster, 1, 2, 3, reboot=True)
    damage(cluster, 3)
    start(cluster, 1, 2)
    start(cluster, 3)
    wait_for_isr(cluster, {1, 2, 3})
    assert read(cluster) == list(range(600))


@pytest.mark.parametrize("damage", [wipe, roll_back])
def test_the_sole_isr_member_returns_first_and_has_lost_records(own_cluster, damage):
    """The snapshot has the current broker epoch and boot id."""
    cluster = start_cluster(own_cluster, dedicated_controller=True, disks=2, settings={"min.insync.replicas": "1"})
    create(cluster, [3, 1, 2])
    write(cluster, range(300))
    back_up(cluster, 3)
    write(cluster, range(300, 600))
    crash(cluster, 1, 2)
    wait_for_isr(cluster, {3})
    crash(cluster, 3)
    damage(cluster, 3)
    start(cluster, 3)
    wait_until_awaited(cluster, 1, 2)
    start(cluster, 1, 2)
    wait_for_isr(cluster, {1, 2, 3})
    assert read(cluster) == list(range(600))


def test_a_clean_shutdown_counts_only_with_the_current_broker_epoch(own_cluster):
    cluster = start_cluster(own_cluster, dedicated_controller=True)
    create(cluster, [1, 2, 3])
    write(cluster, range(10))
    cluster.brokers[3].stop()
    back_up(cluster, 3)
    start(cluster, 3)
    wait_for_isr(cluster, {1, 2, 3})
    write(cluster, range(10, 100))
    for number in (1, 2, 3):
        cluster.brokers[number].stop()
    roll_back(cluster, 3)
    start(cluster, 3)
    wait_until_awaited(cluster, 1, 2)
    # Now its mark has the current epoch, but its log is as old as before.
    cluster.brokers[3].stop()
    start(cluster, 3)
    wait_until_awaited(cluster, 1, 2)
    start(cluster, 2)
    wait_for_isr(cluster, {2, 3})
    assert read(cluster) == list(range(100))


@pytest.mark.parametrize(("policy", "reboot"), [("always", True), ("auto", True), ("never", False)])
def test_two_replicas_that_lost_nothing_do_not_wait_for_the_third(own_cluster, policy, reboot):
    cluster = start_cluster(own_cluster, settings={"hanzo.flush.policy": policy})
    create(cluster, [1, 2, 3])
    write(cluster, range(600))
    crash(cluster, 1, 2, 3, reboot=reboot)
    start(cluster, 1, 2)
    wait_for_isr(cluster, {1, 2})
    assert read(cluster) == list(range(600))


def test_a_killed_sole_leader_keeps_its_high_watermark(own_cluster):
    cluster = start_cluster(own_cluster)
    create(cluster, [1, 2])
    write(cluster, range(100))
    cluster.brokers[2].stop()
    wait_for_isr(cluster, {1})
    checkpoint = cluster.brokers[1].data / "replication-offset-checkpoint"
    wait_for(lambda: checkpoint.exists() and f"{TOPIC} 0 100" in checkpoint.read_text(), 30, "the high watermark is saved")
    wait_for(lambda: "bound_offset: 100" in metadata_records(cluster, 3), 30, "the controller knows how much broker 2 can have", every=0.2)
    crash(cluster, 1)
    start(cluster, 1)
    wait_for_isr(cluster, {1})
    with Connection(cluster.brokers[1].bootstrap, 30) as connection:
        assert end_offset(connection, TOPIC) == 100
    assert read(cluster) == list(range(100))


def test_a_leader_whose_segments_were_removed_after_a_clean_stop_steps_down(own_cluster):
    cluster = start_cluster(own_cluster, dedicated_controller=True)
    create(cluster, [1, 2, 3])
    write(cluster, range(100))
    for number in (1, 2, 3):
        cluster.brokers[number].stop()
    for file in cluster.brokers[3].data.glob(f"{TOPIC}-0/0*"):
        file.unlink()
    start(cluster, 3)
    start(cluster, 1, 2)
    wait_for_isr(cluster, {1, 2, 3})
    assert read(cluster) == list(range(100))


def test_all_nodes_are_restored_and_the_newest_backup_starts_last(own_cluster):
    """The first two nodes continue from older metadata, in which the clean shutdown of node 2 has the current broker epoch."""
    cluster = start_cluster(own_cluster)
    create(cluster, [1, 2, 3])
    for number in (1, 2, 3):
        write(cluster, range(200 * number - 200, 200 * number))
        cluster.stop()
        back_up(cluster, number)
        start(cluster, 1, 2, 3)
        wait_for_isr(cluster, {1, 2, 3})
    cluster.kill()
    for number in (1, 2, 3):
        restore(cluster, number)
    start(cluster, 1, 2)
    wait_until_awaited(cluster, 3)
    start(cluster, 3)
    wait_for_isr(cluster, {1, 2, 3})
    assert read(cluster) == list(range(600))
