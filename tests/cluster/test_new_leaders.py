"""Leaders change: what clients hear of it, from the old one and from the new one."""

import signal

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import EARLIEST, LATEST, end_offset, offset_for, produce
from lib.wire import Connection
from security.rows import ROWS, Names

NOT_LEADER_OR_FOLLOWER, OFFSET_NOT_AVAILABLE = 6, 78


@pytest.mark.timeout(180)
def test_a_new_leader_does_not_know_yet_what_is_committed(shared_cluster, topic_name):
    """It would tell an end that is before what consumers have read (KIP-207)."""
    cluster = shared_cluster
    topic = cluster.create_topic(topic_name(), 1)
    slow = next(number for number in cluster.brokers if number != cluster.controller())
    old, new = (number for number in cluster.brokers if number != slow)
    cluster.lead(topic, old)
    cluster.wait_until_in_sync(topic)
    with Connection(cluster.brokers[old].bootstrap) as connection:
        assert produce(connection, topic, Batch([b"committed"]).encode()).error_code == 0
        with cluster.frozen(slow):
            assert produce(connection, topic, Batch([b"waits"]).encode(), acks=1).error_code == 0
            cluster.wait_until_appended(topic, new, b"waits")
            cluster.lead(topic, new)
            with Connection(cluster.brokers[new].bootstrap) as successor:
                wait_for(lambda: offset_for(successor, topic, EARLIEST).error_code == 0, 20, "the new leader serves")
                assert offset_for(successor, topic, LATEST).error_code == OFFSET_NOT_AVAILABLE
                assert offset_for(successor, topic, EARLIEST).offset == 0
    with Connection(cluster.brokers[new].bootstrap) as successor:
        wait_for(lambda: offset_for(successor, topic, LATEST).error_code != OFFSET_NOT_AVAILABLE, 30, "it is known what is committed")
        assert end_offset(successor, topic) == 2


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
