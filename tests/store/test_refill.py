"""A single broker gets the right records back into a lost disk or a new volume (docs/backup.md)."""

import os
import shutil
import signal
import threading
import time
from pathlib import Path

import pytest

from lib.backups import CONTINUOUS, lose_volume, manifests, run, wait_for_backup, wait_for_tail
from lib.batch import Batch
from lib.broker import wait_for
from lib.object_store import ENVIRONMENT
from lib.process import Process
from lib.produce import EARLIEST, offset_for, produce
from lib.production import OneNode, deployed
from lib.recovery import commit, committed, findings
from lib.rehearsal import read
from lib.router import SECONDS

DAY_MS = 24 * 3_600_000
DENIED = (403, "AccessDenied")


@pytest.fixture
def node(tmp_path, bucket):
    """It has two disks, and a continuous backup."""
    settings = CONTINUOUS | bucket.settings() | {"hanzo.journal.bytes": "0", "log.retention.check.interval.ms": "200"}
    with deployed(OneNode(tmp_path / "node", settings | {"hanzo.backup.interval.ms": "1000"})) as node:
        node.brokers[1].data = Path(f"{tmp_path / 'first'},{tmp_path / 'second'}")
        node.start()
        yield node


def write(node: OneNode, values: list[bytes], **batch) -> None:
    with node.connect() as connection:
        for value in values:
            assert produce(connection, "orders", Batch([value], [b"key"], **batch).encode()).error_code == 0


def move(node: OneNode, disk: Path, topic: str, partition: int = 0) -> None:
    with node.connect() as connection:
        connection.ask("AlterReplicaLogDirs", 1, dirs=[{"path": str(disk), "topics": [{"name": topic, "partitions": [partition]}]}])
    wait_for((disk / f"{topic}-{partition}").exists, SECONDS, "the partition has moved")


def log_start(node: OneNode) -> int:
    with node.connect() as connection:
        return offset_for(connection, "orders", EARLIEST).offset


def test_a_forgotten_disk_is_refilled_with_its_commits_and_schemas(node, bucket):
    broker = node.brokers[1]
    disk = broker.log_dirs[1]
    node.create_topic("orders")
    write(node, [b"a", b"b", b"c"])
    commit(node, 2, "orders")
    assert node.rest().register("first", {"type": "string"}) == 1
    for topic, partition in [("orders", 0), ("_schemas", 0), ("__consumer_offsets", 0), ("__consumer_offsets", 1)]:
        move(node, disk, topic, partition)
    wait_for_tail(node)
    broker.kill()
    shutil.rmtree(disk)

    node.start()
    # Backups that are taken meanwhile must keep the missing partitions.
    for name in ("one", "two", "three"):
        last = manifests(bucket)[-1]
        node.create_topic(name)
        wait_for(lambda last=last: manifests(bucket)[-1] > last, SECONDS, "a checkpoint")
    node.command("cluster", "log-dirs", "--forget", str(disk), "--yes")
    node.command("cluster", "status", "--wait")

    assert committed(node, "orders") == 2
    assert read(node, "orders") == [b"a", b"b", b"c"]
    assert node.rest().register("first", {"type": "string"}) == 1
    # The lost disk may have had later ids.
    assert node.rest().register("second", {"type": "number"}) > 1_000_000
    assert "orders-0 from offset 3" in findings(node, "lost-records")["orders"]
    assert any("lose its records, committed offsets and schemas" in line for line in broker.log_lines())


def test_a_partition_moves_while_its_oldest_records_are_fetched(node, bucket):
    broker = node.brokers[1]
    first, second = broker.log_dirs
    # The first segment takes several requests.
    values = [b"%d" % number + b"." * 900_000 for number in range(14)]
    node.create_topic("orders", config={"segment.bytes": "12000000"})
    move(node, first, "orders")
    write(node, values)
    node.command("backup", "now")
    broker.stop()
    min(first.glob("orders-0/*.log")).unlink()

    is_held, has_moved = threading.Event(), threading.Event()

    def hold(request) -> None:
        if not is_held.is_set() and request.method == "GET" and any(first.glob("orders-0/*.log.repaired")):
            is_held.set()
            has_moved.wait(SECONDS)

    bucket.refuse(hold)
    node.start()
    assert is_held.wait(SECONDS)
    move(node, second, "orders")
    has_moved.set()

    wait_for(lambda: not findings(node, "damaged-log"), SECONDS, "the repair ends")
    assert log_start(node) == 0, broker.log_tail()
    assert read(node, "orders") == values


