"""The voter list says nothing about the number of brokers."""

import time

import pytest

from lib.broker import wait_for
from lib.health import split_roles, wait_for_problems
from lib.rest import Rest
from lib.wire import Connection

LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_node="secret-between-the-nodes"'
LOGIN_KEY = "listener.name.nodes.plain.sasl.jaas.config"
SASL = {
    "inter.broker.listener.name": "NODES",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    LOGIN_KEY: f'{LOGIN} username="node" password="secret-between-the-nodes";',
}
FEW_PARTITIONS = {"offsets.topic.num.partitions": "3"}


def partitions_of(broker, topic: str, may_create: bool = False) -> list:
    with Connection(broker.bootstrap, timeout=30) as connection:
        (found,) = connection.ask("Metadata", 12, topics=[{"name": topic}], allow_auto_topic_creation=may_create).topics
    return found.partitions


def wait_for_isr_sizes(broker, topic: str, expected: list[int], may_create: bool = False) -> None:
    def sizes() -> list[int]:
        return [len(partition.isr_nodes) for partition in partitions_of(broker, topic, may_create)]

    wait_for(lambda: sizes() == expected, 60, lambda: f"ISR sizes {expected} of {topic}: {sizes()}", every=0.2)


def test_the_only_voter_authenticates_as_a_follower(own_cluster):
    cluster = own_cluster(count=2, settings=SASL, listeners={"NODES": "SASL_PLAINTEXT"})
    split_roles(cluster, 1)
    cluster.start()
    topic = cluster.create_topic("orders", 1, replicas=2, config={"min.insync.replicas": "2"})
    cluster.lead(topic, 2)
    cluster.command("perf", "produce", topic, "--records", "10", "--record-size", "10", "--acks", "all")

    # Without credentials it starts, as a single node must, and says what is missing.
    cluster.brokers[1].settings[LOGIN_KEY] = f"{LOGIN};"
    cluster.brokers[1].restart()
    (problem,) = wait_for_problems(cluster, [("inter-broker-connection", "2")])["problems"]
    assert "sasl.jaas.config" in problem["message"] and "secret" not in problem["message"]


@pytest.mark.parametrize("topic", ["__consumer_offsets", "_schemas"])
def test_internal_topics_grow_with_each_broker(own_cluster, topic):
    cluster = own_cluster(settings=FEW_PARTITIONS)
    split_roles(cluster, 1)
    first = cluster.brokers[1]
    first.start()
    if topic == "_schemas":
        Rest(first.registry).register("orders-value", {"type": "string"})
    else:
        wait_for_isr_sizes(first, topic, [1] * 3, may_create=True)
    for number in (2, 3):
        cluster.start(number)
        wait_for_isr_sizes(first, topic, [number] * (1 if topic == "_schemas" else 3))


def test_the_transaction_state_grows_to_its_own_replication_factor(own_cluster):
    own = {"transaction.state.log.num.partitions": "2", "transaction.state.log.replication.factor": "2"}
    cluster = own_cluster(settings=FEW_PARTITIONS | own)
    split_roles(cluster, 1)
    first = cluster.brokers[1]
    first.start()
    wait_for_isr_sizes(first, "__consumer_offsets", [1] * 3, may_create=True)
    wait_for_isr_sizes(first, "__transaction_state", [1] * 2, may_create=True)
    cluster.start(2, 3)
    # One command grows both topics, so the second has all the replicas that it will get.
    wait_for_isr_sizes(first, "__consumer_offsets", [3] * 3)
    assert [len(partition.replica_nodes) for partition in partitions_of(first, "__transaction_state")] == [2, 2]


def test_more_controllers_than_brokers(own_cluster):
    cluster = own_cluster(count=5)
    split_roles(cluster, 3, are_dedicated=True)
    for number in (1, 2, 3):
        cluster.brokers[number].launch()
    for number in (4, 5):
        cluster.brokers[number].settings |= FEW_PARTITIONS | {"num.partitions": "4", "default.replication.factor": "2"}
    cluster.start(4, 5)
    cluster.command("cluster", "status", "--wait", "60s", broker=4)
    broker = cluster.brokers[4]
    wait_for_isr_sizes(broker, "created-on-demand", [2] * 4, may_create=True)
    cluster.command("groups", "reset-offsets", "billing", "--topic", "created-on-demand", "--to-earliest", "--execute", broker=4)
    wait_for_isr_sizes(broker, "__consumer_offsets", [2] * 3)
    Rest(broker.registry).register("orders-value", {"type": "string"})
    wait_for_isr_sizes(broker, "_schemas", [2])


def test_a_lowered_replication_factor_outlasts_a_restart(own_cluster):
    cluster = own_cluster(settings=FEW_PARTITIONS)
    split_roles(cluster, 1)
    cluster.start()
    first = cluster.brokers[1]
    wait_for_isr_sizes(first, "__consumer_offsets", [3] * 3, may_create=True)
    # After this restart neither the topic nor a broker is new to any node.
    cluster.stop()
    cluster.start()
    wait_for_problems(cluster, [])
    cluster.command("cluster", "reassign", "--topic", "__consumer_offsets", "--replication-factor", "2", "--yes")
    cluster.brokers[3].restart()
    for broker in cluster.brokers.values():
        wait_for_isr_sizes(broker, "__consumer_offsets", [2] * 3)
    for _ in range(15):
        assert {len(partition.replicas) for partition in cluster.partitions("__consumer_offsets").values()} == {2}
        time.sleep(0.2)
