"""Three brokers, replication factor 3 and acks=all: whoever is killed, nothing acknowledged is lost and nothing is there twice."""

import random
import shutil
import time

import pytest

from lib.acknowledged import Ledger
from lib.batch import Batch
from lib.broker import wait_for
from lib.wire import Connection

PARTITIONS = 6
NOT_LEADER_OR_FOLLOWER = 6


@pytest.fixture
def load(own_cluster, topic_name, seed):
    """A cluster under load: an idempotent producer, whose records are looked for at the end."""
    cluster = own_cluster()
    cluster.start()
    topic = cluster.create_topic(topic_name(), PARTITIONS, config={"min.insync.replicas": "2"})
    ledger = Ledger(cluster.bootstrap, topic, PARTITIONS, seed, idempotent=True)
    ledger.start()
    ledger.wait_for_progress(200, seconds=60)
    yield cluster, topic, ledger
    cluster.wait_until_in_sync(topic)
    ledger.wait_for_progress(200, seconds=60)
    ledger.stop(seconds=175)
    counts = ledger.check()
    assert counts["acknowledged"] > 400
    print(counts)


@pytest.mark.timeout(300)
def test_leaders_that_are_killed(load, seed, long_run):
    cluster, topic, ledger = load
    chance = random.Random(seed)
    for _ in range(50 if long_run else 4):
        victim = cluster.leader_of(topic, chance.randrange(PARTITIONS))
        cluster.kill(victim)
        ledger.wait_for_progress(chance.randint(1, 300), seconds=60)
        cluster.start(victim)
        cluster.wait_until_in_sync(topic)


@pytest.mark.timeout(300)
def test_the_active_controller_is_killed(load, topic_name):
    cluster, topic, ledger = load
    for _ in range(2):
        victim = cluster.controller()
        cluster.kill(victim)
        ledger.wait_for_progress(200, seconds=60)
        wait_for(lambda victim=victim: cluster.controller() != victim, 60, "another node is the active controller")
        # Whoever is asked finds the new one.
        for survivor in set(cluster.brokers) - {victim}:
            cluster.command("topics", "create", topic_name(f"by-{survivor}"), "--replication-factor", "2", broker=survivor)
            cluster.command("cluster", "quorum", broker=survivor)
        cluster.start(victim)
        cluster.wait_until_in_sync(topic)


@pytest.mark.timeout(300)
def test_two_of_three_are_killed(load):
    cluster, _, ledger = load
    cluster.kill(1, 2)
    time.sleep(1)
    cluster.start(1, 2)
    ledger.wait_for_progress(200, seconds=60)


@pytest.mark.timeout(300)
def test_a_disk_is_lost(load):
    """The node comes back with an empty directory, and has everything again, also as the only one that is left of three."""
    cluster, topic, ledger = load
    victim = cluster.leader_of(topic)
    cluster.kill(victim)
    shutil.rmtree(cluster.brokers[victim].data)
    ledger.wait_for_progress(100, seconds=60)
    cluster.start(victim)
    cluster.wait_until_in_sync(topic)
    ledger.wait_for_progress(100, seconds=60)


@pytest.mark.timeout(300)
def test_all_three_are_killed(load):
    cluster, _, ledger = load
    cluster.kill()
    cluster.start()
    ledger.wait_for_progress(200, seconds=60)


@pytest.mark.timeout(300)
def test_a_leader_that_sleeps_and_comes_back(load):
    cluster, topic, ledger = load
    with cluster.frozen(cluster.leader_of(topic)):
        ledger.wait_for_progress(300, seconds=60)
    ledger.wait_for_progress(300, seconds=60)


@pytest.mark.timeout(120)
def test_who_does_not_lead_names_the_leader(own_cluster, topic_name):
    """A producer need not ask where to send its records then (KIP-951)."""
    cluster = own_cluster()
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1)
    leader = cluster.leader_of(topic)
    other = min(set(cluster.brokers) - {leader})
    with Connection(cluster.brokers[other].bootstrap) as connection:
        data = [{"name": topic, "partition_data": [{"index": 0, "records": Batch([b"a"]).encode()}]}]
        answer = connection.ask("Produce", 10, transactional_id=None, acks=-1, timeout_ms=10_000, topic_data=data)
    ((partition,),) = [response.partition_responses for response in answer.responses]
    assert (partition.error_code, partition.current_leader.leader_id) == (NOT_LEADER_OR_FOLLOWER, leader)
    (node,) = answer.node_endpoints
    assert (node.node_id, f"{node.host}:{node.port}") == (leader, cluster.brokers[leader].bootstrap)
