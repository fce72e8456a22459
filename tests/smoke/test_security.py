"""TLS, SASL and ACLs, on the production cluster."""

import pytest
from confluent_kafka import KafkaError, KafkaException
from smoke.clients import SECONDS, new_producer, read, send, values_of

from lib.broker import wait_for
from lib.certificates import Certificates


def wait_for_connection_error(client: dict, code: int) -> None:
    errors = []
    producer = new_producer({**client, "error_cb": errors.append})

    def has_failed() -> bool:
        producer.poll(0.1)
        return any(error.code() == code for error in errors)

    wait_for(has_failed, SECONDS, lambda: f"error {code} is among {errors}")


def test_a_user_may_do_only_what_acls_allow(shared_production, topic_name):
    cluster = shared_production
    topic = cluster.create_topic(topic_name())
    cluster.allow("alice", "--topic", topic, "--operation", "Write")
    cluster.allow("bob", "--topic", topic, "--operation", "Read")
    for user in ("alice", "bob"):
        cluster.allow(user, "--group", topic, "--operation", "Read")

    with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
        send(new_producer({**cluster.client("bob"), "enable.idempotence": False}), topic, [b"denied"])
    send(new_producer(cluster.client("alice")), topic, [b"allowed"])
    with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
        read(cluster.client("alice"), topic, 1)
    assert values_of(read(cluster.client("bob"), topic, 1)) == [b"allowed"]


def test_a_wrong_password_is_refused(shared_production):
    wait_for_connection_error({**shared_production.client("alice"), "sasl.password": "wrong-password"}, KafkaError._AUTHENTICATION)


def test_a_client_of_another_ca_fails_the_tls_handshake(shared_production, tmp_path):
    other_ca = Certificates(tmp_path).authority.pem_file
    wait_for_connection_error({**shared_production.client(), "ssl.ca.location": str(other_ca)}, KafkaError._SSL)
