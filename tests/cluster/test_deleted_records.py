"""Deleted records and keys stay deleted on every replica, and a new leader does not deny records or epochs that exist."""

import re
import shutil

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from lib.admin import create_topic
from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import EARLIEST, delete_records, offset_for, produce
from lib.rest import Rest
from lib.wire import Connection

LEADER_NOT_AVAILABLE, REQUEST_TIMED_OUT, OFFSET_NOT_AVAILABLE = 5, 7, 78
MAX_TIMESTAMP = -3
# No periodic checkpoint stores a log start in passing, and a frozen broker stays in the ISR.
SETTINGS = {"log.flush.offset.checkpoint.interval.ms": "3600000", "broker.session.timeout.ms": "60000", "log.cleaner.backoff.ms": "100"}
COMPACT_SOON = {"cleanup.policy": "compact", "delete.retention.ms": "100", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}

pytestmark = pytest.mark.timeout(300)


def send(broker, topic: str, batch: Batch) -> None:
    with Connection(broker.bootstrap, timeout=60) as connection:
        wait_for(lambda: produce(connection, topic, batch.encode()).error_code == 0, 30, "the leader accepts records")


def log_start(broker, topic: str) -> int:
    with Connection(broker.bootstrap, timeout=60) as connection:
        wait_for(lambda: offset_for(connection, topic, EARLIEST).error_code == 0, 30, "the broker leads")
        return offset_for(connection, topic, EARLIEST).offset


def roles(cluster, topic: str) -> tuple[int, int, int]:
    """The leader, a follower, and a follower that is not the active controller."""
    controller = cluster.controller()
    last = next(number for number in cluster.brokers if number != controller)
    leader, follower = (number for number in cluster.brokers if number != last)
    cluster.wait_until_in_sync(topic)
    cluster.lead(topic, leader)
    cluster.wait_until_in_sync(topic)
    return leader, follower, last


@pytest.mark.parametrize("killed", ["leader", "all"])
def test_deleted_records_do_not_return(own_cluster, topic_name, killed):
    cluster = own_cluster(settings=SETTINGS)
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1, config={"min.insync.replicas": "2"})
    leader, *followers = roles(cluster, topic)
    send(cluster.brokers[leader], topic, Batch([b"record"] * 100))
    with Connection(cluster.brokers[leader].bootstrap, timeout=60) as connection:
        assert delete_records(connection, topic, 60) == (0, 60)
    cluster.kill(leader, *(followers if killed == "all" else ()))
    for broker in cluster.brokers.values():
        assert f"{topic} 0 60\n" in (broker.data / "log-start-offset-checkpoint").read_text()
    if killed == "all":
        cluster.start()
        cluster.wait_until_in_sync(topic)
        cluster.lead(topic, followers[0])
    successor = wait_for(lambda: {cluster.leader_of(topic)} - {leader}, 60, "a follower leads").pop()
    assert log_start(cluster.brokers[successor], topic) == 60


def test_delete_records_waits_for_the_isr_and_a_returning_follower_catches_up(own_cluster, topic_name):
    cluster = own_cluster(settings=SETTINGS)
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1, config={"min.insync.replicas": "2"})
    leader, _, slow = roles(cluster, topic)
    send(cluster.brokers[leader], topic, Batch([b"record"] * 100))
    with Connection(cluster.brokers[leader].bootstrap, timeout=60) as connection:
        with cluster.frozen(slow):
            wanted = [{"name": topic, "partitions": [{"partition_index": 0, "offset": 30}]}]
            (response,) = connection.ask("DeleteRecords", 2, topics=wanted, timeout_ms=500).topics
            assert response.partitions[0].error_code == REQUEST_TIMED_OUT
        assert delete_records(connection, topic, 30) == (0, 30)
        cluster.kill(slow)
        cluster.wait_until_in_sync(topic, 2)
        assert delete_records(connection, topic, -1) == (0, 100)
    cluster.start(slow)
    cluster.wait_until_in_sync(topic)
    cluster.lead(topic, slow)
    assert log_start(cluster.brokers[slow], topic) == 100


def table(bootstrap: str, topic: str) -> dict[bytes, bytes | None]:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True})
    try:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        latest = {}
        while (message := consumer.poll(60)).error() is None:
            latest[message.key()] = message.value()
        assert message.error().code() == KafkaError._PARTITION_EOF
        return latest
    finally:
        consumer.close()


def test_a_replica_that_missed_tombstones_does_not_revive_keys(own_cluster, topic_name, tmp_path):
    """First it was down; then its log is restored from a copy, after it had been in sync."""
    cluster = own_cluster(settings=SETTINGS)
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1, config=COMPACT_SOON)
    leader, _, absent = roles(cluster, topic)
    source, replica = cluster.brokers[leader], cluster.brokers[absent]
    send(source, topic, Batch([b"old", b"value"], keys=[b"deleted", b"kept"]))
    cluster.kill(absent)
    shutil.copytree(replica.data / f"{topic}-0", tmp_path / "copy")
    cluster.wait_until_in_sync(topic, 2)
    send(source, topic, Batch([None], keys=[b"deleted"]))

    def tombstone_is_gone() -> bool:
        send(source, topic, Batch([b"value"], keys=[b"filler"]))
        return b"deleted" not in table(source.bootstrap, topic)

    wait_for(tombstone_is_gone, 150, "the leader removes the tombstone", every=0.2)
    for is_restored in (False, True):
        if is_restored:
            cluster.lead(topic, leader)
            cluster.kill(absent)
            cluster.wait_until_in_sync(topic, 2)
            shutil.rmtree(replica.data / f"{topic}-0")
            shutil.copytree(tmp_path / "copy", replica.data / f"{topic}-0")
            for checkpoint in replica.data.glob("*-offset-checkpoint"):
                checkpoint.unlink()
        cluster.start(absent)
        cluster.wait_until_in_sync(topic)
        cluster.lead(topic, absent)
        send(replica, topic, Batch([b"value"], keys=[b"filler"]))
        assert table(replica.bootstrap, topic) == {b"kept": b"value", b"filler": b"value"}
        wait_for(lambda: not list(replica.data.glob("hanzo-set-aside/*")), 30, "the old values are deleted")


