"""Copies of a node or of a cluster, a needless recover-quorum, and volumes that are replaced or mounted again."""

import shutil
import subprocess
from contextlib import ExitStack

import pytest

from lib.broker import HanzoStream, release_binary, wait_for
from lib.power import PowerCutDisk
from lib.quorum import describe, digests, offline, snapshot, wait_for_voters
from lib.recovery import SETTINGS, TOPIC, create, read, start, start_cluster, states, wait_for_isr, write

pytestmark = pytest.mark.timeout(300)
RECORDS = range(200)
# A busy test machine must not fence anybody.
PATIENT = {"broker.session.timeout.ms": "60000"}


def has_logged(broker, text: str) -> bool:
    return any(text in line for line in broker.log_lines())


@pytest.fixture
def brokers(own_cluster):
    """Three broker-only nodes with records, and a controller."""
    cluster = start_cluster(own_cluster, dedicated_controller=True, settings=PATIENT)
    create(cluster, [1, 2, 3])
    write(cluster, RECORDS)
    return cluster


@pytest.fixture
def clone(brokers, tmp_path):
    """Broker 1's configuration on other ports, with an empty disk. Not started."""
    clone = HanzoStream(tmp_path / "clone", brokers.brokers[1].settings)
    clone.settings["listeners"] = f"PLAINTEXT://{clone.bootstrap}"
    yield clone
    clone.kill()


@pytest.mark.parametrize("disk", ["copied", "empty"])
def test_a_clone_of_a_running_broker_is_refused(brokers, clone, disk):
    if disk == "copied":
        snapshot(brokers, 1, clone.data)
    clone.launch()
    assert clone.process.wait(60) == 2
    assert "DUPLICATE_BROKER_REGISTRATION" in clone.log_tail()
    brokers.kill(1)
    start(brokers, 1)
    wait_for_isr(brokers, {1, 2, 3})
    assert read(brokers) == list(RECORDS)


def test_a_broker_that_was_replaced_exits(brokers, clone):
    original = brokers.brokers[1]
    snapshot(brokers, 1, clone.data)
    with brokers.frozen(1):
        clone.start()
    assert original.process.wait(60) == 2
    assert f"another process, at {clone.bootstrap}, has replaced this one" in original.log_tail()
    brokers.brokers[1] = clone
    wait_for_isr(brokers, {1, 2, 3})
    assert read(brokers) == list(RECORDS)
    clone.stop()


def test_a_running_majority_survives_recover_quorum(own_cluster):
    cluster = start_cluster(own_cluster, settings=PATIENT)
    create(cluster, [1, 2, 3])
    create(cluster, [3], "single")
    write(cluster, RECORDS, "single")
    node = cluster.brokers[3]
    node.stop()
    before = digests(node.data)
    assert "other voters are running with their metadata logs (1, 2)" in offline(node.data, "recover-quorum", "--yes", status=2)
    assert digests(node.data) == before

    # The command does not reach them this time.
    command = ["unshare", "--net", release_binary(), "recover-quorum", "--yes", "--data-dir", node.data]
    subprocess.run(command, check=True, capture_output=True)
    node.start()
    cluster.unreachable.add(3)
    majority = [cluster.brokers[1], cluster.brokers[2]]
    wait_for(lambda: any(has_logged(voter, "this quorum has a majority and goes on") for voter in majority), 60, node.log_tail)
    cluster.command("topics", "create", "afterwards", "--replication-factor", "2", broker=1)

    node.stop()
    shutil.rmtree(node.data / "hanzo-metadata")
    cluster.unreachable.clear()
    start(cluster, 3)
    wait_for_isr(cluster, {1, 2, 3})
    wait_for_isr(cluster, {3}, "single")
    assert read(cluster, "single") == list(RECORDS)


def test_a_cluster_that_was_founded_on_unmounted_volumes_does_not_mix_with_the_real_one(own_cluster):
    cluster = start_cluster(own_cluster, settings=PATIENT)
    create(cluster, [1, 2, 3])
    write(cluster, RECORDS)
    cluster.stop()
    for node in cluster.brokers.values():
        node.data.rename(node.directory / "volume")
    start(cluster, 1, 2, 3)
    wait_for_voters(cluster, 1, [1, 2, 3])
    for number in range(10):
        cluster.command("topics", "create", f"twin-{number}")

    def mount(number: int) -> None:
        node = cluster.brokers[number]
        node.stop()
        shutil.rmtree(node.data)
        (node.directory / "volume").rename(node.data)

    mount(3)
    cluster.brokers[3].launch()
    wait_for(lambda: has_logged(cluster.brokers[3], "founded separately"), 60, cluster.brokers[3].log_tail)
    cluster.kill(3)
    mount(1)
    mount(2)
    start(cluster, 1, 2, 3)
    wait_for_isr(cluster, {1, 2, 3})
    assert read(cluster) == list(RECORDS)
    assert "twin" not in cluster.command("topics", "list")


def test_the_disk_with_the_metadata_log_is_replaced(own_cluster):
    cluster = start_cluster(own_cluster, disks=2, settings=PATIENT)
    topics = [f"single-{number}" for number in range(4)]
    for topic in topics:
        create(cluster, [3], topic)
        write(cluster, RECORDS, topic)
    create(cluster, [1, 2, 3])
    write(cluster, RECORDS)
    node = cluster.brokers[3]
    replaced, intact = node.log_dirs
    kept = [topic for topic in topics if (intact / f"{topic}-0").exists()]
    before = {row["node"]: row["directory_id"] for row in describe(cluster, 1)["replicas"]}
    node.stop()
    shutil.rmtree(replaced)
    replaced.mkdir()

    start(cluster, 3)
    cluster.command("cluster", "status", "--check", "--wait", "60s")
    assert kept and [read(cluster, topic) for topic in [*kept, TOPIC]] == [list(RECORDS)] * (len(kept) + 1)
    assert (replaced / "hanzo-metadata").is_dir()

    def has_its_new_id() -> bool:
        ids = {row["directory_id"] for row in describe(cluster, 1)["replicas"]}
        return len(ids) == 3 and before[3] not in ids

    wait_for(has_its_new_id, 60, lambda: describe(cluster, 1))


def test_volumes_that_were_mounted_again_wait_as_after_a_power_loss(own_cluster, tmp_path):
    with ExitStack() as stack:
        cluster = own_cluster(settings=SETTINGS | PATIENT | {"hanzo.flush.policy": "never"})
        disk = PowerCutDisk(tmp_path / "power")
        stack.callback(disk.remove)
        stack.callback(cluster.kill)
        for number in (1, 2):
            cluster.brokers[number].data = disk.mountpoint / f"data-{number}"
        cluster.start()
        create(cluster, [1, 2, 3])
        subprocess.run(["sync", "--file-system", disk.mountpoint], check=True)
        write(cluster, RECORDS)
        with cluster.frozen(1), cluster.frozen(2), cluster.frozen(3):
            disk.cut()
            cluster.kill()
        disk.power_on()

        start(cluster, 1, 2)

        def status() -> str:
            return cluster.run("cluster", "status").stdout

        wait_for(lambda: "broker 3" in status().partition(f"{TOPIC}-0")[2], 60, status)
        assert {leader for leader, _ in states(cluster)} == {-1}
        start(cluster, 3)
        wait_for_isr(cluster, {1, 2, 3})
        assert read(cluster) == list(RECORDS)
        cluster.stop()
