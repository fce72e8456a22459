"""Who is connected stays connected: clients that the broker makes wait, that read slowly, and that are silent behind a load balancer."""

import socket

import pytest

from lib.batch import Batch
from lib.broker import HanzoStream, wait_for
from lib.produce import produce, produce_request, receive_produced, send_fetch
from lib.vitals import MIB, Repeating
from lib.wire import Connection
from .conftest import create_topic

# Azure's load balancer forgets a silent connection after four minutes, earlier than others.
FORGOTTEN_SECONDS = 240


def keepalive_seconds(port: int, client: socket.socket) -> float | None:
    """When the broker's end of the connection asks whether its client is still there; none if it never does."""
    wanted = (port, client.getsockname()[1])
    for line in open("/proc/net/tcp", encoding="ascii").readlines()[1:]:
        local, remote, _, _, timer = line.split()[1:6]
        if tuple(int(address.split(":")[1], 16) for address in (local, remote)) == wanted:
            kind, jiffies = timer.split(":")
            return int(jiffies, 16) / 100 if kind == "02" else None
    # The kernel skips rows while other sockets come and go.
    return None


def test_silent_clients_are_asked_whether_they_are_there(broker):
    if not isinstance(broker, HanzoStream):
        pytest.skip("Apache Kafka leaves it to the system, which waits for two hours")
    with Connection(broker.bootstrap) as client:
        client.ask("ApiVersions", 0)
        seconds = wait_for(lambda: keepalive_seconds(broker.port, client.socket), 60, "a timer")
        assert seconds < FORGOTTEN_SECONDS
    with socket.create_connection(("127.0.0.1", broker.http_port)) as client:
        seconds = wait_for(lambda: keepalive_seconds(broker.http_port, client), 60, "a timer")
        assert seconds < FORGOTTEN_SECONDS


def test_a_reader_that_takes_nothing_may_be_idle_as_others_may(request, own_broker, topic_name):
    if request.config.getoption("--kafka"):
        pytest.skip("looks at this broker's log")
    broker = own_broker()
    broker.start()
    megabyte = Batch([b"x" * (1000 * 1000)]).encode()
    with Connection(broker.bootstrap, 30) as connection:
        topic = create_topic(connection, topic_name())
        for _ in range(20):
            assert produce(connection, topic, megabyte).error_code == 0
    broker.settings["connections.max.idle.ms"] = "4000"
    broker.restart()
    with Connection(broker.bootstrap) as reader:
        send_fetch(reader, topic, 0, bytes_max=100 * MIB, wait_ms=0)
        wait_for(lambda: any("the client read nothing for" in line for line in broker.log_lines()), 30, "the end of its connection")


def test_who_waits_for_a_turn_is_not_late(own_broker, topic_name):
    """Twenty-four clients send 2 MB each, most of it at once and the rest slowly: together more than the broker takes half received."""
    size, first = 2_000_000, 1_500_000
    broker = own_broker({"hanzo.memory.bytes": str(64 * MIB)})
    broker.start()
    with Connection(broker.bootstrap) as connection:
        request = produce_request(create_topic(connection, topic_name()), bytes(size))
    clients = [Connection(broker.bootstrap, 60) for _ in range(24)]
    sent = dict.fromkeys(clients, 0)

    def send(most: int, end: int = len(request)) -> None:
        for client in clients:
            client.socket.setblocking(False)
            try:
                sent[client] += client.socket.send(request[sent[client] : min(sent[client] + most, end)])
            except BlockingIOError:
                pass

    def all_sent(end: int) -> bool:
        send(MIB, end)
        return min(sent.values()) == end

    try:
        wait_for(lambda: all_sent(first), 30, "most of the requests to be sent", every=0)
        # At 40 KB/s, for longer than between two looks at who is late.
        with Repeating(lambda: send(4_000), pause=0.1) as sending:
            sending.wait_for_rounds(110)
        wait_for(lambda: all_sent(len(request)), 60, "the rest to be sent", every=0)
        for client in clients:
            client.socket.settimeout(60)
            assert receive_produced(client).error_code != 0, "these are no records, and everybody is told so"
    finally:
        for client in clients:
            client.socket.close()
