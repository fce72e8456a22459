"""Log directories are known by what is in them, and not by their place in log.dirs."""

import subprocess
from pathlib import Path

import pytest

from lib import strace
from lib.batch import Batch, read_batches
from lib.broker import Broker, release_binary, wait_for
from lib.produce import end_offset, fetch, produce
from lib.terminal import Terminal
from lib.wire import Connection
from .conftest import create_topic
from .test_failed_directory import KAFKA_STORAGE_ERROR, coordinator_error, metric
from .test_start_errors import assert_refused, server

PARTITIONS = 4


@pytest.fixture(autouse=True)
def this_binary(request):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("starts this repository's binary")


def listed(*dirs: Path) -> Path:
    return Path(",".join(map(str, dirs)))


def topic_with_records(broker: Broker, name: str) -> str:
    """A new topic with one record in each partition."""
    with Connection(broker.bootstrap, 30) as connection:
        topic = create_topic(connection, name, PARTITIONS)
        for partition in range(PARTITIONS):
            assert produce(connection, topic, Batch([b"old"]).encode(), partition=partition).error_code == 0
    return topic


def test_in_another_order_and_with_a_new_one_first(own_broker, topic_name, tmp_path):
    """The cluster is the same one, with its topics; the metadata log is found in whichever directory it is."""
    first, second, new = (tmp_path / name for name in ("first", "second", "new"))
    broker = own_broker(data=listed(first, second))
    broker.start()
    topic = topic_with_records(broker, topic_name())
    for order in ((second, first), (new, first, second)):
        broker.stop()
        broker.data = listed(*order)
        broker.start()
        with Connection(broker.bootstrap, 30) as connection:
            assert [end_offset(connection, topic, partition) for partition in range(PARTITIONS)] == [1] * PARTITIONS
    broker.stop()

    # A part of a backup, or a disk that is not mounted: partitions without the metadata log are no cluster.
    (first / "hanzo-metadata").rename(tmp_path / "aside")
    assert_refused(server(listed(second, first)), "hanzo-metadata", f"{first} has 2", f"{second} has 2")
    checked = server(listed(second, first), "--check")
    assert checked.returncode == 2 and "hanzo-metadata" in checked.stderr
    for directory in (first, second):
        (directory / "hanzo-metadata").mkdir()
    assert_refused(server(listed(first, second)), "hanzo-metadata", str(first), str(second))


@pytest.fixture
def two_disks(own_broker, topic_name, tmp_path):
    """A broker whose topic has partitions in both of its log directories, with one record in each; stopped."""
    first, second = (tmp_path / name for name in ("first", "second"))
    broker = own_broker(data=listed(first, second))
    broker.start()
    topic = topic_with_records(broker, topic_name())
    broker.stop()
    broker.expect_complaint("log directory .*second is missing, and 2 partitions that are in no other directory are offline")
    return broker, topic, first, second


def write_to_all(broker: Broker, topic: str) -> list[int]:
    """What each partition answers to a record."""
    with Connection(broker.bootstrap, 30) as connection:
        new = Batch([b"new"]).encode()
        return [produce(connection, topic, new, partition=partition).error_code for partition in range(PARTITIONS)]


def values(broker: Broker, topic: str) -> list[list[bytes]]:
    with Connection(broker.bootstrap, 30) as connection:
        logs = [read_batches(fetch(connection, topic, 0, partition).records) for partition in range(PARTITIONS)]
    return [[b"old" if b"old" in batch.records else b"new" for batch in log] for log in logs]


