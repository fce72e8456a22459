"""Bare requests for the table of transactions and consumer groups. Only the broker's CPU is measured, so Python is fast enough."""

import asyncio
import socket
import struct
import time
import uuid
from dataclasses import dataclass, field

FETCH, FIND_COORDINATOR, CONSUMER_GROUP_HEARTBEAT = 1, 10, 68
# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR.
NOT_READY = (14, 15, 16)
PATIENCE_SECONDS = 120


def framed(api: int, version: int, body: bytes) -> bytes:
    return struct.pack(">ihhih", 10 + len(body), api, version, 0, -1) + body


def host_and_port(address: str) -> tuple[str, int]:
    host, port = address.split(":")
    return host, int(port)


class Connection:
    def __init__(self, address: str) -> None:
        self.socket = socket.create_connection(host_and_port(address), PATIENCE_SECONDS)
        self.buffer = memoryview(bytearray(4 << 20))

    def close(self) -> None:
        self.socket.close()

    def request(self, frame: bytes) -> memoryview:
        """The body of the response, which is valid until the next request."""
        self.socket.sendall(frame)
        size = 0
        while size < 4 or size < 4 + int.from_bytes(self.buffer[:4]):
            if not (received := self.socket.recv_into(self.buffer[size:])):
                raise RuntimeError("the broker closed the connection")
            size += received
        return self.buffer[8:size]

    def create_internal_topics(self) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        for key_type in (0, 1):
            while error := int.from_bytes(self.request(framed(FIND_COORDINATOR, 1, struct.pack(">h1sb", 1, b"k", key_type)))[4:6]):
                if error not in NOT_READY or time.monotonic() > deadline:
                    raise RuntimeError(f"FindCoordinator failed with error {error}")
                time.sleep(0.1)

    def fetch_requests(self, topic: str, partitions: int, read_committed: bool) -> list[bytes]:
        """Reads the topic once, 1 MiB at a time, and returns the requests that did so."""
        requests = []
        for partition in range(partitions):
            offset, end = 0, 1
            while offset < end:
                limits = struct.pack(">iiiib", -1, 500, 1, 1 << 20, read_committed)
                wanted = struct.pack(f">ih{len(topic)}siiqi", 1, len(topic), topic.encode(), 1, partition, offset, 1 << 20)
                requests.append(framed(FETCH, 4, limits + wanted))
                response = self.request(requests[-1])[18 + len(topic) :]
                error, end, _, aborted = struct.unpack_from(">hqqi", response)
                if error:
                    raise RuntimeError(f"Fetch failed with error {error}")
                offset = max(offset, next_offset(response[26 + 16 * max(aborted, 0) :]))
        return requests


def next_offset(records: memoryview) -> int:
    """After the last complete batch."""
    offset = 0
    while len(records) >= 27:
        base_offset, length, last_offset_delta = struct.unpack_from(">qi11xi", records)
        if len(records) < 12 + length:
            break
        offset, records = base_offset + last_offset_delta + 1, records[12 + length :]
    return offset


def compact(text: str) -> bytes:
    return bytes([len(text) + 1]) + text.encode()


def read_varint(data: bytes, position: int) -> tuple[int, int]:
    """The value, and the position after it."""
    if data[position] < 0x80:
        return data[position], position + 1
    rest, end = read_varint(data, position + 1)
    return rest << 7 | data[position] & 0x7F, end


@dataclass
class Member:
    """A KIP-848 member with one topic. Like a real client, it acknowledges a new assignment at once."""

    group: str
    topic: str
    id: str = field(default_factory=lambda: uuid.uuid4().hex)
    epoch: int = 0
    partitions: tuple[int, ...] = ()
    # As the broker encoded it, which is also how a request lists owned partitions. Null once it is acknowledged.
    assignment: bytes = b"\x01"
    interval_seconds: float = 0.1

    def heartbeat(self) -> bytes:
        is_joining = self.epoch == 0
        subscription = struct.pack(">ib", 300_000, 2) + compact(self.topic) if is_joining else struct.pack(">ib", -1, 0)
        identity = compact(self.group) + compact(self.id) + struct.pack(">ibb", self.epoch, 0, 0)
        return framed(CONSUMER_GROUP_HEARTBEAT, 1, b"\0" + identity + subscription + b"\0\0" + self.assignment + b"\0")

    def apply(self, response: bytes) -> bool:
        """Returns whether there is a new assignment to acknowledge."""
        if error := int.from_bytes(response[9:11]):
            if error in NOT_READY:
                return False
            raise RuntimeError(f"ConsumerGroupHeartbeat failed with error {error}")
        position = 11
        for _ in ("error message", "member id"):
            length, position = read_varint(response, position)
            position += max(length - 1, 0)
        self.epoch, interval_ms, has_assignment = struct.unpack_from(">iib", response, position)
        self.interval_seconds, self.assignment = interval_ms / 1e3, b"\0"
        if has_assignment < 0:
            return False
        assignment = response[position + 9 : -2]
        count, start = read_varint(assignment, 17) if assignment[0] > 1 else (1, 0)
        before, self.partitions = self.partitions, struct.unpack_from(f">{count - 1}i", assignment, start)
        if set(before) != set(self.partitions):
            self.assignment = assignment
        return self.assignment != b"\0"


class Group:
    """Its members join within `join_seconds`. `interval_seconds` replaces the broker's heartbeat interval, for a quick warm-up."""

    def __init__(self, address: str, topic: str, partitions: int, members: int, interval_seconds: float | None = None) -> None:
        self.address, self.partitions, self.interval_seconds = address, partitions, interval_seconds
        name = f"group-{uuid.uuid4().hex}"
        self.members = [Member(name, topic) for _ in range(members)]
        self.tasks: list[asyncio.Task[None]] = []
        self.is_leaving = asyncio.Event()

    async def settle(self, join_seconds: float) -> None:
        """Until all members have the same epoch, and each partition has one owner."""
        self.tasks = [
            asyncio.create_task(self._run(member, join_seconds * index / len(self.members))) for index, member in enumerate(self.members)
        ]
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not self._is_settled():
            done, _ = await asyncio.wait(self.tasks, timeout=0.05, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
            if time.monotonic() > deadline:
                raise RuntimeError("the group does not settle")

    async def leave(self) -> None:
        self.is_leaving.set()
        await asyncio.gather(*self.tasks)

    def _is_settled(self) -> bool:
        owned = sorted(partition for member in self.members for partition in member.partitions)
        is_balanced = all(len(member.partitions) >= self.partitions // len(self.members) for member in self.members)
        return is_balanced and len({member.epoch for member in self.members}) == 1 and owned == list(range(self.partitions))

    async def _run(self, member: Member, delay: float) -> None:
        await asyncio.sleep(delay)
        reader, writer = await asyncio.open_connection(*host_and_port(self.address))
        leaving = asyncio.create_task(self.is_leaving.wait())
        while member.epoch >= 0:
            if leaving.done():
                member.epoch = -1
            writer.write(member.heartbeat())
            response = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
            if member.epoch >= 0 and not member.apply(response):
                await asyncio.wait([leaving], timeout=self.interval_seconds or member.interval_seconds)
        writer.close()
