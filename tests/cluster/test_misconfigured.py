"""Nodes that do not fit together: somebody says why, once, and the cluster goes on."""

import json
import re

import pytest

from lib.broker import wait_for
from lib.health import wait_until_ready
from lib.probe import wait_until_serving


def wait_until_said(broker, text: str) -> None:
    """Once of each node."""

    def said() -> list[str]:
        return [line.split(" WARN ")[1] for line in broker.log_lines() if text in line]

    wait_for(said, 60, lambda: f"{text!r} in the log\n{broker.log_tail()}")
    assert len(said()) == len(set(said())), said()


@pytest.mark.timeout(180)
def test_a_node_of_another_cluster(own_cluster):
    """It was a cluster of its own before it got the common list."""
    cluster = own_cluster()
    stranger = cluster.brokers[3]
    everybody = stranger.settings["controller.quorum.voters"]
    stranger.settings |= {"hanzo.cluster.id": "another", "controller.quorum.voters": everybody.split(",")[2]}
    stranger.start()
    stranger.stop()
    stranger.settings["controller.quorum.voters"] = everybody
    for broker in cluster.brokers.values():
        broker.expect_complaint("does not belong to this cluster|waiting for a majority|cannot be reached")
    cluster.start(3)
    # A new cluster waits for all that are listed: the first two have to be told about each other alone.
    for number in (1, 2):
        cluster.brokers[number].settings["controller.quorum.voters"] = everybody.rpartition(",")[0]
    cluster.start(1, 2)
    wait_until_said(stranger, "leads to another node than node 1 of cluster another")


@pytest.mark.timeout(180)
def test_two_clusters_with_one_id(own_cluster):
    cluster = own_cluster(count=2)
    everybody = cluster.brokers[1].settings["controller.quorum.voters"]
    for broker, alone in zip(cluster.brokers.values(), everybody.split(",")):
        broker.settings["controller.quorum.voters"] = alone
        broker.start()
        broker.stop()
        broker.settings["controller.quorum.voters"] = everybody
        broker.expect_complaint("does not belong to this cluster")
    cluster.start()
    for broker in cluster.brokers.values():
        wait_until_said(broker, "its cluster was founded separately")


@pytest.mark.timeout(180)
def test_two_nodes_with_one_id(own_cluster):
    """The second is not let in, and takes nothing from the first."""
    cluster = own_cluster(count=4)
    everybody = cluster.brokers[4].settings["controller.quorum.voters"].split(",")
    for number in (1, 2, 3):
        cluster.brokers[number].settings["controller.quorum.voters"] = ",".join(everybody[:3])
        cluster.brokers[number].expect_complaint("another node with this node.id")
    cluster.start(1, 2, 3)
    second = cluster.brokers[4]
    second.settings |= {"node.id": "2", "controller.quorum.voters": ",".join([everybody[0], re.sub("^4", "2", everybody[3]), everybody[2]])}
    second.expect_complaint("waiting for")
    second.launch()

    def is_reported() -> bool:
        return any("another node with this node.id" in line for number in (1, 2, 3) for line in cluster.brokers[number].log_lines())

    wait_for(is_reported, 60, "a voter reports the second node")
    wait_for(lambda: any("if they are running, check their logs" in line for line in second.log_lines()), 60, second.log_tail)
    with pytest.raises(TimeoutError):
        wait_until_serving(second.bootstrap, 4, second.is_alive)
    second.kill()
    before = {member["node"]: member["directory_id"] for member in json.loads(cluster.command("cluster", "quorum", "--output", "json"))["replicas"]}
    assert sorted(before) == [1, 2, 3]
    cluster.command("cluster", "status", "--check", "--wait", "60s")


@pytest.mark.timeout(180)
def test_a_node_that_is_taken_for_another(own_cluster):
    """A copied configuration: the third host says that it is the second."""
    cluster = own_cluster()
    third = cluster.brokers[3]
    third.settings["node.id"] = "2"
    for broker in cluster.brokers.values():
        broker.seconds_to_start = 15
        broker.expect_complaint("does not belong to this cluster|waiting for a majority|cannot be reached")
    with pytest.raises(RuntimeError):
        cluster.start(3, 1)
    assert [line for line in cluster.brokers[1].log_lines() if f":{third.controller_port} leads to another node than node 3 of" in line]


@pytest.mark.timeout(180)
def test_voter_lists_that_disagree(own_cluster):
    """Two of them could each found a cluster with the third."""
    cluster = own_cluster()
    everybody = cluster.brokers[2].settings["controller.quorum.voters"]
    cluster.brokers[2].settings["controller.quorum.voters"] = everybody.partition(",")[2]
    for broker in cluster.brokers.values():
        broker.seconds_to_start = 8
        broker.expect_complaint("does not belong to this cluster|waiting for|cannot be reached")
    with pytest.raises(RuntimeError):
        cluster.start()
    cluster.kill()
    wait_until_said(cluster.brokers[2], "it lists the voters 1, 2, 3, and this node 2, 3: they form a cluster once controller.quorum.voters is the same")
    assert not [line for broker in cluster.brokers.values() for line in broker.log_lines() if "is the active controller" in line]

    cluster.brokers[2].settings["controller.quorum.voters"] = everybody
    for broker in cluster.brokers.values():
        broker.seconds_to_start = 60
    cluster.start()
    cluster.command("cluster", "status", "--check", "--wait", "60s")
    assert len(json.loads(cluster.command("cluster", "quorum", "--output", "json"))["replicas"]) == 3


@pytest.mark.timeout(180)
def test_a_new_cluster_says_for_whom_it_waits(own_cluster):
    """It needs all of its voters once; whoever stops a node that waits sees it end in order."""
    cluster = own_cluster()
    # Node 1 names the missing nodes only once, so node 2 is there first.
    for number in (2, 1):
        node = cluster.brokers[number]
        node.expect_complaint("waiting for|cannot be reached")
        node.launch()
        wait_until_ready(node)
    third = cluster.brokers[3]
    wait_until_said(cluster.brokers[1], f"waiting for 3@{third.host}:{third.controller_port}: a new cluster forms once all voters")
    for number in (1, 2):
        cluster.brokers[number].stop()
