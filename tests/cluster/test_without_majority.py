"""Two of three brokers are down: the third goes on with what it can do alone, and refuses the rest."""

import json
import time

import pytest
from confluent_kafka import Producer

from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import produce
from lib.quorum import use_up_producer_ids
from lib.wire import Connection

REQUEST_TIMED_OUT = 7


@pytest.mark.timeout(240)
def test_one_of_three_is_left(own_cluster, topic_name):
    """What is committed can be read, also behind records that are not; changes are refused, and it is said why."""
    cluster = own_cluster()
    cluster.start()
    topic = cluster.create_topic(topic_name(), 3, config={"min.insync.replicas": "2"})
    left = cluster.leader_of(topic, 0)
    survivor = cluster.brokers[left].bootstrap
    producer = Producer({"bootstrap.servers": survivor, "acks": "all"})
    producer.produce(topic, b"committed", partition=0)
    assert producer.flush(30) == 0
    cluster.kill(*set(cluster.brokers) - {left})

    producer = Producer({"bootstrap.servers": survivor, "acks": 1})
    producer.produce(topic, b"waits", partition=0)
    assert producer.flush(30) == 0
    # The in-sync replicas cannot change without the controller, so the time-out ends the wait.
    with Connection(survivor, timeout=20) as connection:
        assert produce(connection, topic, Batch([b"waits, too"]).encode(), timeout_ms=500).error_code == REQUEST_TIMED_OUT
    read = ["consume", topic, "--partition", "0", "--from-beginning", "--exit-at-end"]
    assert cluster.command(*read, broker=left) == "committed\n"

    lines = cluster.brokers[left].log_lines
    wait_for(lambda: any("the cluster has no active controller" in line for line in lines()), 60, "the log says what is wrong")
    assert "REQUEST_TIMED_OUT" in cluster.refusal("topics", "create", topic_name("refused"), "--timeout", "5s", broker=left)

    cluster.start(*set(cluster.brokers) - {left})
    cluster.wait_until_in_sync(topic)
    # A follower rejoins the ISR with what is committed, and fetches the rest afterwards.
    wait_for(lambda: cluster.command(*read) == "committed\nwaits\nwaits, too\n", 30, lambda: f"all records: {cluster.command(*read)!r}")


@pytest.mark.timeout(180)
@pytest.mark.timing
def test_the_command_line_says_what_is_wrong(own_cluster, topic_name):
    """Who does not answer, and in time; one of the two hangs, the other one is gone."""
    cluster = own_cluster()
    cluster.start()
    topic = cluster.create_topic(topic_name(), 3)
    left = cluster.controller()
    gone, hanging = sorted(set(cluster.brokers) - {left})
    use_up_producer_ids(cluster.brokers[left])
    cluster.kill(gone)
    with cluster.frozen(hanging):

        def quorum() -> dict:
            return json.loads(cluster.run("cluster", "quorum", "--output", "json", broker=left).stdout)

        wait_for(lambda: quorum()["leader"] < 0, 30, "the last voter knows that it leads nobody")
        assert {member["node"]: member["answers"] for member in quorum()["replicas"]} == {left: True, gone: False, hanging: False}
        needed = f"no majority: only node {left} responds, and 2 of 3 voters are needed; start nodes {gone},{hanging}"
        assert needed in cluster.refusal("cluster", "quorum", broker=left)

        began = time.monotonic()
        status = json.loads((done := cluster.run("cluster", "status", "--timeout", "6s", "--output", "json")).stdout)
        assert done.returncode == 0 and time.monotonic() - began < 6.5
        problems = {(problem["kind"], problem["name"]): problem["message"] for problem in status["problems"]}
        away = {name for kind, name in problems if kind in {"broker-not-reached", "broker-down"}}
        assert away == {str(gone), str(hanging)}, problems
        assert needed in problems["no-quorum-leader", ""]

        # The broker has no producer id left.
        refusal = cluster.refusal("produce", topic, "--timeout", "4s", broker=left)
        assert "the cluster has no active controller, which is needed to allocate producer ids" in refusal
    cluster.start(gone)
    cluster.command("cluster", "status", "--check", "--wait", "60s")
