"""Open connections end with the password or the delegation token of their login, except those between nodes."""

import http.client
import json
import ssl
import urllib.request
from base64 import b64decode
from contextlib import ExitStack

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.produce import produce, send_fetch
from lib.production import password
from lib.proxy import Visitor
from lib.scram import Scram, create_token, is_accepted
from lib.wire import Connection

BROKER_SETTINGS = {"delegation.token.secret.key": "key-of-the-tokens"}
NEW_PASSWORD = "a-new-password"
NODE_CLIENT_ID = "hanzo-stream-broker"
SECONDS = 60


@pytest.fixture
def log_in(production):
    """`log_in(scram, broker)` returns a connection, or None if the login is refused."""

    def log_in(scram: Scram, broker: int = 4) -> Connection | None:
        connection = stack.enter_context(Connection(production.brokers[broker].bootstrap, SECONDS, production.tls))
        return connection if is_accepted(connection, scram) else None

    with ExitStack() as stack:
        yield log_in


def set_password(cluster, name: str, secret: str, **options) -> str:
    done = cluster.run("users", "create", name, "--password-file", "-", stdin=secret, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


def is_served(connection: Connection) -> bool:
    try:
        connection.ask("Metadata", 12, topics=[])
    except (ConnectionError, ssl.SSLError):
        return False
    return True


@pytest.mark.parametrize("change", ["deleted", "changed"])
def test_every_session_ends_with_its_password(production, log_in, change):
    user = f"user-{change}"
    set_password(production, user, password(user))
    token = create_token(log_in(Scram(user, password(user))))
    production.sync()

    logins = [Scram(user, password(user), "sha256"), Scram(user, password(user), "sha512"), token]
    connections = [log_in(scram, broker) for scram in logins for broker in production.brokers]
    visitor, console = Visitor(production.tls), production.http_url(4)
    visitor.log_in(console, user, password(user))
    registry = production.rest(user)

    with production.connect(user=user) as plain, production.connect(user="alice") as other:
        assert "already had this password" in set_password(production, user, password(user))
        assert all(map(is_served, [*connections, plain]))
        assert log_in(token)
        assert visitor.request(f"{console}/topics").status == 200
        assert registry.ask("GET", "/subjects")[0] != 401

        if change == "deleted":
            production.command("users", "delete", user)
        else:
            assert "has a new password" in set_password(production, user, NEW_PASSWORD)
        assert not any(map(is_served, [*connections, plain]))
        assert registry.ask("GET", "/subjects")[0] == 401
        assert is_served(other)

    # Neither comes back with the old password.
    set_password(production, user, password(user))
    assert log_in(token) is None
    assert visitor.request(f"{console}/topics").status == 401


def test_an_expired_token_ends_its_connections(production, log_in):
    with production.connect(user="bob") as owner:
        token = create_token(owner)
        connection = log_in(token)
        assert is_served(connection)

        expired = owner.ask("ExpireDelegationToken", 2, hmac=b64decode(token.password), expiry_time_period_ms=-1)
        assert expired.error_code == 0
        assert not is_served(connection)
        assert is_served(owner)


def test_what_is_idle_or_under_way_ends_too(production, log_in, topic_name):
    user = "user-waiting"
    topic = production.create_topic(topic_name(), replicas=1, config={"min.insync.replicas": "1", "retention.ms": "-1"})
    set_password(production, user, password(user))
    production.allow(user, "--operation", "Read", "--topic", topic)
    leader = production.leader_of(topic)

    # More than the buffers hold, so that the broker has not read it all when the user is deleted.
    records = 80
    batch = Batch([b"x" * 900_000]).encode()
    with production.connect(leader) as producer:
        for _ in range(records):
            assert produce(producer, topic, batch).error_code == 0

    idle, waiting = (log_in(Scram(user, password(user)), leader) for _ in range(2))
    send_fetch(waiting, topic, records, wait_ms=600_000)

    visitor, console = Visitor(production.tls), production.http_url(leader)
    visitor.log_in(console, user, password(user))
    request = urllib.request.Request(f"{console}/api/v1/topics/{topic}/messages?file=jsonl", headers={"Cookie": visitor.cookie})
    with urllib.request.urlopen(request, timeout=SECONDS, context=production.tls) as download:
        production.command("users", "delete", user)
        with pytest.raises(http.client.IncompleteRead) as raised:
            download.read()
    assert "was changed or deleted" in json.loads(raised.value.partial.splitlines()[-1])["error"]

    assert idle.is_closed_by_peer(SECONDS)
    assert waiting.is_closed_by_peer(SECONDS)


def test_a_user_changes_and_deletes_all_of_its_own_credentials(production, log_in):
    user = "user-own"
    set_password(production, user, password(user))
    production.allow(user, "--cluster", "--operation", "Alter")

    # The mechanism whose credential changes first.
    properties = production.properties(user)
    properties.write_text(properties.read_text().replace("sasl.mechanism=PLAIN", "sasl.mechanism=SCRAM-SHA-256"))
    set_password(production, user, NEW_PASSWORD, user=user)
    assert log_in(Scram(user, NEW_PASSWORD, "sha512"))

    properties.write_text(properties.read_text().replace(password(user), NEW_PASSWORD))
    deleted = production.run("users", "delete", user, user=user)
    assert deleted.returncode == 0, deleted.stderr
    assert log_in(Scram(user, NEW_PASSWORD, "sha512")) is None


def test_the_nodes_keep_their_connections_when_their_password_changes(tmp_path, request):
    def store(secret: str) -> None:
        (tmp_path / "node.password").write_text(secret)
        cluster.command("users", "create", "node", "--password-file", str(tmp_path / "node.password"))

    def is_replicated() -> bool:
        with cluster.connect(cluster.leader_of("orders")) as connection:
            return produce(connection, "orders", Batch([b"order"]).encode(), timeout_ms=20_000).error_code == 0

    cluster = Cluster(tmp_path, settings={"sasl.enabled.mechanisms": "SCRAM-SHA-512"}, listeners={"NODES": "SASL_PLAINTEXT"})
    request.addfinalizer(cluster.kill)
    cluster.start()
    store(password("node"))

    cluster.kill()
    jaas = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="node" password="{password("node")}";'
    for broker in cluster.brokers.values():
        broker.settings |= {"inter.broker.listener.name": "NODES", "sasl.jaas.config": jaas}
    cluster.start()
    cluster.create_topic("orders", 1, 3, {"min.insync.replicas": "3"})
    wait_for(is_replicated, SECONDS, "both followers fetch")

    with Connection(cluster.brokers[1].address("NODES")) as client:
        assert is_accepted(client, Scram("node", password("node")))
        store(NEW_PASSWORD)
        assert not is_served(client)

    # A Fetch that was already waiting could carry the first record.
    assert is_replicated()
    assert is_replicated()


def test_a_client_that_poses_as_a_node_ends_with_its_user_or_token(production, log_in, monkeypatch):
    user = "user-posing"
    set_password(production, user, password(user))
    production.allow(user, "--cluster", "--operation", "ClusterAction")
    token = create_token(log_in(Scram(user, password(user))))
    production.sync()

    monkeypatch.setattr("lib.wire.CLIENT_ID", NODE_CLIENT_ID)
    address = production.brokers[4].address("INTERNAL")
    with Connection(address, SECONDS, production.tls) as by_password, Connection(address, SECONDS, production.tls) as by_token:
        assert is_accepted(by_password, Scram(user, password(user)))
        assert is_accepted(by_token, token)

        # It could be a node with a user of its own, whose password is being rotated.
        set_password(production, user, NEW_PASSWORD)
        assert is_served(by_password)
        assert not is_served(by_token)

        production.command("users", "delete", user)
        assert not is_served(by_password)


def test_no_client_of_a_single_node_passes_for_another_node(tmp_path, request, monkeypatch):
    def store(secret: str) -> None:
        (tmp_path / "root.password").write_text(secret)
        cluster.command("users", "create", "root", "--password-file", str(tmp_path / "root.password"))

    settings = {
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "inter.broker.listener.name": "NODES",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:root",
    }
    cluster = Cluster(tmp_path, 1, settings, listeners={"NODES": "SASL_PLAINTEXT"})
    request.addfinalizer(cluster.kill)
    cluster.start()
    store(password("root"))

    monkeypatch.setattr("lib.wire.CLIENT_ID", NODE_CLIENT_ID)
    with Connection(cluster.brokers[1].address("NODES")) as client:
        assert is_accepted(client, Scram("root", password("root")))
        store(NEW_PASSWORD)
        assert not is_served(client)


def test_kafka_configs_changes_its_own_user_and_users_create_keeps_the_iterations(production, log_in):
    user = "user-iterations"
    set_password(production, user, password(user))
    production.allow(user, "--cluster", "--operation", "Alter")

    # The mechanism whose credential changes first.
    properties = production.properties(user)
    properties.write_text(properties.read_text().replace("sasl.mechanism=PLAIN", "sasl.mechanism=SCRAM-SHA-256"))
    both = f"SCRAM-SHA-256=[iterations=8192,password={NEW_PASSWORD}],SCRAM-SHA-512=[password={NEW_PASSWORD}]"
    done = production.run("kafka-configs", "--alter", "--entity-type", "users", "--entity-name", user, "--add-config", both, user=user)
    assert done.returncode == 0, done.stderr

    connections = [log_in(Scram(user, NEW_PASSWORD, hash_name)) for hash_name in ("sha256", "sha512")]
    assert None not in connections
    set_password(production, user, NEW_PASSWORD)
    assert all(map(is_served, connections))
