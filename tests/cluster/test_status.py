"""`cluster status` names each cause once, and the metrics agree with it."""

import struct

import pytest

from lib.broker import wait_for
from lib.health import gauge, wait_for_problems, wait_for_voters
from lib.ports import free_port
from lib.wire import Connection, framed, request_header

HEALTH, KNOWN_NODE, AUDIT = 64, 65, 66
CLUSTER_AUTHORIZATION_FAILED, INVALID_REQUEST, BROKER_ID_NOT_REGISTERED = 31, 42, 102


def test_one_dead_broker_is_one_problem(own_cluster):
    cluster = own_cluster()
    cluster.start()
    wait_for_voters(cluster, 3)
    cluster.create_topic("replicated", 12, config={"min.insync.replicas": "2"})
    cluster.create_topic("strict", 2, config={"min.insync.replicas": "3"})
    cluster.create_topic("single", 3, replicas=1, config={"min.insync.replicas": "2"})
    wait_for_problems(cluster, [])
    cluster.kill(3)
    wait_for_problems(cluster, [("broker-down", "3")])

    def gauges() -> list[float]:
        names = ("kafka_fenced_brokers", "kafka_under_min_isr_partitions")
        return [sum(gauge(cluster.brokers[number], name) for number in (1, 2)) for name in names]

    wait_for(lambda: gauges() == [2, 2], 60, gauges)
    found = wait_for_problems(cluster, [("broker-down", "3")])
    assert (found["fenced_brokers"], found["offline_partitions"], found["under_min_isr_partitions"]) == ([3], 1, 2)
    assert len(found["problems"][0]["partitions"]) == 15
    done = cluster.run("cluster", "status", "--check")
    assert done.returncode == 1
    for line in ("fenced      3\n", "2 partitions under min ISR, refusing acks=all: strict-0, strict-1\n", "12 partitions under-repl"):
        assert line in done.stdout, done.stdout
    cluster.start(3)
    wait_for_problems(cluster, [])
    wait_for(lambda: gauges() == [0, 0], 60, gauges)


@pytest.mark.timeout(300)
def test_a_wrong_inter_broker_address(own_cluster):
    """Clients reach every broker, and there is no partition yet that could fall behind."""
    cluster = own_cluster(settings={"inter.broker.listener.name": "NODES"}, listeners={"NODES": "PLAINTEXT"})
    third = cluster.brokers[3]
    cluster.start()
    wait_for_voters(cluster, 3)
    wait_for_problems(cluster, [])
    for address, reason in [
        (f"127.0.0.1:{free_port()}", "connection refused"),
        (cluster.brokers[1].address("NODES"), "another node responds there"),
        (f"127.0.0.1:{third.controller_port}", "that is its controller listener"),
    ]:
        third.settings["advertised.listeners"] = f"PLAINTEXT://{third.bootstrap},NODES://{address}"
        third.restart()
        cluster.sync()
        (problem,) = wait_for_problems(cluster, [("inter-broker-connection", "3")])["problems"]
        assert address in problem["message"] and reason in problem["message"]
        assert "advertised.listeners of broker 3" in cluster.refusal("cluster", "status", "--check")


def test_requests_between_nodes_are_checked(own_broker):
    def error(kind: int, content: bytes, sender: int = 1) -> int:
        with Connection(broker.bootstrap) as connection:
            body = struct.pack(">iBbB", sender, 1, kind, len(content) + 1) + content + b"\0"
            connection.send_raw(framed(request_header(10_000, 0, flexible=True) + body))
            return struct.unpack_from(">h", connection.receive_frame(), 5)[0]

    broker = own_broker({"hanzo.audit.topic": "trail"})
    broker.start()
    assert [error(HEALTH, content) for content in (b"0", b"9" * 19)] == [0, 0]
    assert {error(HEALTH, content) for content in (b"", b"-1", b"\xff", b"9" * 30)} == {INVALID_REQUEST}
    assert error(KNOWN_NODE, b"") == INVALID_REQUEST
    events = b'{"topic": "trail", "events": [[1, "{}"]]}'
    assert {error(AUDIT, events, sender) for sender in (-1, 1, 2)} == {BROKER_ID_NOT_REGISTERED}
    broker.settings["authorizer.class.name"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    broker.restart()
    assert {error(kind, b"0") for kind in (HEALTH, KNOWN_NODE, AUDIT)} == {CLUSTER_AUTHORIZATION_FAILED}


def test_a_coordinator_that_cannot_load_its_groups(own_cluster):
    cluster = own_cluster(count=1, settings={"offsets.topic.num.partitions": "1"})
    broker = cluster.brokers[1]
    cluster.start()
    topic = cluster.create_topic("orders", 1, replicas=1)
    cluster.command("groups", "reset-offsets", "billing", "--topic", topic, "--to-earliest", "--execute")
    assert gauge(broker, "hanzo_stuck_coordinators") == 0
    broker.stop()
    (segment,) = broker.data.glob("__consumer_offsets-0/*.log")
    elsewhere = segment.rename(broker.directory / "elsewhere")
    broker.start()
    wait_for(lambda: gauge(broker, "hanzo_stuck_coordinators") == 1, 60, broker.log_tail, every=0.5)
    damaged = "broker 1 has a damaged log of __consumer_offsets-0"
    wait_for(lambda: damaged in cluster.refusal("cluster", "status", "--check"), 60, "the broker has given up opening it", every=0.5)
    assert "the group coordinator of broker 1 is stuck: it has not loaded __consumer_offsets-0" in cluster.command("cluster", "status")
    elsewhere.rename(segment)
    wait_for_problems(cluster, [])
    assert gauge(broker, "hanzo_stuck_coordinators") == 0
