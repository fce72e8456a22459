"""Fewer file descriptors than partitions, or than clients: logs take turns, and nothing ends or stays away for good."""

import contextlib
import os
import resource
from pathlib import Path

import pytest

from lib.batch import Batch
from lib.broker import Broker, wait_for
from lib.produce import end_offset, produce
from lib.wire import Connection
from .conftest import create_topic
from .test_failed_directory import metric

DESCRIPTORS, PARTITIONS = 300, 480
GOOD = Batch([b"good"]).encode()


@pytest.fixture
def limited(request, own_broker):
    """`limited(count, settings)`: a broker that may have so many files open."""
    if request.config.getoption("--kafka"):
        pytest.skip("Apache Kafka halts without descriptors")

    def make(count: int, settings: dict[str, str] | None = None) -> Broker:
        broker = own_broker(settings)
        command = broker.command
        broker.command = lambda: ["prlimit", f"--nofile={count}:{count}", *command()]
        return broker

    return make


def open_files(broker: Broker) -> int:
    return len(os.listdir(Path(f"/proc/{broker.pid}/fd")))


def produce_to_all(connection: Connection, topic: str, partitions: int) -> set[tuple[int, int]]:
    """Errors and offsets."""
    data = [{"name": topic, "partition_data": [{"index": number, "records": GOOD} for number in range(partitions)]}]
    (answer,) = connection.ask("Produce", 9, transactional_id=None, acks=-1, timeout_ms=60_000, topic_data=data).responses
    return {(row.error_code, row.base_offset) for row in answer.partition_responses}


@pytest.mark.parametrize("policy", ["auto", "never"])
def test_more_partitions_than_descriptors(limited, topic_name, policy):
    broker = limited(DESCRIPTORS, {"hanzo.flush.policy": policy})
    broker.start()
    with Connection(broker.bootstrap, 60) as connection:
        # Some at once and some alone: their directories are synced in different ways.
        topic = create_topic(connection, topic_name(), PARTITIONS)
        alone = [create_topic(connection, topic_name("alone")) for _ in range(3)]
        for offset in range(3):
            assert produce_to_all(connection, topic, PARTITIONS) == {(0, offset)}
            assert open_files(broker) < DESCRIPTORS
    for stop in (broker.kill, broker.stop):
        stop()
        broker.start()
        with Connection(broker.bootstrap, 60) as connection:
            assert {end_offset(connection, topic, number) for number in range(0, PARTITIONS, 20)} == {3}
            assert {produce(connection, name, GOOD).error_code for name in alone} == {0}
            assert metric(broker, "kafka_offline_partitions") == 0


def test_who_says_nothing_takes_nobodys_descriptor(limited):
    """Four times as many silent connections as the broker may have files open: every client is served, and stays."""
    # They come faster than Kafka's backlog of 50 takes them.
    broker = limited(DESCRIPTORS, {"socket.listen.backlog.size": "2000"})
    broker.start()
    silent, clients = [], []
    try:
        for number in range(4 * DESCRIPTORS):
            silent.append(Connection(broker.bootstrap, 30).socket)
            if number % 100 == 99:
                clients.append(Connection(broker.bootstrap, 30))
                clients[-1].ask("ApiVersions", 0)
        for client in clients:
            client.ask("ApiVersions", 0)
    finally:
        for connection in silent + [client.socket for client in clients]:
            connection.close()


def test_more_clients_than_descriptors(limited, topic_name):
    """Those who come late are sent away, and the others are served: also where that needs descriptors."""
    broker = limited(DESCRIPTORS)
    broker.expect_complaint("cannot accept connections until others close: .* 300 files")
    broker.start()
    with Connection(broker.bootstrap, 60) as connection:
        topic = create_topic(connection, topic_name(), 8)
        clients = []
        with contextlib.suppress(OSError):
            for _ in range(DESCRIPTORS):
                clients.append(Connection(broker.bootstrap, 5))
                clients[-1].ask("ApiVersions", 0)
        wait_for(lambda: "cannot accept connections" in "\n".join(broker.log_lines()), 30, "clients to be sent away")
        for number in range(3):
            assert produce_to_all(connection, topic, 8) == {(0, number)}
            assert produce(connection, create_topic(connection, topic_name("another")), GOOD).error_code == 0
        for client in clients:
            client.socket.close()

        def is_served() -> bool:
            try:
                with Connection(broker.bootstrap, 5) as late:
                    return end_offset(late, topic) == 3
            except OSError:
                return False

        wait_for(is_served, 30, "a new client to be served", every=0.2)
    assert sum("cannot accept connections" in line for line in broker.log_lines()) <= 3, "it is said once for each listener and time"


def test_no_descriptor_at_all(limited, topic_name):
    """What cannot be created is offline until there are descriptors again, and says which limit was reached."""
    broker = limited(DESCRIPTORS)
    broker.expect_complaint("Too many open files|cannot accept")
    broker.start()
    with Connection(broker.bootstrap, 60) as connection:
        topic = create_topic(connection, topic_name())
        assert produce(connection, topic, GOOD).error_code == 0
        numbers = sorted(int(name) for name in os.listdir(Path(f"/proc/{broker.pid}/fd")))
        resource.prlimit(broker.pid, resource.RLIMIT_NOFILE, (numbers[-1] // 2, DESCRIPTORS))
        wanted = {"name": topic_name("more"), "num_partitions": 3, "replication_factor": 1, "assignments": [], "configs": []}
        connection.ask("CreateTopics", 7, topics=[wanted], timeout_ms=2000, validate_only=False)
        assert broker.is_alive(), broker.log_tail()
        resource.prlimit(broker.pid, resource.RLIMIT_NOFILE, (DESCRIPTORS, DESCRIPTORS))

        def all_take_records() -> bool:
            return {produce(connection, wanted["name"], GOOD, partition=number).error_code for number in range(3)} == {0}

        wait_for(all_take_records, 30, "the new partitions to be led", every=0.2)
        assert produce(connection, topic, GOOD).base_offset == 1
        assert metric(broker, "kafka_offline_partitions") == 0
