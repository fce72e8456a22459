"""The steps of docs/security.md, "Move a running cluster to SASL", and the starts that are refused around them."""

import os
import re
import shutil
import subprocess
import threading

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lib.broker import REPOSITORY, release_binary, wait_for
from lib.certificates import Authority
from lib.cluster import Cluster
from lib.ports import free_port
from lib.workload import CLIENT

PASSWORD = "of-every-user-1"
STAGED = "no listener has SASL enabled yet"
REFUSED = "has SCRAM users, and no listener has SASL enabled;"
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
CATALOG = REPOSITORY / "config/topics.yaml"


def cli(broker, *arguments) -> None:
    variables = dict.fromkeys(["PASSWORD", *re.findall(r"password_env: (\w+)", CATALOG.read_text())], PASSWORD)
    command = [release_binary(), *arguments, "--bootstrap-server", broker.bootstrap, "--timeout", "60s"]
    done = subprocess.run(command, check=False, env=os.environ | variables, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr


def create_user(broker, name: str) -> None:
    cli(broker, "users", "create", name, "--password-env", "PASSWORD")


def check_exit(broker, status: int, text: str, *options: str) -> None:
    done = subprocess.run([*broker.command(), *options], check=False, capture_output=True, text=True, timeout=60)
    assert done.returncode == status and text in done.stderr, done.stderr


def check_refused(broker, text: str) -> None:
    check_exit(broker, 2, text, "--check")
    check_exit(broker, 2, text)


def test_a_broker_restarts_after_the_shipped_catalog_was_applied(own_broker):
    broker = own_broker()
    broker.expect_complaint(STAGED)
    broker.start()
    cli(broker, "apply", CATALOG, "--registry", broker.registry)
    check_exit(broker, 0, STAGED, "--check")
    broker.kill()
    broker.start()
    wait_for(lambda: STAGED in broker.log_tail(1000), 30, broker.log_tail)


@pytest.mark.parametrize("protocol", ["SASL_PLAINTEXT", "SSL"])
def test_a_listener_that_authenticates_clears_the_mark_for_good(own_broker, tmp_path, protocol):
    plain = own_broker()
    plain.start()
    create_user(plain, "billing")
    plain.stop()
    authority = Authority(tmp_path / "authority")
    settings = {"sasl.enabled.mechanisms": "SCRAM-SHA-512", "ssl.client.auth": "required"}
    for store, file in (("keystore", authority.issue("broker").pem_file), ("truststore", authority.pem_file)):
        settings |= {f"ssl.{store}.type": "PEM", f"ssl.{store}.location": str(file)}
    secured = own_broker(settings, plain.data, {"CLIENTS": protocol})
    secured.start()
    secured.stop()
    check_refused(plain, REFUSED)

    forced = own_broker({"hanzo.allow.unsecured": "true"}, plain.data)
    forced.start()
    create_user(forced, "later")
    forced.stop()
    check_refused(plain, REFUSED)

    # Users that are created beside such a listener are never marked.
    shutil.rmtree(plain.data)
    secured.start()
    create_user(secured, "billing")
    secured.stop()
    check_refused(plain, REFUSED)


def test_the_mark_does_not_excuse_acls_without_an_authorizer(own_broker):
    broker = own_broker(AUTHORIZER)
    broker.start()
    create_user(broker, "billing")
    cli(broker, "acls", "add", "--principal", "User:billing", "--producer", "--topic", "orders")
    broker.stop()
    check_refused(own_broker(data=broker.data), "without an authorizer")


class Service(threading.Thread):
    """Produces numbered records and consumes them, until `finish`."""

    def __init__(self, name: str, settings: dict):
        super().__init__(name=name, daemon=True)
        self.settings = {**CLIENT, **settings}
        self.sent, self.received = 0, []
        self.draining, self.ended = threading.Event(), threading.Event()
        self.start()

    def run(self) -> None:
        producer = Producer({**self.settings, "enable.idempotence": True})
        consumer = Consumer({**self.settings, "group.id": "billing", "enable.auto.commit": False, "fetch.wait.max.ms": 50})
        consumer.assign([TopicPartition("orders", 0, 0)])
        while not self.ended.wait(0.02):
            if not self.draining.is_set():
                self.sent += 1
                producer.produce("orders", str(self.sent), self.name)
            producer.poll(0)
            records = [record for record in consumer.consume(1000, 0) if not record.error()]
            self.received += [int(record.value()) for record in records if record.key() == self.name.encode()]
        consumer.close()

    def wait_for_progress(self) -> None:
        sent = self.sent
        wait_for(lambda: len(self.received) > sent, 60, f"{self.name} receives new records")

    def finish(self) -> None:
        self.wait_for_progress()
        self.draining.set()
        wait_for(lambda: self.received == list(range(1, self.sent + 1)), 60, f"{self.name} has each record once, in order")
        self.ended.set()


@pytest.fixture
def cluster(tmp_path):
    made = Cluster(tmp_path, settings={"offsets.topic.num.partitions": "1"})
    yield made
    made.kill()


def roll(cluster: Cluster, settings: dict[str, str]) -> None:
    for number, broker in cluster.brokers.items():
        broker.settings |= settings
        broker.seconds_to_start = 60
        broker.restart()
        cluster.command("cluster", "status", "--wait=90s", broker=number)


def test_a_cluster_moves_while_clients_run(cluster, request):
    cluster.start()
    cluster.create_topic("orders", 1, 3, {"min.insync.replicas": "2"})
    anonymous = Service("anonymous", {"bootstrap.servers": cluster.bootstrap})
    request.addfinalizer(anonymous.ended.set)
    anonymous.wait_for_progress()
    for user in ("billing", "broker"):
        create_user(cluster.brokers[1], user)
    # Not the broker that received the request.
    cluster.brokers[2].restart()
    wait_for(lambda: STAGED in cluster.brokers[2].log_tail(1000), 30, cluster.brokers[2].log_tail)
    cluster.command("cluster", "status", "--wait=90s")

    for broker in cluster.brokers.values():
        broker.protocols["CLIENTS"], broker.ports["CLIENTS"] = "SASL_PLAINTEXT", free_port()
    roll(cluster, {**AUTHORIZER, "super.users": "User:ANONYMOUS;User:broker", "sasl.enabled.mechanisms": "SCRAM-SHA-512"})
    cluster.command("acls", "add", "--principal", "User:billing", "--producer", "--consumer", "--topic", "orders", "--group", "billing")
    for number in cluster.brokers:
        wait_for(lambda number=number: "billing" in cluster.command("acls", "list", broker=number), 30, "the ACLs arrive")
    login = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "billing",
        "sasl.password": PASSWORD,
    }
    billing = Service("billing", {**login, "bootstrap.servers": ",".join(node.address("CLIENTS") for node in cluster.brokers.values())})
    request.addfinalizer(billing.ended.set)
    billing.wait_for_progress()
    anonymous.finish()

    jaas = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="broker" password="{PASSWORD}";'
    roll(cluster, {"inter.broker.listener.name": "CLIENTS", "sasl.jaas.config": jaas})

    properties = cluster.brokers[1].directory / "client.properties"
    properties.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={jaas}\n")
    for number, broker in cluster.brokers.items():
        broker.stop()
        del broker.ports["PLAINTEXT"]
        broker.port = broker.ports["CLIENTS"]
        cluster.unreachable.add(number)
        broker.launch()
        cluster.command("cluster", "status", "--wait=90s", "--command-config", str(properties), broker=number)
    billing.finish()
