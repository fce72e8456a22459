"""Nodes authenticate at each other with the variables of Bitnami's image alone."""

import pytest

from lib.broker import WithVariables
from lib.certificates import Authority
from lib.cluster import Cluster
from lib.commands import kcat

CONTROLLER_USER = {"KAFKA_CONTROLLER_USER": "voter", "KAFKA_CONTROLLER_PASSWORD": 'a"quoted\\secret-1'}
BOTH_USERS = {**CONTROLLER_USER, "KAFKA_INTER_BROKER_USER": "replica", "KAFKA_INTER_BROKER_PASSWORD": "of-replicas-2"}


def check_replication(directory, brokers: str, controllers: str, variables: dict[str, str], settings: dict[str, str]) -> None:
    """Node 1 is the voter; node 2 is only a broker."""
    protocols = f"PLAINTEXT:PLAINTEXT,INTERNAL:{brokers},CONTROLLER:{controllers}"
    settings = {**settings, "inter.broker.listener.name": "INTERNAL", "listener.security.protocol.map": protocols}
    cluster = Cluster(directory, 2, settings, {"INTERNAL": brokers}, kind=lambda _: WithVariables)
    for broker in cluster.brokers.values():
        broker.variables, broker.seconds_to_start = variables, 30
        broker.settings["controller.quorum.voters"] = broker.settings["controller.quorum.voters"].partition(",")[0]
    second = cluster.brokers[2]
    second.settings |= {"process.roles": "broker", "listeners": second.listener_settings()["advertised.listeners"]}
    try:
        cluster.start(1)
        cluster.start(2)
        cluster.create_topic("orders", 1, 2, {"min.insync.replicas": "2"})
        kcat(cluster.bootstrap, "-P", "-t", "orders", "-X", "acks=all", stdin="replicated\n")
        for number, broker in cluster.brokers.items():
            cluster.wait_until_appended("orders", number, b"replicated")
            broker.check_secrets()
    finally:
        cluster.kill()


@pytest.mark.parametrize(
    "settings",
    [
        {"sasl.enabled.mechanisms": "SCRAM-SHA-512"},
        {"sasl.jaas.config": 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ada="of-ada-1";'},
    ],
    ids=["scram", "jaas-without-username"],
)
def test_the_variables_are_enough(tmp_path, settings):
    check_replication(tmp_path, "SASL_PLAINTEXT", "SASL_PLAINTEXT", BOTH_USERS, settings)


def test_a_broker_without_a_sasl_listener_logs_in_at_the_controller(tmp_path):
    check_replication(tmp_path, "PLAINTEXT", "SASL_PLAINTEXT", CONTROLLER_USER, {})


def test_a_broker_takes_its_login_for_the_controller_from_the_jaas_file(tmp_path):
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    file = tmp_path / "jaas.conf"
    file.write_text(f'KafkaServer {{ {module} required username="node" password="of-nodes-3" user_node="of-nodes-3"; }};')
    file.chmod(0o600)
    settings = {"sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.controller.protocol": "PLAIN"}
    check_replication(tmp_path, "PLAINTEXT", "SASL_PLAINTEXT", {"KAFKA_OPTS": f"-Djava.security.auth.login.config={file}"}, settings)


@pytest.mark.parametrize("prefixes", [[""], ["listener.name.internal.", "listener.name.controller."]], ids=["global", "per-listener"])
def test_an_empty_identification_algorithm_applies_between_nodes(tmp_path, prefixes):
    authority = Authority(tmp_path / "authority")
    settings = {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(authority.issue("node", hosts=("other.example",)).pem_file),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(authority.pem_file),
        "ssl.endpoint.identification.algorithm": "https",
    }
    settings |= {f"{prefix}ssl.endpoint.identification.algorithm": "" for prefix in prefixes}
    check_replication(tmp_path, "SSL", "SSL", {}, settings)
