"""PLAIN admits the users that could log in on the listener with SCRAM, and no others."""

import pytest
from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from conftest import broker_class
from lib.broker import wait_for
from lib.scram import handshake
from lib.wire import Connection, framed

STORED, CONFIGURED = "stored-secret", "configured-secret"
MESSAGE = f"\0bob\0{STORED}".encode()
SETTINGS = {
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
    "sasl.jaas.config": f'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="{CONFIGURED}";',
    "listener.name.nodes.sasl.enabled.mechanisms": "PLAIN",
    "listener.name.other.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "connections.max.reauth.ms": "3600000",
}


@pytest.fixture(scope="module")
def node(request, tmp_path_factory):
    """alice and bob have a credential for SCRAM-SHA-512."""
    if request.config.getoption("--bootstrap") or request.config.getoption("--kafka"):
        pytest.skip("needs a hanzo-stream of its own")
    listeners = dict.fromkeys(("CLIENT", "NODES", "OTHER"), "SASL_PLAINTEXT")
    node = broker_class(request.config)(tmp_path_factory.mktemp("plain"), SETTINGS, listeners=listeners)
    node.start()
    admin = AdminClient({"bootstrap.servers": node.bootstrap, "log_level": 0})
    for user in ("alice", "bob"):
        upsertion = UserScramCredentialUpsertion(user, ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), STORED.encode())
        admin.alter_user_scram_credentials([upsertion])[user].result(60)
    yield node
    node.stop()


def test_a_request_that_follows_the_password_waits_for_the_login(node):
    with handshake(Connection(node.address("CLIENT"), 60), "PLAIN") as connection:
        login, metadata = connection.send("SaslAuthenticate", 2, auth_bytes=MESSAGE), connection.send("Metadata", 9, topics=None)
        assert connection.receive("SaslAuthenticate", 2, login).error_code == 0
        assert connection.receive("Metadata", 9, metadata).brokers


def test_the_old_handshake(node):
    with Connection(node.address("CLIENT"), 60) as connection:
        connection.ask("SaslHandshake", 0, mechanism="PLAIN")
        connection.send_raw(framed(MESSAGE))
        assert connection.receive_frame() == b"" and connection.ask("Metadata", 9, topics=None).brokers


def test_reauthentication_keeps_the_principal(node):
    with Connection(node.address("CLIENT"), 60).log_in("bob", STORED) as connection:
        assert connection.log_in("bob", STORED).ask("Metadata", 9, topics=None).brokers
    with Connection(node.address("CLIENT"), 60).log_in("alice", CONFIGURED) as connection:
        with pytest.raises(PermissionError, match="Cannot change principals"):
            connection.log_in("bob", STORED)
        assert connection.is_closed_by_peer()


def test_no_other_login_is_admitted(node):
    for listener, user, password in [
        ("CLIENT", "bob", CONFIGURED), ("CLIENT", "nobody", STORED), ("CLIENT", "alice", STORED),
        ("NODES", "bob", STORED), ("OTHER", "bob", STORED),
    ]:  # fmt: skip
        with Connection(node.address(listener), 60) as connection:
            with pytest.raises(PermissionError, match="Invalid username or password"):
                connection.log_in(user, password)
            assert connection.is_closed_by_peer()
    wait_for(lambda: "sasl.enabled.mechanisms has its SCRAM mechanism" in "\n".join(node.log_lines()), 60, node.log_tail)
