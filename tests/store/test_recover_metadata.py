"""`recover-metadata` on a sole voter with an object store (docs/recovery.md), and its directory copied twice."""

import shutil

import pytest

from lib.backups import run, wait_for_backup
from lib.broker import wait_for
from lib.file_faults import FAULTS
from lib.health import wait_for_problems
from lib.rehearsal import TIERED, fill, read
from lib.tiered import first_local_offset

pytestmark = pytest.mark.timeout(300)
SETTINGS = {"hanzo.backup.retention.ms": "0", "log.retention.check.interval.ms": "100"}


def objects(directory) -> set[str]:
    return {*directory.keys("tier/"), *directory.keys("backup/")}


@pytest.mark.parametrize("source", ["--from-backup", "--accept-loss"])
def test_tiered_records_survive_and_the_store_keeps_everything(node_on, directory, source):
    node = node_on(directory, **SETTINGS)
    node.expect_complaint("nothing is written")
    broker = node.brokers[1]
    values = fill(node, node.create_topic("events", config=TIERED), "before")
    wait_for(lambda: first_local_offset(broker, "events") == 2, 60, "two segments are only in the store")
    wait_for_backup(node)
    broker.stop()
    if source == "--accept-loss":
        shutil.rmtree(broker.data / "hanzo-metadata")
    else:
        FAULTS["zeros"](min(broker.data.glob("hanzo-metadata/*.log")), None)
    assert "the backup of 20" in run(broker, "recover-metadata", "--dry-run")
    assert "backup takeover" in run(broker, "recover-metadata", source)
    before = objects(directory)
    node.start()
    assert read(node, "events") == values

    node.command("backup", "takeover", "--yes")
    node.command("configs", "alter", "--topic", "events", "--set", "retention.bytes=1", "--set", "segment.bytes=1048576", "--yes")
    for number in range(4):
        values += fill(node, "events", f"after {number}", count=1)
        wait_for_backup(node)
    wait_for_problems(node, [("deletion-suspended", "")])
    assert before <= objects(directory) and read(node, "events") == values

    node.command("configs", "alter", "--all-brokers", "--delete", "hanzo.deletion.suspended")
    wait_for(lambda: first_local_offset(broker, "events") > 2, 60, "retention goes on")


def test_local_segments_that_a_second_copy_has_left_hide_no_tiered_records(node_on, directory, tmp_path):
    node = node_on(directory, **SETTINGS, **{"hanzo.journal.bytes": "0"})
    node.expect_complaint("compaction or tiering had replaced")
    broker = node.brokers[1]
    values = fill(node, node.create_topic("events", config=TIERED), "before", count=1)
    with node.frozen(1):
        first_copy = shutil.copytree(broker.data / "events-0", tmp_path / "copy")
    values += fill(node, "events", "after")
    wait_for(lambda: first_local_offset(broker, "events") == 3, 60, "three segments are only in the store")
    broker.stop()
    for path in first_copy.glob(f"{0:020}.*"):
        shutil.copy(path, broker.data / "events-0")
    # Local retention would delete the segment again.
    broker.settings["log.retention.check.interval.ms"] = "3600000"
    node.start()
    assert read(node, "events") == values
