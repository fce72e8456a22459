"""One node's damaged records come back from the tier or a backup, and are never given up while the store may have them."""

import pytest

from lib.backups import NOT_CONTINUOUS, run, wait_for_backup
from lib.batch import Batch
from lib.broker import wait_for
from lib.committed import read_committed
from lib.file_faults import flip_bit
from lib.health import status
from lib.produce import EARLIEST, offset_for, produce
from lib.production import OneNode
from lib.router import SECONDS, Partition
from lib.tiered import wait_until_tiered

ORDERS = Partition("orders", 0)
# Ten of them fill a segment.
VALUES = [b"%d" % number + b"." * 100_000 for number in range(25)]
SETTINGS = {"remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": "100", "hanzo.journal.bytes": "0"}


def stored_node(start_node, directory, source: str) -> OneNode:
    """It is stopped, and has lost its first segment and a batch of the second."""
    interval = {"hanzo.backup.interval.ms": "1000" if source == "backup" else "0"}
    node = start_node(SETTINGS | NOT_CONTINUOUS | directory.settings() | interval)
    # A backup has the records of a compacted topic. These are too young to be cleaned.
    config = {"remote.storage.enable": "true"} if source == "tier" else {"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"}
    node.create_topic("orders", config=config | {"segment.bytes": str(1 << 20)})
    with node.connect() as connection:
        for value in VALUES:
            assert produce(connection, "orders", Batch([value], [value[:2]]).encode()).error_code == 0
    wait_for_backup(node) if source == "backup" else wait_until_tiered(node, "orders", 19)
    node.brokers[1].stop()
    first, second, _ = sorted(node.brokers[1].data.glob("orders-0/*.log"))
    first.unlink()
    flip_bit(second, 250_000)
    return node


def problems(node: OneNode) -> dict[str, str]:
    return {problem["kind"]: problem["message"] for problem in status(node)["problems"]}


@pytest.mark.parametrize("source", ["tier", "backup"])
def test_repair_log_leaves_stored_records_to_the_broker(start_node, directory, source):
    node = stored_node(start_node, directory, source)
    report = run(node.brokers[1], "repair-log orders-0")
    assert [line.split()[0] for line in report.splitlines() if "offset" in line] == ["damaged", "damaged", "kept"], report
    node.start()
    assert read_committed(node.client(), ORDERS) == VALUES
    wait_for(lambda: problems(node) == {}, SECONDS, lambda: str(problems(node)))


def test_a_beginning_is_not_given_up_while_the_store_does_not_answer(start_node, directory, tmp_path):
    node = stored_node(start_node, directory, "tier")
    away = (tmp_path / "store").rename(tmp_path / "not-mounted")
    node.start()
    wait_for(lambda: "the object store has not answered" in problems(node).get("damaged-log", ""), SECONDS, lambda: str(problems(node)))
    refused = node.run("cluster", "accept-loss", "orders-0", "--yes")
    assert refused.returncode == 1 and "--force" in refused.stderr
    with node.connect() as connection:
        assert offset_for(connection, "orders", EARLIEST).offset == 0
    away.rename(tmp_path / "store")
    assert read_committed(node.client(), ORDERS) == VALUES
