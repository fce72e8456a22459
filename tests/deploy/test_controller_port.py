"""A PLAINTEXT controller listener on every interface, beside client listeners that need a login. The test is on another host."""

import json
import os
import shutil
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest

from lib.broker import release_binary, wait_for
from lib.manifests import KUBERNETES, container, render
from lib.pods import PodNetwork
from lib.wire import Connection, framed, request_header

PASSWORD = "of-the-admin-5c1e"
SASL = {
    "KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092,CONTROLLER://:9094",
    "KAFKA_CFG_SASL_ENABLED_MECHANISMS": "PLAIN",
    "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
    "KAFKA_CFG_HANZO_HTTP_LISTENER": ":8080",
    "KAFKA_CLIENT_USERS": "admin",
    "KAFKA_CLIENT_PASSWORDS": PASSWORD,
    "KAFKA_INTER_BROKER_USER": "broker",
    "KAFKA_INTER_BROKER_PASSWORD": "of-the-brokers-7d2a",
}
TOPIC_AUTHORIZATION_FAILED, CLUSTER_AUTHORIZATION_FAILED = 29, 31
# A kind of NodeMessage.
CLOCK = 7
QUORUM = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]


def with_sasl(directory: str, **more: str) -> list[dict]:
    """The manifests of that directory, with SASL for clients and these variables."""
    objects = render(KUBERNETES / directory)
    variables = SASL | more
    kept = [entry for entry in container(objects)["env"] if entry["name"] not in variables]
    container(objects)["env"] = kept + [{"name": name, "value": value} for name, value in variables.items()]
    return objects


def as_admin(network: PodNetwork, *arguments: str, pod: int = 0) -> str:
    """What `hanzo-stream` prints on the client's host."""
    properties = network.directory / "admin.properties"
    jaas = f'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="{PASSWORD}";'
    properties.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={jaas}\n")

    bootstrap = f"{network.address(pod)}:9092"
    done = network.client(release_binary(), *arguments, "--bootstrap-server", bootstrap, "--command-config", properties)
    assert done.returncode == 0, done.stdout + done.stderr + network.logs()
    return done.stdout


def open_ports(network: PodNetwork, pod: int = 0) -> set[str]:
    status = json.loads(as_admin(network, "cluster", "status", "--output", "json", pod=pod))
    return {note["name"] for note in status["notes"] if note["kind"] == "open-controller-port"}


def wait_for_starts(network: PodNetwork, pod: int, count: int = 1) -> None:
    """Until the pod has begun to serve clients so many times. A new pod is ready before that, while it waits for the others."""

    def has_started() -> bool:
        assert network.pods[pod].is_alive(), network.logs()
        return network.pods[pod].log().count(" ready: ") >= count

    wait_for(has_started, 120, network.logs)


def controller(network: PodNetwork, pod: int = 0) -> Connection:
    return Connection(f"{network.address(pod)}:9094")


def connect_within_pod(network: PodNetwork, address: str) -> Connection:
    """From the first pod's own host. Only one thread enters its namespace, in which the socket then stays."""

    def connect() -> Connection:
        with open(f"/run/netns/{network.hosts.host(1)}", "rb") as namespace:
            os.setns(namespace, os.CLONE_NEWNET)
        return Connection(address)

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(connect).result()


def delete_orders(connection: Connection) -> int:
    return connection.ask("DeleteTopics", 4, topic_names=["orders"], timeout_ms=30_000).responses[0].error_code


def read_clock(connection: Connection) -> int:
    """The error code of a NodeMessage that changes nothing."""
    connection.send_raw(framed(request_header(10_000, 0, flexible=True) + struct.pack(">iBb", -1, 1, CLOCK) + b"\1\0"))
    return struct.unpack_from(">h", connection.receive_frame(), 5)[0]


def check_is_closed_to_other_hosts(network: PodNetwork) -> None:
    for request in (delete_orders, read_clock):
        with controller(network) as connection:
            assert connection.ask("ApiVersions", 0).error_code == 0
            with pytest.raises(ConnectionError):
                request(connection)


def test_the_standard_with_sasl_serves_its_own_host_and_grows_to_three(network):
    network.apply(with_sasl("base"))
    network.wait_until_ready()
    as_admin(network, "topics", "create", "orders")

    check_is_closed_to_other_hosts(network)
    for host in ("127.0.0.1", network.address(0)):
        with connect_within_pod(network, f"{host}:9094") as connection:
            assert connection.ask("DescribeQuorum", 0, topics=QUORUM).error_code == 0
    assert open_ports(network) == set()

    # As in a rollout, the old pod restarts only when the new ones are ready.
    cluster_id = as_admin(network, "cluster", "status").split()[1]
    growing = with_sasl("overlays/grow-to-three", KAFKA_KRAFT_CLUSTER_ID=cluster_id)
    network.apply(growing, 2, 1)
    network.wait_until_ready()
    check_is_closed_to_other_hosts(network)
    network.apply(growing, 0)
    network.wait_until_ready()
    for pod in (1, 2):
        wait_for_starts(network, pod)

    for pod in network.pods:
        with controller(network, pod) as connection:
            assert delete_orders(connection) == TOPIC_AUTHORIZATION_FAILED
            assert connection.ask("DescribeQuorum", 0, topics=QUORUM).error_code == CLUSTER_AUTHORIZATION_FAILED
            assert read_clock(connection) == 0
    assert "orders" in as_admin(network, "topics", "list")
    wait_for(lambda: open_ports(network) == {"0:CONTROLLER", "1:CONTROLLER", "2:CONTROLLER"}, 60, network.logs, every=0.2)


