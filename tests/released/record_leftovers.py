"""Records what only one old release writes: data that later ones refuse, or store in another way. test_leftovers.py opens it.

    cd tests && ../.tools/python/bin/python -m released.record_leftovers COMMIT
"""

import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import lz4.frame

from lib import released
from lib.batch import Batch
from lib.broker import release_binary, wait_for
from lib.produce import delete_records, produce
from lib.production import Deployment, OneNode, deployed
from lib.tiered import first_local_offset
from released.record_node import SETTINGS

HOUR_MS = 3_600_000
LZ4 = 3
END_MARK_BYTES = 4
ALLOW_READ = {"operation": 3, "permission_type": 3}
EXTENT_SETTINGS = SETTINGS | {"log.retention.check.interval.ms": "100"}


@dataclass
class Lz4WithoutEndMark(Batch):
    attributes: int = LZ4

    def _record(self, index: int, value: bytes | None) -> bytes:
        """All records are in one frame, which takes the place of the first."""
        if index > 0:
            return b""
        records = b"".join(Batch._record(self, *indexed) for indexed in enumerate(self.values))
        return lz4.frame.compress(records)[:-END_MARK_BYTES]


def send_sequence(cluster: Deployment, broker: int, sequence: int, **fields) -> int:
    """Produces one batch of an idempotent producer, and returns the error code."""
    batch = Batch([b"value"], producer_id=7, producer_epoch=0, base_sequence=sequence, **fields)
    with cluster.connect(broker) as connection:
        return produce(connection, "orders", batch.encode()).error_code


def record_acl_without_host(directory: Path, release: Path) -> None:
    with deployed(OneNode(directory, SETTINGS)) as node:
        node.brokers[1].start()
        acl = {"resource_type": 2, "resource_name": "t", "resource_pattern_type": 3, "principal": "User:x", "host": ""}
        with node.connect() as connection:
            assert connection.ask("CreateAcls", 3, creations=[acl | ALLOW_READ]).results[0].error_code == 0

        node.stop()
        released.save(release / "acl-without-host", directory, ["node-1/data"], {})


def record_lz4_without_end_mark(directory: Path, release: Path) -> None:
    batch = Lz4WithoutEndMark([b"first", b"second"])
    with deployed(OneNode(directory, SETTINGS)) as node:
        node.start()
        node.create_topic("orders")
        with node.connect() as connection:
            assert produce(connection, "orders", batch.encode()).error_code == 0

        node.stop()
        released.save(release / "lz4-without-end-mark", directory, ["node-1/data"], {"timestamp_ms": batch.timestamp_ms})


def record_restore_point(directory: Path, release: Path) -> None:
    with deployed(OneNode(directory, SETTINGS)) as node:
        node.start()
        node.create_topic("orders")
        wait_for(lambda: send_sequence(node, 1, 0) == 0, 60, "the first batch is stored")
        node.stop()

        subprocess.run([release_binary(), "restore", "--in-place", "--data-dir", node.brokers[1].data], check=True)
        released.save(release / "restore-point", directory, ["node-1/data"], {"time": time.time()})


def record_outdated_extents(directory: Path, release: Path) -> None:
    """After a rollback from 0.9.0, this release ignores `hanzo-extents`, appends two segments and deletes two."""

    def write_segments(hours: range) -> None:
        with node.connect() as connection:
            for hour in hours:
                batch = Batch([b"value"] * 10, timestamp_ms=int(time.time() * 1000) - (100 - 2 * hour) * HOUR_MS)
                assert produce(connection, "orders", batch.encode()).error_code == 0

    def replace_binary(binary: Path | None) -> None:
        broker.stop()
        broker.binary = binary
        broker.start()

    with deployed(OneNode(directory, EXTENT_SETTINGS)) as node:
        broker = node.brokers[1]
        node.start()
        node.create_topic("orders", config={"segment.ms": str(HOUR_MS)})
        write_segments(range(3))
        replace_binary(released.binary("bc8b93a"))
        write_segments(range(3, 5))
        replace_binary(None)
        write_segments(range(5, 7))

        with node.connect() as connection:
            assert delete_records(connection, "orders", 25) == (0, 25)
        wait_for(lambda: first_local_offset(broker, "orders") == 20, 60, "two segments are deleted")
        node.kill()
        released.save(release / "outdated-extents", directory, ["node-1/data"], {})


RECORDINGS = {
    "2ddb31d": [record_acl_without_host],
    "7c5f953": [record_outdated_extents],
    "c69edbb": [record_lz4_without_end_mark, record_restore_point],
    "bc8b93a": [record_restore_point],
}


def main() -> None:
    release = released.select_for_recording()
    for record in RECORDINGS[release.name]:
        with tempfile.TemporaryDirectory() as directory:
            record(Path(directory), release)


if __name__ == "__main__":
    main()
