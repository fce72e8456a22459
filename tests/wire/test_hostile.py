"""Bytes that no client sends: the broker closes the connection, stays up, and others do not notice."""

import random
import struct

import pytest

from lib.broker import Broker
from lib.wire import Connection, framed, request_header

MIB = 1024 * 1024


def assert_serves(bootstrap: str) -> None:
    with Connection(bootstrap) as connection:
        assert connection.ask("ApiVersions", 0).error_code == 0
        assert len(connection.ask("Metadata", 9, topics=[]).brokers) == 1


GARBAGE = {
    "http": b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "tls": bytes.fromhex("16030100c8010000c40303") + b"\0" * 200,
    "negative size": struct.pack(">i", -1) + b"x" * 20,
    "two GiB": struct.pack(">i", 2**31 - 1) + b"x" * 20,
    "shorter than a header": framed(b"\0\x12"),
    "empty frame": framed(b""),
    "unknown api": framed(request_header(32000, 0) + b"\0" * 20),
    "negative api": framed(request_header(-5, 0) + b"\0" * 20),
    "unknown version": framed(request_header(3, 99) + b"\0" * 20),
    "negative version": framed(request_header(3, -1) + b"\0" * 20),
    "client id longer than the frame": framed(struct.pack(">hhih", 18, 0, 1, 20000) + b"abc"),
    "array of two billion": framed(request_header(3, 1) + struct.pack(">i", 2**31 - 1)),
    "compact array of four billion": framed(request_header(3, 12, flexible=True) + b"\xff\xff\xff\xff\x07"),
    "varint without end": framed(request_header(3, 12, flexible=True) + b"\xff" * 20),
    "two billion tags": framed(request_header(18, 3) + b"\xff\xff\xff\xff\x07"),
}  # fmt: skip


@pytest.mark.parametrize("name", GARBAGE)
def test_garbage_closes_the_connection(shared_broker, name):
    with Connection(shared_broker.bootstrap) as connection:
        connection.send_raw(GARBAGE[name])
        assert connection.is_closed_by_peer()
    assert_serves(shared_broker.bootstrap)


def test_a_truncated_frame_harms_nobody(shared_broker):
    for size in (1, 3, 5, 40):
        with Connection(shared_broker.bootstrap) as connection:
            connection.send_raw(framed(request_header(18, 0) + b"\0" * 100)[:size])
    assert_serves(shared_broker.bootstrap)


def test_random_frames_harm_nobody(shared_broker, seed, long_run):
    chance = random.Random(seed)
    for _ in range(20_000 if long_run else 1_000):
        with Connection(shared_broker.bootstrap) as connection:
            key, version = chance.randint(-2, 95), chance.randint(-1, 18)
            body = chance.choice((chance.randbytes(chance.randint(0, 60)), bytes(chance.randint(0, 60)), b"\xff" * chance.randint(0, 60)))
            connection.send_raw(framed(request_header(key, version, flexible=chance.random() < 0.5) + body))
    assert_serves(shared_broker.bootstrap)


def test_announced_bytes_cost_nothing(request, shared_broker):
    """200 connections announce 100 MiB each. It takes Apache Kafka's default heap down; here it may cost a few MiB."""
    if request.config.getoption("--kafka") or not isinstance(shared_broker, Broker):
        pytest.skip("Apache Kafka does not survive this, and somebody else's broker is not to be measured")
    before = shared_broker.allocated_bytes()
    connections = [Connection(shared_broker.bootstrap) for _ in range(200)]
    try:
        for connection in connections:
            connection.send_raw(struct.pack(">i", 100 * MIB) + request_header(0, 9))
        assert_serves(shared_broker.bootstrap)
        grown = shared_broker.allocated_bytes() - before
        assert grown < 16 * MIB, f"{grown / MIB:.1f} MiB for bytes that never came"
    finally:
        for connection in connections:
            connection.socket.close()
    assert_serves(shared_broker.bootstrap)


def test_a_fetch_names_no_more_partitions_than_are_served(connection, make_topic):
    named = [{"partition": number, "fetch_offset": 0, "partition_max_bytes": 1} for number in range(80_001)]
    with pytest.raises(ConnectionError):
        connection.ask("Fetch", 11, replica_id=-1, max_wait_ms=0, min_bytes=0, max_bytes=1, topics=[{"topic": make_topic(), "partitions": named}])