def log_dirs(broker: Broker, *arguments: str | Path) -> subprocess.CompletedProcess:
    command = [release_binary(), "cluster", "log-dirs", "--bootstrap-server", broker.bootstrap, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


def test_a_disk_that_is_not_mounted(two_disks, topic_name, tmp_path):
    """Its partitions are offline, and nothing is written into the place where it should be; with it they are as they were."""
    broker, topic, first, second = two_disks
    disk = second.rename(tmp_path / "unmounted")
    here = sorted(partition for partition in range(PARTITIONS) if (first / f"{topic}-{partition}").exists())
    for is_there in (True, False):  # an empty directory to mount it on, and not even that
        second.mkdir() if is_there else second.rmdir()
        broker.start()
        answers = write_to_all(broker, topic)
        assert [partition for partition, error in enumerate(answers) if error == 0] == here
        assert set(answers) == {0, KAFKA_STORAGE_ERROR}
        assert metric(broker, "kafka_offline_partitions") == 2 and metric(broker, "kafka_offline_log_directories") == 1
        shown = next(line for line in log_dirs(broker).stdout.splitlines() if str(second) in line)
        assert "KAFKA_STORAGE_ERROR" in shown
        with Connection(broker.bootstrap, 30) as connection:
            new = create_topic(connection, topic_name(), 2)
            assert [produce(connection, new, Batch([b"x"]).encode(), partition=partition).error_code for partition in (0, 1)] == [0, 0]
        broker.stop()
        assert not second.exists() or not list(second.iterdir())
    disk.rename(second)
    broker.start()
    assert [log[0] for log in values(broker, topic)] == [b"old"] * PARTITIONS
    assert write_to_all(broker, topic) == [0] * PARTITIONS


def committed(connection: Connection, topic: str) -> list[int]:
    """What the group has committed for each partition."""
    wanted = [{"name": topic, "partition_indexes": list(range(PARTITIONS))}]
    answer = wait_for(lambda: not (answer := connection.ask("OffsetFetch", 5, group_id="group", topics=wanted)).error_code and answer, 60, "the group")
    return [partition.committed_offset for partition in answer.topics[0].partitions]


def commit_to_all(connection: Connection, topic: str, offset: int) -> None:
    wait_for(lambda: coordinator_error(connection, "group") == 0, 60, "a coordinator")
    rows = [{"partition_index": number, "committed_offset": offset, "committed_leader_epoch": -1, "committed_metadata": ""} for number in range(PARTITIONS)]

    def errors() -> set[int]:
        answer = connection.ask(
            "OffsetCommit", 7, group_id="group", generation_id_or_member_epoch=-1, member_id="", group_instance_id=None,
            topics=[{"name": topic, "partitions": rows}],
        )  # fmt: skip
        return {partition.error_code for partition in answer.topics[0].partitions}

    # A coordinator that has just begun reads its offsets first.
    wait_for(lambda: errors() == {0}, 60, "the commit is taken")
    assert committed(connection, topic) == [offset] * PARTITIONS


@pytest.mark.parametrize("is_killed", [False, True])
def test_groups_read_what_is_written_after_a_disk_was_given_up(two_disks, tmp_path, is_killed):
    """Their old offsets would skip it. The broker may be killed at the moment at which it forgets the disk."""
    broker, topic, first, second = two_disks
    broker.expect_complaint("any records from offset 0 on are lost")
    if is_killed and (reason := strace.why_not(tmp_path)):
        pytest.skip(reason)
    broker.data = listed(first)
    broker.start()
    lost = [partition for partition, error in enumerate(write_to_all(broker, topic)) if error]
    assert len(lost) == 2
    with Connection(broker.bootstrap, 30) as connection:
        commit_to_all(connection, topic, 500)
        if is_killed:
            forget = [{"name": "hanzo.log.dirs.forget", "config_operation": 0, "value": str(second)}]
            resources = [{"resource_type": 4, "resource_name": "1", "configs": forget}]
            kill = "rename,renameat,renameat2:signal=KILL"
            with strace.Injected(broker.pid, tmp_path, kill), pytest.raises(OSError):
                connection.ask("IncrementalAlterConfigs", 0, resources=resources, validate_only=False)
            broker.process.wait(10)
            broker.start()
    if metric(broker, "kafka_offline_partitions"):
        assert log_dirs(broker, "--forget", second, "--yes").returncode == 0
        wait_for(lambda: metric(broker, "kafka_offline_partitions") == 0, 30, "the partitions to begin anew")
    with Connection(broker.bootstrap, 30) as connection:
        expected = [0 if partition in lost else 500 for partition in range(PARTITIONS)]
        wait_for(lambda: committed(connection, topic) == expected, 60, "the election resets the lost partitions' offsets")


def test_a_disk_that_was_taken_off_the_list_is_given_up(two_disks):
    """Nobody but the operator decides that; should it come back, it does not take the place of what was written since."""
    broker, topic, first, second = two_disks
    broker.expect_complaint("any records from offset 0 on are lost")
    broker.data = listed(first)
    checked = server(listed(first), "--check")
    assert checked.returncode == 0 and f"log directory {second} is missing: the partitions in it will be offline" in checked.stderr
    broker.start()
    assert sorted(write_to_all(broker, topic)) == [0, 0, KAFKA_STORAGE_ERROR, KAFKA_STORAGE_ERROR]
    for wrong, why in ((first, f"log directory {first} is present"), ("/nowhere", "no missing log directory /nowhere")):
        refused = log_dirs(broker, "--forget", wrong)
        assert refused.returncode == 1 and why in refused.stderr and f"missing: {second}" in refused.stderr
    command = [release_binary(), "cluster", "log-dirs", "--bootstrap-server", broker.bootstrap, "--forget", second]
    terminal = Terminal(command, columns=400)
    terminal.wait_for(f"abandon log directory {second} of broker 1, with the records of 2 partitions ({topic}-")
    terminal.type("n\n")
    assert terminal.finish() == 1
    assert "with the records of 2 partitions" in log_dirs(broker, "--forget", second, "--dry-run").stdout
    assert KAFKA_STORAGE_ERROR in write_to_all(broker, topic)
    assert log_dirs(broker, "--forget", second, "--yes").stdout.startswith(f"log directory {second} of broker 1 is abandoned; ")
    wait_for(lambda: metric(broker, "kafka_offline_partitions") == 0, 30, "the partitions to begin anew")
    assert write_to_all(broker, topic) == [0] * PARTITIONS
    before = values(broker, topic)
    assert [b"new"] in before

    broker.expect_complaint("directories belong to no topic .* or are old copies of partitions; they are kept as")
    for dirs in ((first, second), (second, first)):
        broker.stop()
        broker.data = listed(*dirs)
        broker.start()
        assert values(broker, topic) == before
    assert len(list(second.glob(f"{topic[:8]}*-stray"))) == 2
