"""Connections that come and show nothing, more than there are places: whoever has something to show gets in, and in as quickly as ever."""

import contextlib
import resource
import socket
import ssl
import time

import pytest

from lib.apache_kafka import ApacheKafka
from lib.vitals import assert_usual
from lib.wire import Connection
from security.conftest import ALICE, PASSWORD

# A few more than may be about to say who they are (UNAUTHENTICATED_CONNECTIONS_MAX).
CROWD = 4400
# More than the HTTP server serves at the same time.
HTTP_CROWD = 300
SLACK_MIB = 64


@pytest.fixture
def crowd():
    """`crowd(port, count, data)` opens connections that send `data` and stay."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY and hard < 2 * CROWD:
        pytest.skip(f"this process may have {hard} files open")
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    opened: list[socket.socket] = []

    def open_many(port: int, count: int, data: bytes = b"") -> None:
        for _ in range(count):
            opened.append(socket.create_connection(("127.0.0.1", port), timeout=30))
            if data:
                with contextlib.suppress(ConnectionError):
                    opened[-1].sendall(data)

    yield open_many
    for connection in opened:
        connection.close()
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def seconds(action) -> float:
    started = time.perf_counter()
    action()
    return time.perf_counter() - started


def hello(context: ssl.SSLContext) -> bytes:
    """The first message of a handshake."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    with contextlib.suppress(ssl.SSLWantReadError):
        client.do_handshake()
    return outgoing.read()


@pytest.mark.timing
def test_silent_connections_keep_nobody_from_logging_in(guarded, vitals, connect, crowd):
    def log_in() -> None:
        connect("SASL").log_in(ALICE, PASSWORD).ask("Metadata", 9, topics=[])

    usual = max(seconds(log_in) for _ in range(5))
    known = connect("SASL").log_in(ALICE, PASSWORD)
    crowd(guarded.ports["SASL"], CROWD)
    for _ in range(5):
        assert_usual(seconds(log_in), usual, "a login beside silent connections")
    known.ask("Metadata", 9, topics=[])
    vitals.check_growth(SLACK_MIB)


@pytest.mark.timing
def test_handshakes_that_stop_half_way_hold_up_no_other(guarded, vitals, crowd, trusting):
    def shake_hands() -> None:
        with Connection(guarded.address("SECURE"), 30, trusting) as connection:
            connection.ask("ApiVersions", 0)

    usual = max(seconds(shake_hands) for _ in range(5))
    whole = hello(trusting)
    crowd(guarded.ports["SECURE"], CROWD // 2, whole)
    crowd(guarded.ports["SECURE"], CROWD // 2, whole[:50])
    for _ in range(5):
        assert_usual(seconds(shake_hands), usual, "a handshake beside half ones")
    vitals.check_growth(2 * SLACK_MIB)


@pytest.mark.timing
def test_silent_connections_hold_up_no_health_probe(guarded, vitals, crowd):
    if isinstance(guarded, ApacheKafka):
        pytest.skip("Apache Kafka has no HTTP listener")

    def probe() -> None:
        with socket.create_connection(("127.0.0.1", guarded.http_port), timeout=30) as connection:
            connection.sendall(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            assert connection.recv(4096).startswith(b"HTTP/1.1 200 ")

    usual = max(seconds(probe) for _ in range(5))
    crowd(guarded.http_port, HTTP_CROWD)
    for _ in range(5):
        assert_usual(seconds(probe), usual, "a health probe beside silent connections")
