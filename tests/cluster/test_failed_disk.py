"""One of a broker's two disks fails: its replicas stay offline, and the other brokers serve them."""

import subprocess

import pytest

from lib import strace
from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import produce
from lib.recovery import CONTROLLER, SETTINGS, ask, create, read, start, start_cluster, wait_for_isr, write

pytestmark = pytest.mark.timeout(300)

# New logs alternate between the two disks, so each gets one topic of every pair.
REPLICAS = {"led-a": [1, 2, 3], "led-b": [1, 2, 3], "idle-a": [2, 1, 3], "idle-b": [2, 1, 3], "busy-a": [2, 1, 3], "busy-b": [2, 1, 3]}
FAILED = ["led-b", "idle-b", "busy-b"]


@pytest.fixture
def cluster(own_cluster, tmp_path):
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)
    cluster = own_cluster(settings=SETTINGS | {"min.insync.replicas": "1"})
    broker = cluster.brokers[1]
    broker.data = tmp_path / f"first,{tmp_path}/second"
    # Root without capabilities is subject to permissions.
    broker.prefix = ("setpriv", "--bounding-set=-all", "--inh-caps=-all")
    start(cluster, 1, 2, 3)

    for topic, replicas in REPLICAS.items():
        create(cluster, replicas, topic)
        write(cluster, range(10), topic)
    assert [topic for topic in REPLICAS if (broker.log_dirs[1] / f"{topic}-0").exists()] == FAILED
    return cluster


def fail_by_io_error(cluster) -> None:
    broker = cluster.brokers[1]
    segment = broker.log_dirs[1] / "busy-b-0" / f"{0:020}.log"
    with strace.Injected(broker.pid, broker.directory, "pwritev,pwrite64:error=EIO", path=segment):
        write(cluster, range(10, 20), "busy-b")


def fail_by_permissions(cluster) -> None:
    """Open files stay writable, so the next append has to roll a segment."""
    cluster.command("configs", "alter", "--topic", "busy-b", "--set", "segment.ms=1")
    subprocess.run(["chmod", "-R", "a-w", cluster.brokers[1].log_dirs[1]], check=True)
    write(cluster, range(10, 20), "busy-b")


def assert_offline(cluster) -> None:
    # With each of these writes, broker 1 fetches again from the leader of its failed replicas.
    for _ in range(5):
        write(cluster, range(1), "busy-a")
        cluster.sync()
        for topic in ask(cluster, 2, "Metadata", 12, topics=[{"name": name} for name in REPLICAS]).topics:
            (partition,) = topic.partitions
            expected = ([2, 3], [1]) if topic.name in FAILED else ([1, 2, 3], [])
            assert (sorted(partition.isr_nodes), partition.offline_replicas) == expected, topic.name


@pytest.mark.parametrize("fail", [fail_by_io_error, fail_by_permissions])
def test_its_replicas_stay_offline(cluster, fail):
    fail(cluster)
    wait_for(lambda: any("offline until restart" in line for line in cluster.brokers[1].log_lines()), 60, "the failure")
    for topic in FAILED:
        wait_for_isr(cluster, {2, 3}, topic)
    assert_offline(cluster)

    # Broker 1 would be next in line.
    cluster.brokers[2].stop()
    for topic in ("led-b", "idle-b"):
        wait_for_isr(cluster, {3}, topic)
        write(cluster, range(10, 20), topic)
        assert read(cluster, topic) == list(range(20))


def test_the_broker_restarts_before_and_after_the_repair(cluster):
    broker = cluster.brokers[1]
    fail_by_permissions(cluster)
    broker.stop()
    start(cluster, 1)
    for topic in REPLICAS.keys() - FAILED:
        wait_for_isr(cluster, {1, 2, 3}, topic)
    assert_offline(cluster)

    broker.stop()
    subprocess.run(["chmod", "-R", "u+w", broker.log_dirs[1]], check=True)
    start(cluster, 1)
    for topic in FAILED:
        wait_for_isr(cluster, {1, 2, 3}, topic)
    cluster.lead("busy-b", 1)
    assert read(cluster, "busy-b") == list(range(20))


def test_a_failure_is_reported_when_the_controller_is_back(own_cluster, tmp_path):
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)
    cluster = start_cluster(own_cluster, dedicated_controller=True, disks=2)
    broker = cluster.brokers[1]
    for topic in ("led-a", "led-b"):
        create(cluster, [1, 2, 3], topic)
        write(cluster, range(10), topic)
    cluster.kill(CONTROLLER)
    # A new producer may request its id from any broker, and at least one has not issued any yet.
    for number in (1, 2, 3):
        assert ask(cluster, number, "InitProducerId", 1, transactional_id=None, transaction_timeout_ms=1000).error_code == 0

    segment = broker.log_dirs[1] / "led-b-0" / f"{0:020}.log"
    with strace.Injected(broker.pid, tmp_path, "pwritev,pwrite64:error=EIO", path=segment), cluster.connect(1) as connection:
        assert produce(connection, "led-b", Batch([b"refused"]).encode()).error_code != 0
    # Kafka would stop the whole broker after a while.
    write(cluster, range(10, 20), "led-a")

    start(cluster, CONTROLLER)
    wait_for_isr(cluster, {2, 3}, "led-b")
    write(cluster, range(10, 20), "led-b")
    assert read(cluster, "led-b") == list(range(20))
