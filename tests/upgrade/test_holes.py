"""A log keeps its hole through a rollback to the previous release and the next upgrade, and either release can give it up."""

import json
import time

import pytest

from lib import released
from lib.batch import Batch
from lib.health import wait_for_problems
from lib.produce import end_offset, fetch, produce
from lib.production import OneNode, deployed

OLD = released.BINARY
HOUR_MS = 3_600_000
KAFKA_STORAGE_ERROR = 56
DAMAGED = [("damaged-log", "1:orders-0")]


def write_three_segments(node: OneNode) -> None:
    node.create_topic("orders", 1, 1, {"segment.ms": str(HOUR_MS)})
    with node.connect() as connection:
        for hour in range(3):
            batch = Batch([b"value"] * 10, timestamp_ms=int(time.time() * 1000) - (10 - 2 * hour) * HOUR_MS)
            assert produce(connection, "orders", batch.encode()).error_code == 0


def read_errors(node: OneNode) -> list[int]:
    """Of a fetch from each segment. The log still ends where it did."""
    with node.connect() as connection:
        assert end_offset(connection, "orders") == 30
        return [fetch(connection, "orders", offset).error_code for offset in (0, 10, 20)]


@pytest.mark.parametrize("accepts", ["previous release", "this release"])
@pytest.mark.parametrize("stop", ["stop", "kill"])
@pytest.mark.parametrize("lost", [10, 20], ids=["middle", "tail"])
def test_a_hole_outlives_a_rollback(tmp_path, lost, stop, accepts):
    with deployed(OneNode(tmp_path, {"hanzo.journal.bytes": "0"})) as node:
        broker = node.brokers[1]
        broker.expect_complaint(f"offsets {lost} to {lost + 9}|from offset {lost} on|offset {lost}, is damaged")

        def replace(binary) -> None:
            getattr(broker, stop)()
            broker.binary = binary
            broker.start()

        broker.binary = OLD
        node.start()
        write_three_segments(node)
        broker.stop()
        (broker.data / "orders-0" / f"{lost:020}.log").unlink()
        broker.binary = None
        broker.start()
        wait_for_problems(node, DAMAGED)
        assert "\ncrc " in (broker.data / "orders-0" / "hanzo-holes").read_text()

        for binary in [OLD] if accepts == "previous release" else [OLD, None]:
            replace(binary)
            wait_for_problems(node, DAMAGED)
            assert read_errors(node) == [KAFKA_STORAGE_ERROR if offset == lost else 0 for offset in (0, 10, 20)]

        report = json.loads(node.command("cluster", "accept-loss", "orders-0", "--yes", "--output", "json"))
        assert report["holes"] == [{"first": lost, "last": lost + 9, "transactions": []}]
        for binary in (None, OLD):
            replace(binary)
            wait_for_problems(node, [])
            assert read_errors(node) == [0, 0, 0]