def test_a_client_listener_on_loopback_does_not_open_the_port(network):
    listeners = "SASL_PLAINTEXT://:9092,PLAINTEXT://127.0.0.1:9093,CONTROLLER://:9094"
    network.apply(with_sasl("base", KAFKA_CFG_LISTENERS=listeners))
    network.wait_until_ready()
    check_is_closed_to_other_hosts(network)


def test_without_logins_the_port_stays_open_with_a_warning(network):
    network.apply(render(KUBERNETES / "base"))
    wait_for_starts(network, 0)

    with controller(network) as connection:
        assert connection.ask("DescribeQuorum", 0, topics=QUORUM).error_code == 0
    [warning] = [line for line in network.pods[0].log().splitlines() if "other machines can reach the controller" in line]
    assert "localhost" in warning


def test_a_new_cluster_needs_the_key_and_an_empty_voter_joins_without_it(network):
    refused = with_sasl("overlays/three-brokers", KAFKA_KRAFT_CLUSTER_ID="new")
    allowed = with_sasl("overlays/three-brokers", KAFKA_KRAFT_CLUSTER_ID="new", KAFKA_CFG_HANZO_ALLOW_UNSECURED="true")

    # A start that has only formatted the directory does not make the cluster an existing one.
    network.apply(allowed, 0)
    data = network.pods[0].root / "bitnami/kafka/data"
    wait_for((data / "hanzo-metadata").exists, 60, network.logs)
    network.pods[0].kill()
    network.apply(refused)
    assert network.pods[0].wait(120) == 2
    assert "no new cluster is founded" in network.pods[0].log()
    assert "hanzo.allow.unsecured=true" in network.pods[0].log()

    network.apply(allowed, 0)
    for pod in network.pods:
        wait_for_starts(network, pod)
    network.wait_until_ready()
    with controller(network) as connection:
        assert delete_orders(connection) == TOPIC_AUTHORIZATION_FAILED

    def voters() -> int:
        with Connection(f"{network.address(0)}:9092") as connection:
            response = connection.log_in("admin", PASSWORD).ask("DescribeQuorum", 0, topics=QUORUM)
        return sum(len(topic.partitions[0].current_voters) for topic in response.topics)

    # The founder loses its volume. The other two are a majority only once they vote.
    wait_for(lambda: voters() == 3, 60, network.logs, every=0.2)
    assert network.pods[0].stop() == 0
    shutil.rmtree(data)
    network.apply(refused, 0)
    wait_for_starts(network, 0, count=2)


def test_a_dedicated_controller_follows_its_brokers(network):
    cluster = {"KAFKA_KRAFT_CLUSTER_ID": "new", "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@voter:9094"}
    voter = {"KAFKA_CFG_NODE_ID": "0", "KAFKA_CFG_PROCESS_ROLES": "controller", "KAFKA_CFG_LISTENERS": "CONTROLLER://:9094"}
    broker = {"KAFKA_CFG_NODE_ID": "1", "KAFKA_CFG_PROCESS_ROLES": "broker", "KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092"}
    network.publish({"voter": 0, "broker": 1})
    network.run(0, "voter", cluster | voter)
    network.run(1, "broker", cluster | SASL | broker)
    wait_for_starts(network, 1)
    as_admin(network, "topics", "create", "orders", pod=1)

    with controller(network) as connection:
        assert delete_orders(connection) == TOPIC_AUTHORIZATION_FAILED
    wait_for(lambda: open_ports(network, pod=1) == {"0:CONTROLLER"}, 60, network.logs, every=0.2)


def test_a_broker_only_node_joins_a_single_node_that_has_the_key(network):
    cluster = SASL | {"KAFKA_KRAFT_CLUSTER_ID": "new", "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@voter:9094"}
    voter = cluster | {"KAFKA_CFG_NODE_ID": "0", "KAFKA_CFG_PROCESS_ROLES": "broker,controller"}
    broker = {"KAFKA_CFG_NODE_ID": "1", "KAFKA_CFG_PROCESS_ROLES": "broker", "KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092"}
    network.publish({"voter": 0, "broker": 1})
    network.run(0, "voter", voter | {"KAFKA_CFG_HANZO_ALLOW_UNSECURED": "true"})
    wait_for_starts(network, 0)

    with controller(network) as connection:
        assert delete_orders(connection) == TOPIC_AUTHORIZATION_FAILED
    assert open_ports(network) == {"0:CONTROLLER"}

    network.run(1, "broker", cluster | broker)
    wait_for_starts(network, 1)

    # Once another node is registered, the key is no longer needed.
    network.run(0, "voter", voter)
    wait_for_starts(network, 0, count=2)
    with controller(network) as connection:
        assert read_clock(connection) == 0
