"""Health probes are answered at once, whatever else the HTTP port is busy with: silent, slow and reading connections, more than it keeps."""

import contextlib
import socket
import statistics
import time
from collections.abc import Iterator

import pytest

from lib.broker import HanzoStream
from lib.vitals import assert_usual

# More of each kind than stay open at a time, but fewer silent ones than would push out a probe that has not asked yet.
SILENT, SCRAPES = 200, 100
PATHS = ("/healthz", "/livez", "/readyz")


@pytest.fixture
def http(broker) -> Iterator:
    """Opens a connection to the HTTP port, sends what it is given, and leaves it open."""
    if not isinstance(broker, HanzoStream):
        pytest.skip("Apache Kafka has no HTTP listener")
    with contextlib.ExitStack() as opened:

        def connect(data: bytes = b"") -> socket.socket:
            connection = opened.enter_context(socket.create_connection(("127.0.0.1", broker.http_port), timeout=30))
            if data:
                connection.sendall(data)
            return connection

        yield connect


def get(path: str) -> bytes:
    return f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()


def probe(connection: socket.socket, path: str = "/healthz") -> None:
    connection.sendall(get(path))
    assert connection.recv(4096).startswith(b"HTTP/1.1 200 "), path


def test_a_probe_keeps_its_place(http):
    """One that asks late, and one that asks again."""
    late, again = http(), http()
    probe(again)
    for _ in range(SCRAPES):
        http(get("/metrics"))
    for _ in range(SILENT):
        http()
    probe(late)
    for _ in range(2 * SILENT):
        http(get("/metrics")[:-4])
    for path in PATHS:
        probe(late, path)
        probe(again, path)


@pytest.mark.timing
def test_probes_wait_for_no_scrape(http):
    def seconds() -> float:
        started = time.perf_counter()
        probe(http())
        return time.perf_counter() - started

    usual = statistics.median(seconds() for _ in range(11))
    for _ in range(SCRAPES):
        http(get("/metrics") * 20)
    assert_usual(statistics.median(seconds() for _ in range(11)), usual, "a health probe beside scrapes")
