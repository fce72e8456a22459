"""Produce and Fetch requests that never look at a record, so that a backfill or a replay competes for the volume and not for the CPUs."""

import socket
import struct
import time
from collections.abc import Iterable, Iterator
from functools import cache

from ..clients import EVENT_BYTES, events_file
from ..coordinator_clients import FETCH, PATIENCE_SECONDS, framed, host_and_port, next_offset

PRODUCE, API_VERSIONS, CREATE_TOPICS = 0, 18, 19
# The default of max.partition.fetch.bytes.
PARTITION_FETCH_BYTES = 1 << 20

# By partition.
Offsets = dict[int, int]


class ProduceError(RuntimeError):
    def __init__(self, partition: int, code: int) -> None:
        super().__init__(f"Produce to partition {partition} failed with error {code}")
        self.code = code


class Connection:
    def __init__(self, address: str) -> None:
        self.socket = socket.create_connection(host_and_port(address), PATIENCE_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.responses = self.socket.makefile("rb")
        self.buffer = bytearray()

    def close(self) -> None:
        self.responses.close()
        self.socket.close()

    def api_versions(self) -> None:
        self.socket.sendall(framed(API_VERSIONS, 0, b""))
        self._receive()

    def create_topic(self, topic: str, partitions: int, replicas: list[int]) -> None:
        """Every partition gets these replicas, in this order."""
        name = struct.pack(">h", len(topic)) + topic.encode()
        assignments = [struct.pack(f">ii{len(replicas)}i", index, len(replicas), *replicas) for index in range(partitions)]
        entry = name + struct.pack(">ihi", -1, -1, partitions) + b"".join(assignments) + struct.pack(">i", 0)
        self.socket.sendall(framed(CREATE_TOPICS, 2, struct.pack(">i", 1) + entry + struct.pack(">i?", 60_000, False)))

        (error,) = struct.unpack_from(">h", self._receive(), 8 + len(name))
        if error:
            raise RuntimeError(f"CreateTopics failed with error {error}")

    def produce(self, requests: Iterable[bytes], in_flight_max: int) -> Iterator[Offsets]:
        """Yields the base offsets of each response."""
        in_flight = 0
        for request in requests:
            self.socket.sendall(request)
            in_flight += 1
            if in_flight == in_flight_max:
                yield self._base_offsets()
                in_flight -= 1
        for _ in range(in_flight):
            yield self._base_offsets()

    def fetch(self, topic: str, offsets: Offsets) -> Offsets:
        """Returns the offsets to fetch next."""
        entries = [struct.pack(">iqi", partition, offset, PARTITION_FETCH_BYTES) for partition, offset in offsets.items()]
        self.socket.sendall(framed(FETCH, 4, struct.pack(">iiiib", -1, 500, 1, 50 << 20, 0) + one_topic(topic, entries)))
        rest = partition_entries(self._receive()[4:])
        following = dict(offsets)
        while rest:
            partition, error, size = struct.unpack_from(">ih20xi", rest)
            if error:
                raise RuntimeError(f"Fetch from {topic}-{partition} failed with error {error}")
            end = 30 + max(size, 0)
            following[partition] = max(offsets[partition], next_offset(rest[30:end]))
            rest = rest[end:]
        return following

    def _base_offsets(self) -> Offsets:
        offsets = {}
        for partition, error, offset in struct.iter_unpack(">ihq8x", partition_entries(self._receive()[:-4])):
            if error:
                raise ProduceError(partition, error)
            offsets[partition] = offset
        return offsets

    def _receive(self) -> memoryview:
        """The body of a response, which is valid until the next one."""
        size = int.from_bytes(self.responses.read(4))
        if size > len(self.buffer):
            self.buffer = bytearray(size)
        response = memoryview(self.buffer)[:size]
        if not size or self.responses.readinto(response) < size:
            raise RuntimeError("the broker closed the connection")
        return response[4:]


def produce_request(topic: str, partitions: Iterable[int], events: int) -> bytes:
    """One batch for each partition, with acks=all."""
    records = batch(events)
    entries = [struct.pack(">ii", partition, len(records)) + records for partition in partitions]
    return framed(PRODUCE, 3, struct.pack(">hhi", -1, -1, PATIENCE_SECONDS * 1000) + one_topic(topic, entries))


def one_topic(topic: str, entries: list[bytes]) -> bytes:
    return struct.pack(f">ih{len(topic)}si", 1, len(topic), topic.encode(), len(entries)) + b"".join(entries)


def partition_entries(topics: memoryview) -> memoryview:
    """The reverse of `one_topic`."""
    return topics[10 + int.from_bytes(topics[4:6]) :]


@cache
def batch(events: int) -> bytes:
    """Uncompressed, without keys or a producer id. Every broker gets the same bytes."""
    values = events_file().read_bytes()
    now_ms = int(time.time() * 1000)
    body = bytearray(struct.pack(">hiqqqhii", 0, events - 1, now_ms, now_ms, -1, -1, -1, events))
    for index in range(events):
        value = values[index * EVENT_BYTES : (index + 1) * EVENT_BYTES]
        record = b"\0\0" + varint(index) + varint(-1) + varint(len(value)) + value + varint(0)
        body += varint(len(record)) + record
    return struct.pack(">qiibI", 0, 9 + len(body), -1, 2, crc32c(body)) + body


def varint(number: int) -> bytes:
    rest = (number << 1) ^ (number >> 63)
    encoded = []
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def crc32c(content: bytearray) -> int:
    table = list(range(256))
    for _ in range(8):
        table = [entry >> 1 ^ (0x82F63B78 if entry & 1 else 0) for entry in table]
    crc = 0xFFFFFFFF
    for byte in content:
        crc = table[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF
