"""Damage during a rolling upgrade: a node of 0.4.0 serves no ranges, and never counts as lacking records."""

import time
from pathlib import Path

import pytest

from lib import released
from lib.batch import Batch
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.health import status
from lib.produce import EARLIEST, offset_for, produce
from lib.router import SECONDS

HOUR_MS = 3_600_000


@pytest.mark.timeout(600)
def test_an_upgraded_replica_is_repaired_from_one_of_0_4_0(tmp_path):
    cluster = Cluster(tmp_path, 2, {"hanzo.journal.bytes": "0", "log.retention.ms": "-1"})
    old, new = cluster.brokers.values()
    for broker in (old, new):
        broker.binary, broker.seconds_to_start = released.binary("c134d22"), 60
    try:
        cluster.start()
        cluster.create_topic("orders", 1, 2, {"segment.ms": str(HOUR_MS)})
        cluster.lead("orders", 1)
        with cluster.connect(1) as connection:
            for hour in range(3):
                batch = Batch([b"value"] * 10, timestamp_ms=int(time.time() * 1000) + (2 * hour - 100) * HOUR_MS)
                assert produce(connection, "orders", batch.encode(), acks=-1).error_code == 0
        new.stop()
        new.binary = None
        (new.data / f"orders-0/{0:020}.log").unlink()
        new.start()
        wait_for(lambda: "the damaged log is discarded" in "".join(new.log_lines()), SECONDS, new.log_tail)
        cluster.wait_until_in_sync("orders", 2)
        cluster.lead("orders", 2)
        with cluster.connect(2) as connection:
            assert offset_for(connection, "orders", EARLIEST).offset == 0
        copy, original = (b"".join(map(Path.read_bytes, sorted(broker.data.glob("orders-0/*.log")))) for broker in (new, old))
        assert copy == original
        assert "records-lost" not in [problem["kind"] for problem in status(cluster, 2)["problems"]]
    finally:
        cluster.kill()
