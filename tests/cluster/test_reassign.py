"""`hanzo-stream cluster reassign` between three brokers, of which one may be slow, dead, or unknown."""

import json
import os
from collections import Counter

import pytest
from confluent_kafka import Producer

from lib import both_ways
from lib.broker import release_binary, wait_for
from lib.wire import Connection

INVALID_REPLICA_ASSIGNMENT = 39


def create(cluster, topic: str, *replicas: list[int]) -> str:
    """A topic whose partitions have these replicas."""
    assignment = ",".join(":".join(map(str, partition)) for partition in replicas)
    cluster.command("kafka-topics", "--create", "--topic", topic, "--replica-assignment", assignment)
    return topic


def wait_until_on(cluster, topic: str, expected: list[list[int]]) -> None:
    """Each partition on these brokers; whoever is asked may hear of it a moment later."""

    def replicas() -> list[list[int]]:
        return [sorted(partition.replicas) for _, partition in sorted(cluster.partitions(topic).items())]

    wait_for(lambda: replicas() == expected, 30, lambda: f"{expected}: {replicas()}")


def test_partitions_are_spread(shared_cluster, topic_name):
    """Until every broker has as many; those that stay are not touched."""
    topic = create(shared_cluster, topic_name(), *[[1]] * 6)
    plan = json.loads(shared_cluster.command("cluster", "reassign", "--spread", "--topic", topic, "--output", "json"))
    assert Counter(move["become"][0] for move in plan) == {2: 2, 3: 2}
    moved = {move["partition"]: move["become"] for move in plan}
    wait_until_on(shared_cluster, topic, [moved.get(partition, [1]) for partition in range(6)])
    assert "no reassignment needed" in shared_cluster.command("cluster", "reassign", "--spread", "--topic", topic)


def test_the_partitions_of_one_leader_fail_over_evenly(shared_cluster, topic_name):
    cluster, topic = shared_cluster, create(shared_cluster, topic_name(), *[[1]] * 36)

    def orders(*flags: str) -> Counter:
        plan = json.loads(cluster.command("cluster", "reassign", *flags, "--dry-run", "--output", "json"))
        return Counter(tuple(move["become"]) for move in plan)

    grown = orders("--replication-factor", "3", "--topic", topic)
    assert len(grown) == 6 and max(grown.values()) - min(grown.values()) <= 2, grown
    rotated = create(cluster, topic_name(), *[[1, 2, 3], [2, 3, 1], [3, 1, 2]] * 2)
    assert orders("--spread", "--topic", rotated) == {(1, 3, 2): 1, (2, 1, 3): 1, (3, 2, 1): 1}


def throttles(cluster, topic: str) -> dict[str, str]:
    """Everything about throttles that is set on the topic, on a broker, or for all brokers, by `RESOURCE KEY`."""
    cluster.sync()
    found = {}
    for broker, kind, name, source in [(1, 2, topic, 1), (1, 4, "", 3), *((number, 4, str(number), 2) for number in cluster.brokers)]:
        with Connection(cluster.brokers[broker].bootstrap) as connection:
            resource = {"resource_type": kind, "resource_name": name, "configuration_keys": None}
            [result] = connection.ask("DescribeConfigs", 4, resources=[resource]).results
        found |= {f"{name} {one.name}": one.value for one in result.configs if "throttle" in one.name and one.config_source == source}
    return found


