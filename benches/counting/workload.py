"""A broker, and the requests whose cost is counted."""

import random
import ssl
import struct
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import crc32c
import lz4.frame  # type: ignore[import-untyped]
from comparison import security
from comparison.clients import ROOT

from .counters import wait_until_idle

sys.path.insert(0, str(ROOT / "tests"))
from lib import admin, batch, produce, wire  # type: ignore[import-not-found]  # noqa: E402
from lib import broker as brokers  # noqa: E402

TOPIC = "events"
PARTITIONS = 16
LZ4 = 3
CRC_START, ATTRIBUTES_START, RECORDS_START = 17, 21, 61


class Workload:
    """An idempotent producer with acks=all, and a consumer without a fetch session. Each write finds the broker idle."""

    def __init__(self, pid: int, producer: Any, consumer: Any) -> None:
        self.pid = pid
        self.producer = producer
        self.consumer = consumer
        self.random = random.Random(0)
        self.end_offsets = [0] * PARTITIONS
        self.partition = 0
        self.unsent: list[tuple[bytes, int]] = []

        response = producer.ask("InitProducerId", 1, transactional_id=None, transaction_timeout_ms=60_000)
        assert response.error_code == 0, response
        self.producer_id = response.producer_id

    def append(self, records: int, in_flight: int = 1) -> None:
        """Produces one batch to the next partition. The requests are held back until `in_flight` can be sent together."""
        self.partition = (self.partition + 1) % PARTITIONS
        request = produce.produce_request(TOPIC, self._batch(records), partition=self.partition)
        self.unsent.append((request, self.end_offsets[self.partition]))
        self.end_offsets[self.partition] += records

        if len(self.unsent) >= in_flight:
            self.flush()

    def flush(self) -> None:
        """Sends the requests that were held back, and checks their responses."""
        self.producer.send_raw(b"".join(request for request, _ in self.unsent))
        for _, base_offset in self.unsent:
            response = produce.receive_produced(self.producer)
            assert response.error_code == 0, f"Produce failed with error {response.error_code}"
            assert response.base_offset == base_offset

        self.unsent.clear()
        wait_until_idle(self.pid)

    def wake_fetch(self) -> None:
        """Fetches at the end of every partition, and appends one record once the Fetch waits."""
        partitions = [
            {"partition": partition, "fetch_offset": offset, "partition_max_bytes": 1 << 20}
            for partition, offset in enumerate(self.end_offsets)
        ]
        topics = [{"topic": TOPIC, "partitions": partitions}]
        request = self.consumer.send("Fetch", 12, replica_id=-1, max_wait_ms=30_000, min_bytes=1, max_bytes=50 << 20, topics=topics)
        wait_until_idle(self.pid)

        self.append(1)
        (topic,) = self.consumer.receive("Fetch", 12, request).responses
        assert [partition.partition_index for partition in topic.partitions if partition.records] == [self.partition], topic

    def _batch(self, records: int) -> bytes:
        values = [self._event() for _ in range(records)]
        sequence = self.end_offsets[self.partition]
        plain = batch.Batch(values, attributes=LZ4, producer_id=self.producer_id, producer_epoch=0, base_sequence=sequence).encode()

        encoded = bytearray(plain[:RECORDS_START] + lz4.frame.compress(plain[RECORDS_START:], block_linked=False, store_size=False))
        struct.pack_into(">i", encoded, 8, len(encoded) - 12)
        struct.pack_into(">I", encoded, CRC_START, crc32c.crc32c(encoded[ATTRIBUTES_START:]))
        return bytes(encoded)

    def _event(self) -> bytes:
        """1,000 bytes that lz4 halves."""
        return b"".join(self.random.randbytes(45) + b'","a property name that every event repeats ten times":' for _ in range(10))


@contextmanager
def running(binary: Path, directory: Path, secure: bool, prefix: tuple[str, ...] = ()) -> Iterator[Workload]:
    """Starts a broker, behind the command `prefix`. With `secure`, its clients use TLS, a login and an ACL."""
    broker = brokers.HanzoStream(directory, listeners={"SASL_SSL": "SASL_SSL"} if secure else None)
    broker.binary = binary.resolve()
    broker.prefix = prefix
    if secure:
        security.make_certificates(directory)
        broker.settings.update(line.split("=", 1) for line in security.broker_settings(directory, (security.USER,)))

    with ExitStack() as stack:
        stack.callback(broker.kill)
        broker.start()
        admin.create_topic(broker.bootstrap, TOPIC, PARTITIONS)
        if secure:
            _allow_topic(broker)

        producer = stack.enter_context(_connect(broker, secure))
        consumer = stack.enter_context(_connect(broker, secure))
        yield Workload(broker.pid, producer, consumer)

        # After SIGKILL, valgrind would leave its pipes in /tmp.
        broker.stop()


def _allow_topic(broker: Any) -> None:
    literal_topic = {"resource_type": 2, "resource_name": TOPIC, "resource_pattern_type": 3}
    allow_all = {"principal": f"User:{security.USER}", "host": "*", "operation": 2, "permission_type": 3}
    with wire.Connection(broker.bootstrap) as connection:
        (result,) = connection.ask("CreateAcls", 2, creations=[literal_topic | allow_all]).results
    assert result.error_code == 0, result


def _connect(broker: Any, secure: bool) -> Any:
    if not secure:
        return wire.Connection(broker.bootstrap)

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(broker.directory / "ca.pem")
    return wire.Connection(broker.address("SASL_SSL"), tls=context).log_in(security.USER, security.PASSWORD)
