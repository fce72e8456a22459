"""`/readyz` is 200 only when the next node may be stopped."""

import json
import shutil
import time

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.health import gauge, http_get, is_ready, split_roles, wait_for_voters, wait_until_ready
from lib.produce import produce
from lib.wire import Connection

RATE = "follower.replication.throttled.rate"


def assert_stays(broker, status: int) -> None:
    """From the first response of the process on."""
    wait_for(lambda: http_get(broker, "/healthz")[0] == 200, 60, broker.log_tail, every=0.005)
    for _ in range(40):
        response = http_get(broker, "/readyz")
        assert response[0] == status, response
        time.sleep(0.05)


@pytest.mark.timeout(300)
def test_a_restarted_broker_is_ready_when_it_is_in_sync_and_stays_ready(own_cluster, topic_name):
    cluster = own_cluster()
    cluster.start()
    wait_for_voters(cluster, 3)
    topic = cluster.create_topic(topic_name(), 1, config={"min.insync.replicas": "2", "follower.replication.throttled.replicas": "*"})
    cluster.command("configs", "alter", "--broker", "3", "--set", f"{RATE}=1000")
    third = cluster.brokers[3]
    third.stop()
    cluster.command("perf", "produce", topic, "--records", "5000", "--record-size", "1000", broker=1)
    third.launch()
    assert_stays(third, 503)
    wait_for(lambda: "not in the ISR of 1 of its" in http_get(third, "/readyz")[1], 60, lambda: http_get(third, "/readyz"))
    cluster.command("configs", "alter", "--broker", "3", "--delete", RATE)
    wait_until_ready(third)

    # A rolling update stops the next broker now.
    leader = cluster.leader_of(topic)
    cluster.brokers[3 - leader].stop()
    with Connection(cluster.brokers[leader].bootstrap, timeout=60) as connection:
        assert produce(connection, topic, Batch([b"on two replicas"]).encode()).error_code == 0
    cluster.kill(leader)
    wait_for(lambda: gauge(third, "kafka_quorum_leader_id") == -1, 60, "no active controller", every=0.2)
    assert is_ready(third)


@pytest.mark.timeout(300)
@pytest.mark.parametrize("are_dedicated", [False, True], ids=["combined", "dedicated"])
def test_a_wiped_voter_is_ready_when_it_has_its_vote(own_cluster, are_dedicated):
    cluster = own_cluster(count=4)
    split_roles(cluster, 3, are_dedicated)
    # A cold start that waits for each node before it starts the next.
    for broker in cluster.brokers.values():
        broker.launch()
        wait_until_ready(broker)
    wait_for_voters(cluster, 3)
    cluster.command("cluster", "status", "--wait", "60s", broker=4)

    def replace_disk(number: int) -> None:
        cluster.kill(number)
        shutil.rmtree(cluster.brokers[number].data)
        cluster.brokers[number].launch()

    # Node 1 cannot give it a vote alone, but knows that it had one.
    cluster.kill(2)
    replace_disk(3)
    assert_stays(cluster.brokers[3], 503)
    cluster.brokers[2].launch()
    wait_until_ready(cluster.brokers[2], cluster.brokers[3])
    # Had node 3 no vote yet, this would destroy the quorum.
    replace_disk(1)
    wait_until_ready(cluster.brokers[1])
    members = json.loads(cluster.command("cluster", "quorum", "--output", "json", broker=4))["replicas"]
    assert sorted(member["node"] for member in members if member["role"] != "observer") == [1, 2, 3]
    assert len(members) == 4


def test_a_node_that_no_cluster_knows_is_ready_while_it_waits(own_cluster):
    cluster = own_cluster()
    first, second = cluster.brokers[1], cluster.brokers[2]
    # Also when its directory is not new any more.
    for _ in range(2):
        second.kill()
        second.launch()
        wait_until_ready(second)
    # A cluster that does not list it as a voter yet admits it as an observer.
    first.settings["controller.quorum.voters"] = first.settings["controller.quorum.voters"].partition(",")[0]
    first.launch()

    def has_joined() -> bool:
        assert is_ready(second)
        return gauge(second, "kafka_brokers") == 2

    wait_for(has_joined, 60, second.log_tail)
    assert_stays(second, 200)
