"""What a Fetch reads from segment files, by counting: nothing that is trusted, and all that came from the disk."""

import ctypes
import mmap
import os
import re
import select
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from lib import strace
from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import delete_records, fetch, offset_for, produce
from lib.prometheus import scrape
from lib.wire import Connection

from .conftest import create_topic

LARGE, SMALL = Batch([b"x" * 100_000]).encode(), Batch([b"x" * 1000]).encode()
# The rest of the batches push the backlog out of a tail cache of the full 4 MiB.
BACKLOG, BATCHES = 60, 110
OFFSET_OUT_OF_RANGE = 1


def append(connection: Connection, topic: str, batch: bytes, count: int = 1, partition: int = 0) -> None:
    for _ in range(count):
        assert produce(connection, topic, batch, partition=partition).error_code == 0


def segment_of(broker, topic: str) -> Path:
    (segment,) = broker.data.glob(f"{topic}-0/*.log")
    return segment


def traced_reads(broker, topic: str, directory: Path) -> strace.Injected:
    return strace.Injected(broker.pid, directory, calls="read,pread64,preadv,preadv2", path=segment_of(broker, topic))


def evict(segment: Path, damage_at: int | None = None) -> None:
    with segment.open("r+b") as file:
        if damage_at is not None:
            os.pwrite(file.fileno(), b"y", damage_at)
        os.fsync(file)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextmanager
def pinned_backlog(segment: Path):
    """Some machines reclaim idle pages at any moment, and the broker then rightly verifies them again."""
    size = (BACKLOG + 1) * len(LARGE)
    with segment.open("r+b") as file, mmap.mmap(file.fileno(), size, mmap.MAP_SHARED) as pages:
        address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(pages)))
        # A low RLIMIT_MEMLOCK refuses this. The pages then stay on any machine that does not reclaim them.
        ctypes.CDLL(None).mlock(address, ctypes.c_size_t(size))
        yield


def read_per_fetched(broker, topic: str, directory: Path, offsets: range = range(0, BACKLOG, 10)) -> float:
    with traced_reads(broker, topic, directory) as trace, Connection(broker.bootstrap, 30) as consumer:
        fetched = sum(len(fetch(consumer, topic, offset).records) for offset in offsets)
    assert fetched == 10 * len(offsets) * len(LARGE)
    return sum(int(found[1]) for line in trace.lines() if (found := re.search(r" = (\d+)$", line))) / fetched


def send_waiting_fetch(connection: Connection, topic: str, offsets: list[int], min_bytes: int) -> int:
    """It would wait far beyond the connection's timeout."""
    rows = [{"partition": index, "fetch_offset": offset, "partition_max_bytes": 1 << 20} for index, offset in enumerate(offsets)]
    limits = {"max_wait_ms": 600_000, "min_bytes": min_bytes, "max_bytes": 50 << 20}
    return connection.send("Fetch", 4, replica_id=-1, isolation_level=0, topics=[{"topic": topic, "partitions": rows}], **limits)


def received(connection: Connection, correlation_id: int) -> list:
    return connection.receive("Fetch", 4, correlation_id).responses[0].partitions


def wait_for_waiting_fetches(broker, count: int) -> None:
    line = f'kafka_purgatory_requests{{operation="Fetch"}} {count}\n'
    wait_for(lambda: line in scrape(broker.http_port), 30, f"{count} waiting fetches")


@pytest.fixture
def broker(own_broker):
    broker = own_broker()
    broker.start()
    return broker


@pytest.fixture
def connection(broker):
    with Connection(broker.bootstrap, 30) as connection:
        yield connection


def test_bytes_read_per_byte_fetched(broker, connection, topic_name, tmp_path):
    topic = create_topic(connection, topic_name())
    append(connection, topic, LARGE, BATCHES)
    with pinned_backlog(segment_of(broker, topic)):
        assert read_per_fetched(broker, topic, tmp_path) < 0.02, "what the broker has just written is not read"
        broker.restart()
        assert 1 <= read_per_fetched(broker, topic, tmp_path) < 1.1, "what another process left in the page cache is verified once"
        assert read_per_fetched(broker, topic, tmp_path) < 0.02, "what the broker has just verified is not read"


