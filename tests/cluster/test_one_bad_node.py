"""A wrong clock, a damaged file or a bad disk on one node costs the cluster no record."""

import time
from contextlib import ExitStack

import pytest

from lib import strace
from lib.batch import Batch
from lib.broker import WithVariables, wait_for
from lib.clock import Clock
from lib.power import PowerCutDisk
from lib.produce import produce
from lib.quorum import offline
from lib.recovery import SETTINGS, TOPIC, ask, create, findings, read, start, states, wait_for_isr, write
from lib.tiered import first_local_offset

pytestmark = pytest.mark.timeout(300)
DAY_SECONDS = 86_400
RECORDS = range(1000)


@pytest.fixture
def cluster(own_cluster):
    """Not started yet."""
    settings = {**SETTINGS, "log.retention.check.interval.ms": "100", "auto.leader.rebalance.enable": "false"}
    settings["hanzo.retention.grace.ms"] = "0"
    # A busy test machine must not move leaders.
    return own_cluster(settings=settings | {"broker.session.timeout.ms": "60000"}, kind=lambda _: WithVariables)


def test_a_follower_whose_clock_is_ahead_deletes_only_what_its_leader_has(cluster, tmp_path):
    clock = Clock(tmp_path)
    clock.shift(30 * DAY_SECONDS)
    cluster.brokers[3].variables = clock.variables
    cluster.start()
    for topic in (TOPIC, "expired"):
        create(cluster, [1, 2, 3], topic)
    write(cluster, RECORDS)
    # Two deletions, one after the other, enclose a whole retention check of the follower.
    for end in (1, 2):
        with cluster.connect(1) as connection:
            batch = Batch([b"old"], timestamp_ms=int(time.time() - 8 * DAY_SECONDS) * 1000)
            assert produce(connection, "expired", batch.encode()).error_code == 0
        wait_for(lambda end=end: first_local_offset(cluster.brokers[3], "expired") == end, 60, "the follower applies the leader's start")

    cluster.brokers[3].stop()
    clock.shift(0)
    start(cluster, 3)
    wait_for_isr(cluster, {1, 2, 3})
    cluster.lead(TOPIC, 3)
    assert cluster.leader_of(TOPIC) == 3 and read(cluster) == list(RECORDS)


def start_with_records(cluster) -> None:
    cluster.start()
    create(cluster, [1, 2, 3])
    write(cluster, RECORDS)


def has_repaired(broker) -> bool:
    return any("the damaged log is discarded" in line or "the damaged log is repaired" in line for line in broker.log_lines())


@pytest.mark.parametrize("name", ["leader-epoch-checkpoint", "partition.metadata"])
def test_a_replica_with_a_zeroed_file_rebuilds_it(cluster, name):
    start_with_records(cluster)
    victim = cluster.brokers[3]
    victim.stop()
    path = victim.data / f"{TOPIC}-0" / name
    path.write_bytes(bytes(path.stat().st_size))
    assert "has replicas on other brokers (1, 2)" in offline(victim.data, "repair-log", f"{TOPIC}-0", status=2)
    start(cluster, 3)
    wait_for(lambda: any(f"{name} was damaged" in line for line in victim.log_lines()), 60, victim.log_tail)
    wait_for_isr(cluster, {1, 2, 3})
    cluster.lead(TOPIC, 3)
    assert cluster.leader_of(TOPIC) == 3 and read(cluster) == list(RECORDS)


def test_a_leader_with_a_bad_sector_steps_aside(cluster, tmp_path):
    start_with_records(cluster)
    victim = cluster.brokers[1]
    # Its next process has not read or written the records.
    victim.stop()
    start(cluster, 1)
    wait_for_isr(cluster, {1, 2, 3})
    cluster.lead(TOPIC, 1)
    reads, segments = "pread64,preadv2,sendfile", list(victim.data.glob(f"{TOPIC}-0/*.log"))
    with strace.Injected(victim.pid, tmp_path, f"{reads}:error=EIO", calls=reads, path=segments):
        assert read(cluster) == list(RECORDS)
    wait_for(lambda: has_repaired(victim), 60, victim.log_tail)
    wait_for_isr(cluster, {1, 2, 3})


@pytest.mark.parametrize("policy", ["auto", "never"])
def test_the_target_of_a_move_loses_power_when_the_move_ends(cluster, tmp_path, policy):
    with ExitStack() as stack:
        disk, target = PowerCutDisk(tmp_path / "power"), cluster.brokers[3]
        stack.callback(disk.remove)
        target.data = disk.mountpoint / "data"
        for broker in cluster.brokers.values():
            broker.settings["hanzo.flush.policy"] = policy
        cluster.start()
        create(cluster, [1])
        write(cluster, RECORDS)
        move = [{"name": TOPIC, "partitions": [{"partition_index": 0, "replicas": [3]}]}]
        assert ask(cluster, 1, "AlterPartitionReassignments", 0, timeout_ms=30_000, topics=move).error_code == 0
        wait_for(lambda: (3, {3}) in states(cluster), 60, "the move ends", every=0)
        disk.cut_under(target.pid)
        target.kill()
        disk.power_on()
        (target.data / "hanzo-metadata" / "boot-id").unlink(missing_ok=True)
        start(cluster, 3)
        wait_for_isr(cluster, {3})
        assert read(cluster) == list(RECORDS)
        cluster.stop()


def test_a_leader_whose_clock_is_ahead_expires_by_size_only(cluster, tmp_path):
    clock = Clock(tmp_path)
    clock.shift(30 * DAY_SECONDS)
    cluster.brokers[1].variables = clock.variables
    start_with_records(cluster)
    create(cluster, [1, 2, 3], "limited")
    cluster.command("configs", "alter", "--topic", "limited", "--set", "retention.bytes=1", "--set", "segment.ms=1", "--yes")
    assert "minutes ahead of most voters" in wait_for(lambda: findings(cluster, "clock-ahead"), 60, "the note")["1"]
    # Two deletions, one after the other, enclose a whole retention check.
    for end in (1, 2):
        write(cluster, range(end * 10, end * 10 + 1), "limited")
        write(cluster, range(1), "limited")
        wait_for(lambda end=end: first_local_offset(cluster.brokers[1], "limited") >= 2 * end - 1, 60, "retention by size")
    assert cluster.leader_of(TOPIC) == 1 and read(cluster) == list(RECORDS)

    clock.shift(0)
    wait_for(lambda: findings(cluster, "clock-ahead") == {}, 60, "the note ends")
