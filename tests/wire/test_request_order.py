"""Requests of one connection take effect in order, as on Apache Kafka: two that are written at once act as if the second had waited."""

import itertools
import socket

import pytest

from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.coordinator import wait_for_coordinator
from lib.health import http_get
from lib.metrics import metric
from lib.produce import send_fetch
from lib.wire import Connection

ROUNDS = 3


class Requests:
    """Each method sends a request for one topic and its group, and returns a function that reads what the response says."""

    def __init__(self, connection: Connection, topic: str):
        self.connection, self.topic, self.commits = connection, topic, itertools.count()

    def _send(self, api: str, version: int, read, **fields):
        correlation_id = self.connection.send(api, version, **fields)
        return lambda: read(self.connection.receive(api, version, correlation_id))

    def _partition(self, **fields) -> list[dict]:
        return [{"name": self.topic, "partitions": [{"partition_index": 0, **fields}]}]

    def produce(self, acks: int = -1):
        def read(response):
            (result,) = response.responses[0].partition_responses
            return result.error_code, result.base_offset, result.log_start_offset

        data = [{"name": self.topic, "partition_data": [{"index": 0, "records": Batch([b"x"]).encode()}]}]
        return self._send("Produce", 9, read, acks=acks, timeout_ms=60_000, topic_data=data)

    def produce_acks_1(self):
        return self.produce(1)

    def delete_records(self):
        return self._send("DeleteRecords", 2, row("low_watermark"), topics=self._partition(offset=-1), timeout_ms=60_000)

    def latest(self, timestamp: int = -1):
        topics = self._partition(current_leader_epoch=-1, timestamp=timestamp)
        return self._send("ListOffsets", 6, row("offset"), replica_id=-1, topics=topics)

    def earliest(self):
        return self.latest(-2)

    def by_time(self):
        return self.latest(0)

    def fetch(self, offset: int, wait_ms: int = 0):
        correlation_id = send_fetch(self.connection, self.topic, offset, wait_ms=wait_ms)

        def read() -> tuple[int, int]:
            (result,) = self.connection.receive("Fetch", 12, correlation_id).responses[0].partitions
            return result.error_code, len(read_batches(bytes(result.records or b"")))

        return read

    def commit(self):
        fields = {"generation_id_or_member_epoch": -1, "member_id": "", "topics": self._partition(committed_offset=next(self.commits))}
        return self._send("OffsetCommit", 7, row("partition_index"), group_id=self.topic, **fields)

    def committed(self):
        topics = [{"name": self.topic, "partition_indexes": [0]}]
        return self._send("OffsetFetch", 5, row("committed_offset"), group_id=self.topic, topics=topics)

    def delete_offset(self):
        return self._send("OffsetDelete", 0, lambda response: response.error_code, group_id=self.topic, topics=self._partition())

    def delete_group(self):
        return self._send("DeleteGroups", 1, lambda response: response.results[0].error_code, groups_names=[self.topic])

    def heartbeat(self):
        return self._send("Heartbeat", 3, lambda response: response.error_code, group_id=self.topic, generation_id=1, member_id="unknown")

    def together(self, *senders) -> list:
        """Writes the requests in one packet."""
        self.connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        readers = [send() for send in senders]
        self.connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
        return readers


def row(field: str):
    return lambda response: (response.topics[0].partitions[0].error_code, getattr(response.topics[0].partitions[0], field))


ON_THE_LOG = ("produce", "produce_acks_1", "delete_records", "latest", "earliest", "by_time")
ON_THE_GROUP = ("commit", "committed", "delete_offset", "delete_group", "heartbeat")


@pytest.mark.parametrize("names", [ON_THE_LOG, ON_THE_GROUP], ids=["log", "group"])
def test_every_pair_acts_as_if_it_were_sent_one_by_one(connection, make_topic, names):
    """The first request of the list prepares each pair, and all reads show what it has left."""
    serial, pipelined = Requests(connection, make_topic()), Requests(connection, make_topic())
    for requests in (serial, pipelined):
        wait_for_coordinator(connection, requests.topic)

    def outcome(requests: Requests, pair: tuple[str, str]) -> list:
        getattr(requests, names[0])()()
        senders = [getattr(requests, name) for name in pair]
        results = [read() for read in requests.together(*senders)] if requests is pipelined else [send()() for send in senders]
        return [*results, requests.earliest()(), requests.latest()(), requests.committed()()]

    for pair in ROUNDS * list(itertools.product(names, names)):
        assert outcome(pipelined, pair) == outcome(serial, pair), pair


@pytest.mark.parametrize("acks", [-1, 1, 0])
def test_a_fetch_sees_the_produce_and_the_deletion_before_it(connection, make_topic, acks):
    requests = Requests(connection, make_topic())
    for offset in range(80):
        produced, found = requests.together(lambda: requests.produce(acks), lambda offset=offset: requests.fetch(offset))
        assert acks == 0 or produced() == (0, offset, offset)
        assert found() == (0, 1)
        deleted, missing = requests.together(requests.delete_records, lambda offset=offset: requests.fetch(offset))
        assert (deleted(), missing()) == ((0, offset + 1), (1, 0))


def test_a_waiting_fetch_does_not_see_the_produce_after_it(connection, make_topic):
    requests = Requests(connection, make_topic())
    assert [read() for read in requests.together(lambda: requests.fetch(0, wait_ms=200), requests.produce)] == [(0, 0), (0, 0, 0)]


def test_a_client_that_leaves_behind_a_waiting_fetch_is_noticed(request, broker, make_topic):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("needs this broker's metrics")

    def waiting() -> float:
        return metric(http_get(broker, "/metrics")[1], "kafka_purgatory_requests", operation="Fetch")

    with Connection(broker.bootstrap) as connection:
        requests = Requests(connection, make_topic())
        requests.together(lambda: requests.fetch(0, wait_ms=3_600_000), requests.latest)
        wait_for(lambda: waiting() == 1, 60, "the Fetch waits")
    wait_for(lambda: waiting() == 0, 60, "the Fetch ends with its connection", every=0.2)
