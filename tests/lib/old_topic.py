"""Topics whose records are three days old, and only in the object store."""

import json
import struct
import time

import crc32c

from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import produce_request, receive_produced
from lib.production import Deployment

MIB = 1 << 20
# The record at offset N has the timestamp BEGIN_MS + N * STEP_MS. On 16 partitions that is the standard's 2 GB an hour.
BEGIN_MS = time.time_ns() // 1_000_000 - 3 * 86_400_000
STEP_MS = 15
BATCH_RECORDS = 64
_BATCH = Batch([b"event".ljust(500, b".")] * BATCH_RECORDS, timestamp_ms=0, timestamp_step_ms=STEP_MS).encode()
BATCH_BYTES = len(_BATCH)
_CRC_AT, _TIMESTAMPS_AT = 17, 27
_IN_FLIGHT = 32
SETTINGS = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "200",
    "log.retention.check.interval.ms": "200",
    "hanzo.backup.interval.ms": "0",
    "hanzo.scrub.bytes.per.second": "0",
    "offsets.topic.num.partitions": "1",
}


def time_of(offset: int) -> int:
    return BEGIN_MS + offset * STEP_MS


def append(node: Deployment, topic: str, offsets: range, partition: int = 0) -> None:
    """Whole batches, with the timestamps of these offsets."""
    batch = bytearray(_BATCH)
    bases = offsets[::BATCH_RECORDS]
    with node.connect(node.leader_of(topic, partition)) as connection:
        for some in (bases[first : first + _IN_FLIGHT] for first in range(0, len(bases), _IN_FLIGHT)):
            for base in some:
                struct.pack_into(">qq", batch, _TIMESTAMPS_AT, time_of(base), time_of(base + BATCH_RECORDS - 1))
                struct.pack_into(">I", batch, _CRC_AT, crc32c.crc32c(batch[_CRC_AT + 4 :]))
                connection.send_raw(produce_request(topic, bytes(batch), partition=partition))
            assert [receive_produced(connection).error_code for _ in some] == [0] * len(some)


def create(node: Deployment, topic: str, partitions: int, mebibytes: int, segment_mebibytes: int = 256) -> int:
    """With so much in each partition, still on the disk. Returns their end offset."""
    end = mebibytes * MIB // BATCH_BYTES * BATCH_RECORDS
    node.create_topic(topic, partitions, config={"remote.storage.enable": "true", "segment.bytes": str(segment_mebibytes * MIB)})
    for partition in range(partitions):
        append(node, topic, range(end), partition)
    return end


def move_to_store(node: Deployment, topic: str, seconds: float = 120) -> None:
    def is_moved() -> bool:
        rows = json.loads(node.command("topics", "offsets", topic, "--output", "json"))
        return all(row.get("earliest_local") == row["latest"] for row in rows)

    node.command("topics", "alter", topic, "--config", "local.retention.ms=1")
    wait_for(is_moved, seconds, f"{topic} is only in the store", every=0.3)
