"""`hanzo-extents` is rebuilt after 0.3.0 has run: what that release has deleted stays deleted, and is no damage."""

import time

import pytest

from lib import released
from lib.batch import Batch
from lib.broker import wait_for
from lib.health import status
from lib.produce import EARLIEST, delete_records, end_offset, offset_for, produce
from lib.production import OneNode, deployed
from lib.tiered import first_local_offset

HOUR_MS = 3_600_000


def write_segments(node: OneNode, hours: range) -> None:
    with node.connect() as connection:
        for hour in hours:
            batch = Batch([b"value"] * 10, timestamp_ms=int(time.time() * 1000) - (100 - 2 * hour) * HOUR_MS)
            assert produce(connection, "orders", batch.encode()).error_code == 0


@pytest.mark.parametrize("stop", ["stop", "kill"])
def test_upgrade_rollback_upgrade(tmp_path, stop):
    old = released.binary("7c5f953")
    with deployed(OneNode(tmp_path, {"log.retention.check.interval.ms": "100"})) as node:
        broker = node.brokers[1]

        def replace(binary) -> None:
            getattr(broker, stop)()
            broker.binary = binary
            broker.start()

        broker.binary = old
        node.start()
        node.create_topic("orders", 1, 1, {"segment.ms": str(HOUR_MS)})
        write_segments(node, range(3))
        replace(None)
        write_segments(node, range(3, 5))
        replace(old)
        write_segments(node, range(5, 7))
        with node.connect() as connection:
            assert delete_records(connection, "orders", 25) == (0, 25)
        wait_for(lambda: first_local_offset(broker, "orders") == 20, 60, "0.3.0 deletes two segments")
        replace(None)
        with node.connect() as connection:
            assert (offset_for(connection, "orders", EARLIEST).offset, end_offset(connection, "orders")) == (25, 70)
        assert status(node)["problems"] == [] and node.unexpected_complaints() == []

        # The segments of both releases are protected again.
        broker.stop()
        (broker.data / "orders-0" / f"{30:020}.log").unlink()
        broker.expect_complaint("offsets 30 to 39 are missing")
        broker.start()
        assert [found["kind"] for found in status(node)["problems"]] == ["damaged-log"]
