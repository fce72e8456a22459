"""Clients that leave state behind: a new producer, group or transactional id for each request, and many connections."""

import resource
import ssl
import struct
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager

from lib.batch import Batch
from lib.broker import wait_for
from lib.wire import Connection, framed, request_header

KAFKA_STORAGE_ERROR = 56
NOT_LOADED = (14, 15, 16)
# Above the ids that the broker gives out.
FIRST_PRODUCER_ID = 1 << 40
IN_FLIGHT = 16
PARTITION_RESPONSE = struct.Struct(">ihqqq")


def first_batch(producer: int) -> bytes:
    return Batch([b"v"], producer_id=FIRST_PRODUCER_ID + producer, producer_epoch=0, base_sequence=0).encode()


def flood_producers(connection: Connection, topic: str, partitions: int, producers: range) -> Counter[int]:
    """Each producer writes one record to every partition. Returns how often each error code came."""
    name = topic.encode()
    head = request_header(0, 7) + struct.pack(">hhiih", -1, 1, 60_000, 1, len(name)) + name
    head += struct.pack(">i", partitions)
    errors: Counter[int] = Counter()
    for start in range(0, len(producers), IN_FLIGHT):
        window = producers[start : start + IN_FLIGHT]
        for producer in window:
            batch = first_batch(producer)
            rows = b"".join(struct.pack(">ii", partition, len(batch)) + batch for partition in range(partitions))
            connection.send_raw(framed(head + rows))
        for _ in window:
            rows = connection.receive_frame()[14 + len(name) : -4]
            errors.update(row[1] for row in PARTITION_RESPONSE.iter_unpack(rows))
    return errors


def _commit_fields(group: str, topic: str, partition: int) -> dict:
    row = {"partition_index": partition, "committed_offset": 1, "committed_leader_epoch": -1, "committed_metadata": ""}
    topics = [{"name": topic, "partitions": [row]}]
    return {"group_id": group, "generation_id_or_member_epoch": -1, "member_id": "", "topics": topics}


def commit(connection: Connection, group: str, topic: str, partition: int = 0) -> int:
    """The error code of a commit without a member."""
    return connection.ask("OffsetCommit", 8, **_commit_fields(group, topic, partition)).topics[0].partitions[0].error_code


def _init_fields(transactional_id: str) -> dict:
    return {"transactional_id": transactional_id, "transaction_timeout_ms": 60_000}


def init_producer(connection: Connection, transactional_id: str) -> int:
    """The error code, once the coordinator has loaded."""

    def result() -> list[int]:
        connection.ask("FindCoordinator", 2, key=transactional_id, key_type=1)
        error = connection.ask("InitProducerId", 1, **_init_fields(transactional_id)).error_code
        return [] if error in NOT_LOADED else [error]

    return wait_for(result, 60, "the transaction coordinator has loaded")[0]


def _pipelined(connection: Connection, api: str, version: int, requests: Iterable[dict]) -> Iterator:
    sent: list[int] = []
    for fields in requests:
        sent.append(connection.send(api, version, **fields))
        if len(sent) == IN_FLIGHT:
            yield connection.receive(api, version, sent.pop(0))
    for correlation_id in sent:
        yield connection.receive(api, version, correlation_id)


def flood_groups(connection: Connection, topic: str, groups: Iterable[str]) -> Counter[int]:
    requests = (_commit_fields(group, topic, 0) for group in groups)
    responses = _pipelined(connection, "OffsetCommit", 8, requests)
    return Counter(response.topics[0].partitions[0].error_code for response in responses)


def flood_transactional_ids(connection: Connection, ids: Iterable[str]) -> Counter[int]:
    responses = _pipelined(connection, "InitProducerId", 1, map(_init_fields, ids))
    return Counter(response.error_code for response in responses)


@contextmanager
def many_connections(address: str, count: int, tls: ssl.SSLContext | None = None) -> Iterator[list[Connection]]:
    """Each has sent a request, so the broker counts it as established."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with ExitStack() as stack:
        connections = []
        for _ in range(count):
            connection = stack.enter_context(Connection(address, 120, tls))
            connection.send_raw(framed(request_header(18, 0)))
            connection.receive_frame()
            connections.append(connection)
        yield connections