def test_a_partly_evicted_range_is_read_once(broker, connection, topic_name, tmp_path):
    """The evicted pages lie between the broker's probes, so the read that verifies them is the first to miss."""
    topic = create_topic(connection, topic_name())
    append(connection, topic, LARGE, BATCHES)
    broker.restart()
    segment = segment_of(broker, topic)
    # Single pages can be evicted only if they were loaded one by one.
    evict(segment)
    with segment.open("rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        file.read(BACKLOG * len(LARGE))
        with Connection(broker.bootstrap, 30) as consumer:
            wait_for(lambda: fetch(consumer, topic, 0).records, 30, "the first batches")
        os.posix_fadvise(file.fileno(), 19 * len(LARGE), len(LARGE) // 2, os.POSIX_FADV_DONTNEED)
    assert 1 <= read_per_fetched(broker, topic, tmp_path, range(10, 11)) < 1.1


@pytest.mark.parametrize("first_reader", ["Fetch", "ListOffsets"])
def test_recent_records_are_verified_after_an_eviction(broker, connection, topic_name, first_reader):
    """Whichever read misses the page cache, the kernel reads ahead, and the Fetch may then find all its pages cached."""
    broker.expect_complaint("records are corrupt on disk")
    topic = create_topic(connection, topic_name())
    append(connection, topic, LARGE, BATCHES)
    segment = segment_of(broker, topic)
    evict(segment, damage_at=30 * len(LARGE) + 500)
    # A single read can complete before the kernel reports it as a miss.
    for _ in range(5):
        evict(segment)
        if first_reader == "Fetch":
            assert fetch(connection, topic, 0).error_code == 0
        else:
            assert offset_for(connection, topic, 1).offset == 0
    segment.read_bytes()
    fetch(connection, topic, 30)
    wait_for(lambda: any("records are corrupt on disk" in line for line in broker.log_lines()), 30, broker.log_tail)


def test_appends_do_not_make_waiting_fetches_read_again(broker, connection, topic_name, tmp_path):
    """Partition 0 is served from its file, so every pass of a Fetch over its partitions shows as reads of that file."""
    partitions, consumers, appends = 20, 5, 200
    topic = create_topic(connection, topic_name(), partitions)
    append(connection, topic, SMALL)
    broker.restart()
    with ExitStack() as stack:
        producer, *waiting = (stack.enter_context(Connection(broker.bootstrap, 30)) for _ in range(1 + consumers))
        wait_for(lambda: all(fetch(producer, topic, 0, index, wait_ms=0).error_code == 0 for index in range(partitions)), 30, "leaders")
        min_bytes = (appends + 2) * len(SMALL)
        requests = {consumer: send_waiting_fetch(consumer, topic, [0] * partitions, min_bytes) for consumer in waiting}
        wait_for_waiting_fetches(broker, consumers)
        with traced_reads(broker, topic, tmp_path) as trace:
            for number in range(appends):
                append(producer, topic, SMALL, partition=1 + number % (partitions - 1))
            assert not select.select([consumer.socket for consumer in waiting], [], [], 0)[0], "one batch is still missing"
            append(producer, topic, SMALL, partition=1)
            for consumer, request in requests.items():
                assert sum(len(partition.records) for partition in received(consumer, request)) == min_bytes
    assert 0 < sum("read" in line and " = " in line for line in trace.lines()) < appends


@pytest.mark.parametrize("offset", [0, BATCHES - 20], ids=["file", "tail cache"])
def test_a_full_response_does_not_wait_for_min_bytes(connection, topic_name, offset):
    """Whole batches add up to less than the partition's limit, however long the Fetch waits."""
    topic = create_topic(connection, topic_name())
    append(connection, topic, LARGE, BATCHES - 20)
    assert fetch(connection, topic, 0).error_code == 0  # only a log with a reader fills its tail cache
    append(connection, topic, LARGE, 20)
    (partition,) = received(connection, send_waiting_fetch(connection, topic, [offset], 1 << 20))
    assert len(partition.records) == 10 * len(LARGE)


@pytest.mark.parametrize("event", ["roll", "delete records", "delete topic"])
def test_other_events_end_the_wait_for_min_bytes(broker, connection, topic_name, event):
    topic = create_topic(connection, topic_name(), **{"segment.bytes": str(1 << 20)})
    append(connection, topic, LARGE, 9)
    with Connection(broker.bootstrap, 30) as consumer:
        request = send_waiting_fetch(consumer, topic, [8], 4 * len(LARGE))
        wait_for_waiting_fetches(broker, 1)
        if event == "roll":
            append(connection, topic, LARGE, 3)
            assert received(consumer, request)[0].records
        elif event == "delete records":
            assert delete_records(connection, topic, 9) == (0, 9)
            assert received(consumer, request)[0].error_code == OFFSET_OUT_OF_RANGE
        else:
            connection.ask("DeleteTopics", 3, topic_names=[topic], timeout_ms=30_000)
            assert received(consumer, request)[0].error_code != 0
