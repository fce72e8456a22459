"""Replication outlasts renewed certificates, and limits that are meant for clients."""

from contextlib import ExitStack, suppress

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.certificates import Authority
from lib.health import split_roles, wait_for_voters
from lib.produce import produce
from lib.wire import Connection, framed, request_header

NODES = {"inter.broker.listener.name": "NODES"}


@pytest.mark.timeout(300)
def test_outgoing_connections_use_renewed_certificates(own_cluster, topic_name, tmp_path):
    """The authority changes too: the old certificate is then refused like an expired one, without a wait."""
    key_store, trust_store = tmp_path / "node.pem", tmp_path / "trusted.pem"

    def issue(name: str) -> None:
        authority = Authority(tmp_path / name, name)
        authority.issue("node").pem_file.replace(key_store)
        authority.pem_file.replace(trust_store)

    issue("old")
    settings = NODES | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,NODES:SSL,CONTROLLER:SSL",
        "hanzo.http.metrics.auth": "open",
        "ssl.client.auth": "required",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(key_store),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(trust_store),
    }
    cluster = own_cluster(count=4, settings=settings, listeners={"NODES": "SSL"})
    split_roles(cluster, 3)
    cluster.start()
    wait_for_voters(cluster, 3)
    issue("new")
    for broker in cluster.brokers.values():
        wait_for(lambda broker=broker: "a new certificate is in use" in broker.log_tail(1000), 60, broker.log_tail)
    # Node 3 and the broker-only node 4 keep running, and need new connections to the others.
    for number in (1, 2):
        cluster.brokers[number].restart()
    cluster.command("cluster", "status", "--wait", "60s")
    topic = cluster.create_topic(topic_name(), 4, replicas=4, config={"min.insync.replicas": "4"})
    for partition in range(4):
        wait_until_acknowledged(cluster, topic, partition)
    cluster.kill(3)
    cluster.command("topics", "create", topic_name("later"), broker=4)


def wait_until_acknowledged(cluster, topic: str, partition: int) -> None:
    def is_acknowledged() -> bool:
        with Connection(cluster.brokers[cluster.leader_of(topic, partition)].bootstrap, timeout=60) as connection:
            return produce(connection, topic, Batch([b"replicated"]).encode(), partition=partition).error_code == 0

    wait_for(is_acknowledged, 60, f"{topic}-{partition} accepts acks=all")


def test_clients_that_use_up_max_connections_do_not_lock_followers_out(own_cluster, topic_name):
    cluster = own_cluster(count=2, settings=NODES | {"max.connections": "10"}, listeners={"NODES": "PLAINTEXT"})
    split_roles(cluster, 1)
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1, replicas=2, config={"min.insync.replicas": "2"})
    cluster.brokers[2].stop()
    with ExitStack() as stack:
        clients = []

        def connect() -> bool:
            with suppress(OSError, EOFError, AssertionError):
                client = stack.enter_context(Connection(cluster.brokers[1].bootstrap, timeout=60))
                client.ask("ApiVersions", 0)
                clients.append(client)
                return True
            return False

        wait_for(lambda: connect() and len(clients) == 10, 30, "ten clients are connected")
        assert not connect()
        cluster.unreachable.add(1)
        cluster.start(2)
        wait_for(lambda: produce(clients[0], topic, Batch([b"replicated"]).encode()).error_code == 0, 60, "the follower is in sync")
        assert not connect()


def test_a_default_request_quota_throttles_clients_and_no_node(own_broker):
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="password-of-alice";'
    settings = {
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.users.plain.sasl.jaas.config": login,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    broker = own_broker(settings, listeners={"USERS": "SASL_PLAINTEXT"})
    broker.start()
    with Connection(broker.bootstrap) as connection:
        quota = {"key": "request_percentage", "value": 0.00001, "remove": False}
        entries = [{"entity": [{"entity_type": "user", "entity_name": None}], "ops": [quota]}]
        assert connection.ask("AlterClientQuotas", 0, entries=entries, validate_only=False).entries[0].error_code == 0

    def is_throttled(connection: Connection, replica_id: int) -> bool:
        fields = {"replica_id": replica_id, "max_wait_ms": 0, "min_bytes": 0, "max_bytes": 1000, "isolation_level": 0, "topics": []}
        with connection:
            return any(connection.ask("Fetch", 4, **fields).throttle_time_ms > 0 for _ in range(200))

    assert is_throttled(Connection(broker.bootstrap), replica_id=-1)
    assert not is_throttled(Connection(broker.bootstrap), replica_id=2)
    assert is_throttled(Connection(broker.address("USERS")).log_in("alice", "password-of-alice"), replica_id=2), "no ClusterAction"
    # The quorum's requests have no throttle time: with a pause after each, these would not end.
    with Connection(f"{broker.host}:{broker.controller_port}") as connection:
        describe_quorum = b"\0\0\0\2" + b"\1" + b"\2" + b"\1" + b"\0"
        for _ in range(500):
            connection.send_raw(framed(request_header(10_000, 0, flexible=True) + describe_quorum))
            assert connection.receive_frame()[5:7] == b"\0\0"
