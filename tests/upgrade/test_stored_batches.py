"""A batch that 0.8.0 has stored stays readable, although this release would refuse it from a producer."""

import time
from dataclasses import dataclass

import lz4.frame

from lib import released
from lib.batch import Batch
from lib.produce import offset_for, produce
from lib.production import OneNode, deployed

LZ4 = 3
END_MARK_BYTES = 4
INVALID_RECORD = 87


@dataclass
class Lz4WithoutEndMark(Batch):
    attributes: int = LZ4

    def _record(self, index: int, value: bytes | None) -> bytes:
        """All records are in one frame, which takes the place of the first."""
        if index > 0:
            return b""
        records = b"".join(Batch._record(self, *indexed) for indexed in enumerate(self.values))
        return lz4.frame.compress(records)[:-END_MARK_BYTES]


def test_an_lz4_frame_without_its_end_mark_is_read_after_the_upgrade(tmp_path):
    now_ms = int(time.time() * 1000)
    batch = Lz4WithoutEndMark([b"first", b"second"], timestamp_ms=now_ms).encode()

    with deployed(OneNode(tmp_path, {})) as node:
        broker = node.brokers[1]
        broker.binary = released.binary("c69edbb")
        node.start()
        node.create_topic("orders", 1, 1)
        with node.connect() as connection:
            assert produce(connection, "orders", batch).error_code == 0

        broker.stop()
        broker.binary = None
        broker.start()

        assert node.command("consume", "orders", "--from-beginning", "-n", "2").split() == ["first", "second"]
        with node.connect() as connection:
            assert offset_for(connection, "orders", now_ms + 1).offset == 1
            assert produce(connection, "orders", batch).error_code == INVALID_RECORD
