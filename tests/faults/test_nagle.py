"""A client with Nagle's algorithm does not wait for the kernel's delayed ACK, and other clients pay nothing for that."""

import socket
import statistics
import time

import pytest

from lib.batch import Batch
from lib.produce import produce_request
from lib.strace import Injected
from lib.wire import Connection, framed, request_header

API_VERSIONS = framed(request_header(18, 0))


def round_trip(connection: Connection, writes: list[bytes]) -> float:
    started = time.monotonic()
    for data in writes:
        connection.send_raw(data)
    connection.receive_frame()
    return time.monotonic() - started


@pytest.mark.timing
def test_a_second_write_is_not_held_back(deployment, topic_name):
    topic = deployment.create_topic(topic_name(), replicas=1)
    cases = {
        "a request in two writes": [API_VERSIONS[:6], API_VERSIONS[6:]],
        "a request after acks=0": [produce_request(topic, Batch([b"x"]).encode(), acks=0), API_VERSIONS],
    }
    for name, writes in cases.items():
        medians = []
        for has_no_delay in (1, 0):
            with deployment.connect(deployment.leader_of(topic)) as connection:
                connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, has_no_delay)
                medians.append(statistics.median(round_trip(connection, writes) for _ in range(60)))
        # A delayed ACK takes hundreds of times as long as a round trip.
        assert medians[1] < 50 * medians[0], name


def test_whole_requests_cost_no_extra_system_call(shared_one_node, tmp_path):
    with shared_one_node.connect() as connection:
        round_trip(connection, [API_VERSIONS])
        with Injected(shared_one_node.brokers[1].pid, tmp_path, calls="setsockopt,writev") as trace:
            for _ in range(20):
                round_trip(connection, [API_VERSIONS])
    assert any("writev" in line for line in trace.lines())
    assert [line for line in trace.lines() if "TCP_QUICKACK" in line] == []
