"""Fewer replicas are in sync than `min.insync.replicas`: producers are told whether their records are in the log all the same."""

import pytest

from lib.batch import Batch
from lib.produce import produce
from lib.wire import Connection

NOT_ENOUGH_REPLICAS, OUT_OF_ORDER_SEQUENCE_NUMBER = 19, 45


@pytest.mark.timeout(120)
def test_what_was_sent_behind_a_refused_batch_waits_for_it(shared_cluster, topic_name):
    """An idempotent producer is told to send both again. OUT_OF_ORDER_SEQUENCE_NUMBER would have it begin a new epoch, and send again
    what other partitions may have already."""
    cluster = shared_cluster
    topic = cluster.create_topic(topic_name(), 1, config={"min.insync.replicas": "3"})
    leader = cluster.leader_of(topic)
    follower = next(number for number in cluster.brokers if number not in (leader, cluster.controller()))
    cluster.kill(follower)
    cluster.wait_until_in_sync(topic, replicas=2)

    def batch(sequence: int) -> bytes:
        return Batch([b"%d" % sequence], producer_id=7_000, producer_epoch=0, base_sequence=sequence).encode()

    with Connection(cluster.brokers[leader].bootstrap, timeout=60) as connection:
        assert produce(connection, topic, batch(0)).error_code == NOT_ENOUGH_REPLICAS
        cluster.command("topics", "alter", topic, "--config", "min.insync.replicas=2", broker=leader)
        assert produce(connection, topic, batch(1)).error_code == NOT_ENOUGH_REPLICAS
        assert [produce(connection, topic, batch(sequence)).error_code for sequence in (0, 1, 2)] == [0, 0, 0]
        # Nothing was refused before this one.
        assert produce(connection, topic, batch(4)).error_code == OUT_OF_ORDER_SEQUENCE_NUMBER
    cluster.start(follower)