def test_a_throttle_is_undone_and_the_operators_own_stay(shared_cluster, topic_name):
    cluster, topic = shared_cluster, create(shared_cluster, topic_name(), [1])
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for _ in range(12):
        producer.produce(topic, os.urandom(600_000))
    assert producer.flush(60) == 0
    leaders, followers, rate = "leader.replication.throttled.replicas", "follower.replication.throttled.replicas", "leader.replication.throttled.rate"
    cluster.command("configs", "alter", "--topic", topic, "--set", f"{leaders}=7:1,8:1", "--set", f"{followers}=*")
    cluster.command("configs", "alter", "--broker", "1", "--set", f"{rate}=900000000")
    own, command = throttles(cluster, topic), ["cluster", "reassign", "--topic", topic]

    assert "the throttle stays set" in cluster.run(*command, "-r", "3", "--throttle", "1", "--no-wait").stderr
    during = throttles(cluster, topic)
    assert (during[f"{topic} {leaders}"], during[f"{topic} {followers}"], during[f"1 {rate}"]) == ("0:1,7:1,8:1", "*", "1"), during
    assert "throttled.replicas" not in cluster.command("export", "--only", "topics")
    cluster.command("configs", "alter", "--broker", "2", "--set", f"{rate}=800000000")
    own[f"2 {rate}"] = "800000000"
    cluster.command(*command, "--cancel")
    wait_until_on(cluster, topic, [[1]])
    assert throttles(cluster, topic) == own

    cluster.command(*command, "-r", "2", "--throttle", "1", "--no-wait")
    assert "1 partition reassigned" in cluster.command(*command, "--throttle", "1GB")
    assert throttles(cluster, topic) == own

    cluster.command(*command, "-r", "3", "--throttle", "1GB", "--no-wait")
    cluster.wait_until_in_sync(topic, replicas=3)
    assert throttles(cluster, topic) != own
    assert cluster.command(*command, "-r", "3", "--throttle", "1GB", "--no-wait") == "no reassignment needed\n"
    assert throttles(cluster, topic) == own
    assert "bytes per second" in cluster.run(*command, "-r", "3", "--throttle", "0").stderr


def test_a_move_is_taken_back(shared_cluster, topic_name):
    cluster = shared_cluster
    slow = next(number for number in cluster.brokers if number != cluster.controller())
    home, asked = (number for number in cluster.brokers if number != slow)
    topic = create(cluster, topic_name(), [home])
    command = ["cluster", "reassign", "--topic", topic]
    with cluster.frozen(slow):
        cluster.command(*command, "--replication-factor", "3", "--no-wait", broker=asked)
        (taken_back,) = json.loads(cluster.command(*command, "--cancel", "--output", "json", broker=asked))
        assert taken_back | {"replicas": sorted(taken_back["replicas"])} == {"topic": topic, "partition": 0, "replicas": [1, 2, 3], "become": [home]}
        assert cluster.command(*command, "--cancel", broker=asked) == "no reassignment in progress\n"
    wait_until_on(cluster, topic, [[home]])


@pytest.mark.timeout(180)
def test_a_dead_broker_is_drained(shared_cluster, topic_name):
    cluster = shared_cluster
    dead = next(number for number in cluster.brokers if number != cluster.controller())
    left, other = (number for number in cluster.brokers if number != dead)
    topic = create(cluster, topic_name(), [dead, left], [other, dead], [left, other])
    cluster.wait_until_in_sync(topic, replicas=2)
    cluster.kill(dead)
    cluster.command("cluster", "reassign", "--topic", topic, "--remove-broker", str(dead), broker=left)
    wait_until_on(cluster, topic, [sorted([left, other])] * 3)
    cluster.wait_until_in_sync(topic, replicas=2)
    cluster.start(dead)


def test_an_unknown_broker(shared_cluster, topic_name):
    """The command looks first; the controller refuses it too."""
    topic = create(shared_cluster, topic_name(), [1])
    drain = both_ways.run(release_binary(), ["cluster", "reassign", "--remove-broker", "9", "--bootstrap-server", shared_cluster.bootstrap])
    assert (drain.status, drain.out, drain.errors) == (2, "", "hanzo-stream: there is no broker 9: 'hanzo-stream cluster brokers' lists them\n")
    with Connection(shared_cluster.brokers[2].bootstrap) as connection:
        wanted = [{"name": topic, "partitions": [{"partition_index": 0, "replicas": [9]}]}]
        ((answer,),) = [found.partitions for found in connection.ask("AlterPartitionReassignments", 0, timeout_ms=10_000, topics=wanted).responses]
    assert (answer.error_code, answer.error_message) == (
        INVALID_REPLICA_ASSIGNMENT,
        "the manual assignment of partition 0 names broker 9, which is not registered",
    )
    wait_until_on(shared_cluster, topic, [[1]])
