"""Leaders change: what clients hear of it, from the old one and from the new one."""

import signal

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import produce
from lib.wire import Connection
from security.rows import ROWS, Names

NOT_LEADER_OR_FOLLOWER = 6


@pytest.mark.timeout(180)
def test_a_leader_that_stops_says_who_leads_now(shared_cluster, topic_name):
    """Controlled shutdown: it still answers when another one leads already."""
    cluster = shared_cluster
    topic = cluster.create_topic(topic_name(), 1)
    cluster.wait_until_in_sync(topic)
    former = cluster.leader_of(topic)
    process = cluster.brokers[former].process
    (row,) = [row for row in ROWS if row.label == "Fetch by id"]
    with Connection(cluster.brokers[former].bootstrap, timeout=60) as consumer:
        (described,) = consumer.ask("Metadata", 12, topics=[{"name": topic}]).topics
        wanted = row.build(Names(topics=(topic,), ids={topic: described.topic_id}))
        waiting = consumer.send("Fetch", 16, **wanted | {"max_wait_ms": 50_000, "min_bytes": 1})
        process.send_signal(signal.SIGTERM)
        answer = consumer.receive("Fetch", 16, waiting)
    partition = answer.responses[0].partitions[0]
    assert partition.error_code == NOT_LEADER_OR_FOLLOWER
    leader = partition.current_leader.leader_id
    assert leader in set(cluster.brokers) - {former}
    assert [f"{endpoint.host}:{endpoint.port}" for endpoint in answer.node_endpoints] == [cluster.brokers[leader].bootstrap]
    with Connection(cluster.brokers[leader].bootstrap) as connection:
        # It may hear of it a moment later than the broker that stops.
        wait_for(lambda: produce(connection, topic, Batch([b"goes on"]).encode()).error_code == 0, 30, "the new leader takes records")
    assert process.wait(30) == 0
    cluster.start(former)


@pytest.mark.timeout(180)
def test_the_preferred_replica_leads_again_by_itself(own_cluster, topic_name):
    cluster = own_cluster(settings={"leader.imbalance.check.interval.seconds": "3"})
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1)
    cluster.wait_until_in_sync(topic)
    preferred = cluster.partitions(topic)[0].replicas[0]
    cluster.kill(preferred)
    wait_for(lambda: cluster.leader_of(topic) != preferred, 30, "another one leads")
    cluster.start(preferred)
    wait_for(lambda: cluster.leader_of(topic) == preferred, 60, "the preferred replica leads again")
