"""An election by log comparison neither undoes a deletion nor destroys the records that it passes over."""

import os
import signal

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import EARLIEST, delete_records, end_offset, offset_for, produce
from lib.wire import Connection

# Neither a checkpoint nor the journal knows of the batches that the tests remove.
SETTINGS = {"log.flush.offset.checkpoint.interval.ms": "3600000", "hanzo.flush.policy": "never"}

pytestmark = pytest.mark.timeout(300)


def send_two_batches(cluster, topic: str) -> None:
    with cluster.connect(cluster.leader_of(topic)) as connection:
        for value in (b"first", b"later"):
            batch = Batch([value] * 10).encode()
            wait_for(lambda batch=batch: produce(connection, topic, batch).error_code == 0, 30, "the leader accepts records")


def lose_second_batch(broker, topic: str) -> None:
    segment = broker.data / f"{topic}-0" / f"{0:020}.log"
    os.truncate(segment, segment.stat().st_size // 2)
    (broker.data / "recovery-point-offset-checkpoint").unlink(missing_ok=True)


def test_a_winner_that_missed_a_deletion_applies_it(own_cluster, topic_name):
    cluster = own_cluster(settings=SETTINGS)
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1, replicas=2, config={"min.insync.replicas": "1"})
    cluster.wait_until_in_sync(topic, 2)
    send_two_batches(cluster, topic)
    leader = cluster.leader_of(topic)
    (away,) = set(cluster.partitions(topic)[0].replicas) - {leader}
    cluster.brokers[away].stop()
    with Connection(cluster.brokers[leader].bootstrap, timeout=60) as connection:
        assert delete_records(connection, topic, 6) == (0, 6)
    cluster.kill(leader)
    lose_second_batch(cluster.brokers[leader], topic)
    cluster.start(leader, away)
    with cluster.connect(away) as connection:
        wait_for(lambda: offset_for(connection, topic, EARLIEST).error_code == 0, 60, "the longer log leads")
        cluster.wait_until_in_sync(topic, 2)
        assert (offset_for(connection, topic, EARLIEST).offset, end_offset(connection, topic)) == (6, 20)


def test_records_that_two_snapshots_lack_are_set_aside(own_cluster, topic_name):
    cluster = own_cluster(settings=SETTINGS)
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1, config={"min.insync.replicas": "2"})
    cluster.wait_until_in_sync(topic)
    send_two_batches(cluster, topic)
    *restored, complete = cluster.brokers
    for broker in cluster.brokers.values():
        broker.process.send_signal(signal.SIGSTOP)  # so that none sees another fail
    cluster.kill()
    for number in restored:
        lose_second_batch(cluster.brokers[number], topic)
    cluster.start(*restored)
    cluster.wait_until_in_sync(topic, 2)
    cluster.start(complete)
    cluster.wait_until_in_sync(topic)
    broker = cluster.brokers[complete]
    (file,) = broker.data.glob(f"hanzo-set-aside/{topic}-0.*/*.log")
    assert file.read_bytes().count(b"later") == 10
    wait_for(lambda: any("ERROR" in line and str(file.parent) in line for line in broker.log_lines()), 30, broker.log_tail)


def test_an_emptied_follower_takes_the_log_start_of_an_unclean_leader(own_cluster, topic_name):
    cluster = own_cluster(settings=SETTINGS)
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1, replicas=2, config={"min.insync.replicas": "1", "unclean.leader.election.enable": "true"})
    cluster.wait_until_in_sync(topic, 2)
    send_two_batches(cluster, topic)
    emptied = cluster.leader_of(topic)
    (behind,) = set(cluster.partitions(topic)[0].replicas) - {emptied}
    cluster.brokers[behind].stop()
    send_two_batches(cluster, topic)
    with Connection(cluster.brokers[emptied].bootstrap, timeout=60) as connection:
        assert delete_records(connection, topic, 40) == (0, 40)
    cluster.kill(emptied)  # a controlled shutdown would report its log start
    cluster.start(behind)
    wait_for(lambda: cluster.partitions(topic)[0].leader == behind, 60, "the replica that is behind leads")
    send_two_batches(cluster, topic)
    cluster.start(emptied)
    cluster.wait_until_in_sync(topic, 2)
    cluster.lead(topic, emptied)
    with cluster.connect(emptied) as connection:
        wait_for(lambda: offset_for(connection, topic, EARLIEST).error_code == 0, 60, "the emptied replica leads")
        assert offset_for(connection, topic, EARLIEST).offset == 0
