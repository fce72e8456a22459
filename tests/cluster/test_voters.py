"""Who votes in the metadata quorum is changed while the cluster works, as the page on operations tells it."""

import json
import uuid

import pytest

from lib.broker import wait_for
from lib.wire import Connection

INCONSISTENT_CLUSTER_ID, CLUSTER_AUTHORIZATION, REQUEST_TIMED_OUT, DUPLICATE_VOTER, VOTER_NOT_FOUND, NOT_REGISTERED = 104, 31, 7, 126, 127, 102
NO_ID = uuid.UUID(int=0)


def roles(cluster) -> dict[int, str]:
    members = json.loads(cluster.command("cluster", "quorum", "--output", "json"))["replicas"]
    return {member["node"]: "observer" if member["role"] == "observer" else "voter" for member in members}


def with_roles(voters: str, observers: str = "") -> dict[int, str]:
    return {int(node): "voter" for node in voters} | {int(node): "observer" for node in observers}


@pytest.fixture
def cluster(own_cluster):
    """The fourth node came later: the others do not list it."""
    # Longer than any wait below: a broker that stops cleanly must be fenced before its session expires.
    cluster = own_cluster(count=4, settings={"broker.session.timeout.ms": "120000"})
    everybody = cluster.brokers[4].settings["controller.quorum.voters"]
    for number in (1, 2, 3):
        cluster.brokers[number].settings["controller.quorum.voters"] = everybody.rpartition(",")[0]
        cluster.brokers[number].expect_complaint("node 4 of the cluster")
    cluster.start()
    return cluster


@pytest.mark.timeout(300)
def test_a_node_comes_and_goes(cluster):
    wait_for(lambda: roles(cluster) == with_roles("123", "4"), 60, lambda: f"the listed nodes vote: {roles(cluster)}")
    cluster.command("cluster", "quorum", "--add", "4", broker=2)
    assert roles(cluster) == with_roles("1234")

    # Its list is older than the quorum.
    cluster.brokers[1].restart()
    cluster.command("cluster", "status", "--wait", "60s")
    # The active controller's own vote.
    leader = cluster.controller()
    cluster.command("cluster", "quorum", "--remove", str(leader))
    wait_for(lambda: roles(cluster).get(leader) == "observer", 60, "it follows without a vote")
    cluster.command("cluster", "quorum", "--add", str(leader))
    assert roles(cluster) == with_roles("1234")

    assert "it is still running" in cluster.refusal("cluster", "brokers", "--forget", "4")
    cluster.command("cluster", "quorum", "--remove", "4")
    cluster.brokers[4].stop()
    # At once: the controller may not have fenced it yet.
    cluster.command("cluster", "brokers", "--forget", "4", "--timeout", "60s", broker=1)
    assert roles(cluster) == with_roles("123")
    cluster.command("cluster", "status", "--check", "--wait", "60s")

    # Somebody needs it again, with what it has.
    cluster.start(4)
    assert roles(cluster) == with_roles("123", "4")
    cluster.command("cluster", "status", "--check", "--wait", "60s")


@pytest.mark.timeout(300)
def test_what_cannot_be_changed(cluster):
    def answer(api: str, **fields) -> tuple[int, str]:
        with Connection(cluster.brokers[2].bootstrap, timeout=70) as connection:
            response = connection.ask(api, 0, **fields)
            return response.error_code, response.error_message

    def add(voter: int, cluster_id: str | None = None, timeout_ms: int = 1000) -> int:
        fields = {"cluster_id": cluster_id, "timeout_ms": timeout_ms, "voter_id": voter, "voter_directory_id": NO_ID, "listeners": []}
        return answer("AddRaftVoter", **fields)[0]

    assert add(4, cluster_id="another") == INCONSISTENT_CLUSTER_ID
    assert add(1) == DUPLICATE_VOTER
    assert add(5) == REQUEST_TIMED_OUT
    assert answer("RemoveRaftVoter", cluster_id=None, voter_id=4, voter_directory_id=NO_ID) == (VOTER_NOT_FOUND, "node 4 is not a voter")
    assert answer("RemoveRaftVoter", cluster_id=None, voter_id=1, voter_directory_id=uuid.uuid4())[0] == VOTER_NOT_FOUND
    assert answer("UnregisterBroker", broker_id=9) == (NOT_REGISTERED, "broker 9 is not registered")
    assert "is not part of the cluster" in cluster.refusal("cluster", "quorum", "--add", "5", "--timeout", "2s")


@pytest.mark.timeout(120)
def test_a_majority_stays(own_cluster):
    """While a voter is dead, a wrong number would leave the cluster without a controller."""
    cluster = own_cluster()
    cluster.start()
    wait_for(lambda: roles(cluster) == with_roles("123"), 60, lambda: f"three vote: {roles(cluster)}")
    cluster.kill(3)
    assert "because node 3 does not respond" in cluster.refusal("cluster", "quorum", "--remove", "1", broker=2)
    assert roles(cluster) == with_roles("123")
    cluster.command("cluster", "quorum", "--remove", "3", broker=2)
    assert roles(cluster) == with_roles("12")


@pytest.mark.timeout(120)
def test_one_voter_is_left(own_cluster):
    cluster = own_cluster(count=1)
    cluster.start()
    assert "the last voter cannot be removed" in cluster.refusal("cluster", "quorum", "--remove", "1")
    assert wait_for(lambda: cluster.controller() == 1, 10, "it leads")


@pytest.mark.timeout(120)
def test_a_broker_that_runs_is_unregistered(own_cluster, topic_name):
    """It comes back by itself, with what it has."""
    cluster = own_cluster(count=1)
    broker = cluster.brokers[1]
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1, replicas=1)
    with Connection(broker.bootstrap) as connection:
        assert connection.ask("UnregisterBroker", 0, broker_id=1).error_code == 0
    cluster.command("cluster", "status", "--wait", "60s")
    assert cluster.leader_of(topic) == 1


@pytest.mark.timeout(180)
def test_the_first_node_still_has_its_old_list(own_cluster):
    """It began alone, and its configuration was never changed; the metadata log knows the others."""
    cluster = own_cluster()
    first = cluster.brokers[1]
    first.settings["controller.quorum.voters"] = first.settings["controller.quorum.voters"].partition(",")[0]
    cluster.start(1)
    topic = cluster.create_topic("old", 1, replicas=1)
    cluster.start(2, 3)
    for node in (2, 3):
        if roles(cluster)[node] == "observer":
            cluster.command("cluster", "quorum", "--add", str(node))
    assert roles(cluster) == with_roles("123")
    first.restart()
    cluster.command("cluster", "status", "--check", "--wait", "60s")
    assert cluster.leader_of(topic) == 1
    # Nobody leads when all come back at the same time.
    cluster.stop()
    cluster.start()
    cluster.command("cluster", "status", "--check", "--wait", "60s")