def test_retention_deletes_the_old_records_of_a_restored_quiet_topic(node):
    node.create_topic("orders", config={"retention.ms": "-1"})
    for days_ago in (32, 24, 16, 8, 0):
        write(node, [b"%d" % days_ago], timestamp_ms=int(time.time() * 1000) - days_ago * DAY_MS)
    node.command("backup", "now")
    lose_volume(node.brokers[1])

    run(node.brokers[1], "restore", "--force")
    # The restored files are new, so their expired records would stay for a day.
    node.brokers[1].settings["hanzo.retention.grace.ms"] = "0"
    assert len([file for disk in node.brokers[1].log_dirs for file in disk.glob("orders-0/*.log")]) == 5
    node.start()
    node.command("topics", "alter", "orders", "--config", f"retention.ms={3 * DAY_MS}", "--yes")
    wait_for(lambda: log_start(node) == 4, SECONDS, "only today's record is left")


def test_a_volume_keeps_its_own_entries_and_foreign_ones_are_named(node, bucket):
    broker = node.brokers[1]
    node.create_topic("orders")
    write(node, [b"a"])
    wait_for_tail(node)
    lose_volume(broker)
    kept = [disk / name for disk in broker.log_dirs for name in (".keep", ".snapshot/hourly", ".zfs/snapshot")]
    for path in kept:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()

    def assert_foreign_file_is_named() -> None:
        for name in ("notes.txt", "hanzo-metadata.tar"):
            foreign = broker.log_dirs[1] / name
            foreign.touch()
            assert f"it has {name}" in run(broker, "restore", "--if-empty", status=2)
            foreign.unlink()

    assert_foreign_file_is_named()
    # The seal fails, and so does the last step.
    bucket.refuse(lambda request: DENIED if request.method == "PUT" and "/backup/data/" in request.path else None)
    assert "warning: cannot seal the old cluster's backup" in run(broker, "restore", "--if-empty", status=4)
    bucket.start()
    assert_foreign_file_is_named()

    assert "warning" not in run(broker, "restore", "--if-empty")
    node.start()
    assert read(node, "orders") == [b"a"]
    assert [path for path in kept if not path.exists()] == []


def test_a_backup_that_may_not_fit_is_named_before_the_download(node):
    broker = node.brokers[1]
    node.create_topic("orders", config={"cleanup.policy": "compact"})
    write(node, [b"." * 600_000] * 2)
    wait_for_tail(node)
    lose_volume(broker)

    # With both streams in one pipe, the order of the lines is kept.
    report = run(broker, "restore", "--dry-run", "--set", f"hanzo.disk.reserve.bytes={1 << 50}", prefix=("sh", "-c", '"$@" 2>&1', "sh"))
    assert report.index("the backup may not fit") < report.index("(100%)")
    assert "compacted topics take 12" in report


@pytest.mark.skipif(os.geteuid() != 0, reason="a PID namespace needs root")
def test_sigterm_stops_a_restore_that_is_process_1(tmp_path, bucket):
    broker = OneNode(tmp_path / "node", CONTINUOUS | bucket.settings()).brokers[1]
    restore = ["restore" if word == "server" else word for word in broker.command()]
    bucket.hang()
    command = ["unshare", "--pid", "--fork", "--kill-child", *restore]
    with Process(command, tmp_path / "restore.log", {"PATH": os.environ["PATH"], **ENVIRONMENT}) as process:
        wait_for(lambda: bucket.requests, SECONDS, "the restore waits for the store")
        child = Path(f"/proc/{process.child.pid}/task/{process.child.pid}/children").read_text()
        os.kill(int(child), signal.SIGTERM)
        assert process.child.wait(20) == 128 + signal.SIGTERM


@pytest.mark.parametrize("has_schemas", [True, False], ids=["with-schemas", "before-the-first-schema"])
def test_two_restores_of_one_backup_issue_no_schema_id_twice(node_on, directory, has_schemas):
    node = node_on(directory)
    broker = node.brokers[1]
    if has_schemas:
        assert node.rest().register("kept", {"type": "string"}) == 1
    wait_for_backup(node)
    lose_volume(broker)

    # Without further backups, the second restore gets the same records.
    broker.settings["hanzo.backup.interval.ms"] = "0"
    for block, kind in enumerate(("integer", "boolean"), start=1):
        run(broker, "restore", "--force")
        node.start()
        assert node.rest().register("new", {"type": kind}) // 1_000_000 == block
        assert node.rest().register(":.team:new", {"type": kind}) // 1_000_000 == block
        if has_schemas:
            assert node.rest().register("kept", {"type": "string"}) == 1
        lose_volume(broker)
