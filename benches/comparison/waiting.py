"""Fetch requests that wait in the broker throughout a run.

They are written by hand: librdkafka sends its first Fetch as soon as any partition is ready, so its long poll would cover only a few.
"""

import select
import socket
import struct
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

FETCH, LIST_OFFSETS = 1, 2
MIN_BYTES = 50 << 20


def send(connection: socket.socket, api: int, version: int, fields: bytes, topic: str, partitions: list[bytes]) -> None:
    topics = struct.pack(f">ih{len(topic)}si", 1, len(topic), topic.encode(), len(partitions)) + b"".join(partitions)
    request = struct.pack(">hhih", api, version, 0, -1) + fields + topics
    connection.sendall(struct.pack(">i", len(request)) + request)


def end_offsets(connection: socket.socket, topic: str, partitions: int) -> dict[int, int]:
    send(connection, LIST_OFFSETS, 1, struct.pack(">i", -1), topic, [struct.pack(">iq", index, -1) for index in range(partitions)])
    with connection.makefile("rb") as stream:
        response = stream.read(int.from_bytes(stream.read(4)))
    entry = struct.Struct(">ihqq")
    return {index: offset for index, _, _, offset in entry.iter_unpack(response[-entry.size * partitions :])}


@contextmanager
def waiting_fetches(address: str, topic: str, partitions: int, consumers: int) -> Iterator[list[socket.socket]]:
    """Each consumer waits for MIN_BYTES at the end of every partition."""
    host, port = address.split(":")
    with ExitStack() as stack:
        connections = [stack.enter_context(socket.create_connection((host, int(port)), 120)) for _ in range(consumers)]
        offsets = end_offsets(connections[0], topic, partitions)
        entries = [struct.pack(">iqi", index, offset, 1 << 20) for index, offset in offsets.items()]
        for connection in connections:
            send(connection, FETCH, 4, struct.pack(">iiiib", -1, 4000, MIN_BYTES, MIN_BYTES, 0), topic, entries)
        time.sleep(0.3)
        yield connections
        # Kafka keeps the requests of closed connections, which would slow the next run.
        for connection in connections:
            connection.recv(1)


def completed(connections: list[socket.socket]) -> int:
    return len(select.select(connections, [], [], 0)[0])