def test_a_registry_that_missed_tombstones_forgets_deleted_schemas(own_cluster):
    """It replays its old log at the start, before the follower learns that it is stale."""
    cluster = own_cluster(settings=SETTINGS | {"log.flush.offset.checkpoint.interval.ms": "100"})
    cluster.start()
    topic = cluster.create_topic("_schemas", 1, config=COMPACT_SOON)
    _, _, leader = roles(cluster, topic)
    (absent,) = set(cluster.brokers) - {leader, cluster.controller()}
    cluster.lead(topic, leader)
    cluster.wait_until_in_sync(topic)
    source, replica = (Rest(cluster.brokers[number].registry) for number in (leader, absent))
    source.register("obsolete", {"type": "string"})
    checkpoint = cluster.brokers[absent].data / "replication-offset-checkpoint"
    wait_for(lambda: checkpoint.exists() and re.search("_schemas 0 [1-9]", checkpoint.read_text()), 60, "the high watermark is stored")
    cluster.kill(absent)
    cluster.wait_until_in_sync(topic, 2)
    for path in ("/subjects/obsolete", "/subjects/obsolete?permanent=true"):
        assert source.ask("DELETE", path)[0] == 200
    fillers = []

    def tombstones_are_gone() -> bool:
        fillers.append(f"filler-{len(fillers):04}")
        source.register(fillers[-1], {"type": "number"})
        return None not in table(cluster.brokers[leader].bootstrap, topic).values()

    wait_for(tombstones_are_gone, 150, "the leader removes the tombstones", every=0.2)
    with cluster.frozen(leader):
        cluster.start(absent)
        wait_for(lambda: replica.ask("GET", "/subjects") == (200, ["obsolete"]), 30, "the old log is replayed")
    wait_for(lambda: replica.ask("GET", "/subjects?deleted=true") == (200, fillers), 30, lambda: replica.get("/subjects?deleted=true"))


def test_a_new_leader_does_not_deny_records_that_may_be_committed(shared_cluster, topic_name):
    cluster = shared_cluster
    topic = cluster.create_topic(topic_name(), 1)
    old, new, slow = roles(cluster, topic)
    first = Batch([b"committed"])
    second = Batch([b"waits"], timestamp_ms=first.timestamp_ms + 1000)
    send(cluster.brokers[old], topic, first)
    with Connection(cluster.brokers[old].bootstrap) as connection, Connection(cluster.brokers[new].bootstrap) as successor:
        with cluster.frozen(slow):
            assert produce(connection, topic, second.encode(), acks=1).error_code == 0
            cluster.wait_until_appended(topic, new, b"waits")
            cluster.lead(topic, new)
            assert log_start(cluster.brokers[new], topic) == 0
            assert offset_for(successor, topic, second.timestamp_ms).error_code == OFFSET_NOT_AVAILABLE
            assert offset_for(successor, topic, MAX_TIMESTAMP).error_code == OFFSET_NOT_AVAILABLE
            assert offset_for(successor, topic, first.timestamp_ms).offset == 0
            assert delete_records(successor, topic, -1) == (LEADER_NOT_AVAILABLE, -1)
        wait_for(lambda: offset_for(successor, topic, second.timestamp_ms).offset == 1, 30, "the record is committed")
        later = offset_for(successor, topic, second.timestamp_ms + 1)
        assert (later.error_code, later.offset) == (0, -1)


def test_an_epoch_without_records_has_an_end(own_broker, topic_name):
    broker = own_broker()
    broker.start()
    written, empty = (create_topic(broker.bootstrap, topic_name(name)) for name in ("written", "empty"))
    send(broker, written, Batch([b"record"] * 5))
    for _ in range(2):
        broker.restart()
    with Connection(broker.bootstrap) as connection:

        def end_of(topic: str, epoch: int) -> int:
            wanted = [{"topic": topic, "partitions": [{"partition": 0, "current_leader_epoch": -1, "leader_epoch": epoch}]}]
            (found,) = connection.ask("OffsetForLeaderEpoch", 4, replica_id=-1, topics=wanted).topics[0].partitions
            assert found.error_code == 0 and found.leader_epoch <= epoch
            return found.end_offset

        for topic, end in ((written, 5), (empty, 0)):
            assert log_start(broker, topic) == 0
            current = connection.ask("Metadata", 12, topics=[{"name": topic}]).topics[0].partitions[0].leader_epoch
            assert current >= 2
            assert [end_of(topic, epoch) for epoch in range(current + 2)] == [end] * (current + 1) + [-1]
            send(broker, topic, Batch([b"record"]))
            assert [end_of(topic, epoch) for epoch in range(current + 1)] == [end] * current + [end + 1]
