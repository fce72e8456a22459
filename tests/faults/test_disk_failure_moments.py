"""One of two disks fails while the broker is idle, rolls a segment, stops, or moves a partition. A repair brings every record back."""

from pathlib import Path

import pytest

from lib import strace
from lib.batch import Batch
from lib.broker import Broker, wait_for
from lib.produce import produce
from lib.wire import Connection

from .test_failed_directory import KAFKA_STORAGE_ERROR, NO_SYNC, metric, placed
from .test_log_dirs import PARTITIONS, listed, topic_with_records, values, write_to_all
from .test_start_with_failed_disk import HALF_OFFLINE, UNPRIVILEGED, chmod

TOPIC = "orders"


@pytest.fixture
def start(request, own_broker, tmp_path):
    """Starts a broker with two partitions in each of two directories. The first has the metadata log."""
    if request.config.getoption("--kafka"):
        pytest.skip("injects faults into this repository's binary")

    def start(settings: dict[str, str]) -> Broker:
        broker = own_broker({"hanzo.start.wait.ms": "0"} | settings, data=listed(tmp_path / "first", tmp_path / "second"))
        broker.prefix = UNPRIVILEGED
        broker.expect_complaint(str(tmp_path / "second"))
        broker.start()
        topic_with_records(broker, TOPIC)
        return broker

    return start


def wait_until_offline(broker: Broker) -> None:
    wait_for(lambda: metric(broker, "kafka_offline_log_directories") == 1, 60, "the directory is offline")


def move(broker: Broker, partition: int, directory: Path) -> int:
    dirs = [{"path": str(directory), "topics": [{"name": TOPIC, "partitions": [partition]}]}]
    with Connection(broker.bootstrap, 60) as connection:
        return connection.ask("AlterReplicaLogDirs", 2, dirs=dirs).results[0].partitions[0].error_code


def described(broker: Broker) -> list:
    with Connection(broker.bootstrap, 60) as connection:
        return sorted(connection.ask("DescribeLogDirs", 4, topics=None).results, key=lambda result: result.log_dir)


def repair(broker: Broker) -> None:
    broker.stop()
    chmod("-R u+rwX", broker.log_dirs[1])
    broker.start()

    assert [records[0] for records in values(broker, TOPIC)] == [b"old"] * PARTITIONS
    assert write_to_all(broker, TOPIC) == [0] * PARTITIONS


@pytest.mark.parametrize("interval", ["log.flush.offset.checkpoint.interval.ms", "log.roll.ms"])
def test_a_failed_checkpoint_or_roll_takes_the_directory_offline(start, interval):
    broker = start({interval: "100"})
    first, second = broker.log_dirs
    (healthy, _), (failed, _) = placed(broker.log_dirs, TOPIC, PARTITIONS)

    # Open files stay writable, so only the creation of a file fails.
    chmod("-R a-w", second)
    wait_for(lambda: sorted(write_to_all(broker, TOPIC)) == HALF_OFFLINE, 60, "the directory's partitions are refused", every=0.2)
    wait_until_offline(broker)

    assert [(result.error_code, len(result.topics)) for result in described(broker)] == [(0, 1), (KAFKA_STORAGE_ERROR, 0)]
    assert move(broker, healthy, second) == KAFKA_STORAGE_ERROR
    assert move(broker, failed, first) == KAFKA_STORAGE_ERROR
    repair(broker)


def test_a_stop_that_cannot_sync_is_not_taken_for_a_clean_one(start, tmp_path):
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)
    broker = start({"hanzo.flush.policy": "never"})
    second = broker.log_dirs[1]
    segments = sorted(second.glob("*/*.log"))

    with strace.Injected(broker.pid, tmp_path, *NO_SYNC, path=[second, *segments]) as faults:
        write_to_all(broker, TOPIC)
        broker.process.terminate()
        broker.process.wait(60)
    assert faults.injected() > 0

    # After a clean stop, a torn batch would be damage, and the partition would take no records.
    segments[0].write_bytes(segments[0].read_bytes()[:-5])
    broker.expect_complaint("partition=orders-")
    broker.start()
    assert [records[0] for records in values(broker, TOPIC)] == [b"old"] * PARTITIONS
    assert write_to_all(broker, TOPIC) == [0] * PARTITIONS


def test_an_unfinished_move_does_not_replace_a_partition_whose_disk_has_failed(start):
    broker = start({"replica.alter.log.dirs.io.max.bytes.per.second": "1000"})
    first, second = broker.log_dirs
    _, (moving, _) = placed(broker.log_dirs, TOPIC, PARTITIONS)
    with Connection(broker.bootstrap, 60) as connection:
        for _ in range(8):
            assert produce(connection, TOPIC, Batch([b"x" * 500_000]).encode(), partition=moving).error_code == 0

    assert move(broker, moving, first) == 0
    wait_for(lambda: any(first.glob(f"{TOPIC}-{moving}*")), 60, "the copy has begun")
    broker.kill()
    chmod("a-rwx", second)
    broker.start()
    assert write_to_all(broker, TOPIC)[moving] == KAFKA_STORAGE_ERROR

    repair(broker)
    with Connection(broker.bootstrap, 60) as connection:
        assert produce(connection, TOPIC, Batch([b"next"]).encode(), partition=moving).base_offset == 10
