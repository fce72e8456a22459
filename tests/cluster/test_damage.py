"""A disk changes what was written to it: the records are copied from another replica, and nobody ever reads the changed ones."""

import os
import shutil

import pytest
from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Producer,
    TopicPartition,
)

from lib.broker import wait_for
from lib.workload import batches

RECORDS = 30_000
# What was synced is noted soon, so that a start knows it.
SETTINGS = {"min.insync.replicas": "2", "default.replication.factor": "3", "log.flush.offset.checkpoint.interval.ms": "100"}


def value(number: int) -> bytes:
    return b"%d " % number * 100


def flip(broker, topic: str, place: float) -> None:
    """A byte of a record changes, and what the kernel remembers of the file is forgotten."""
    (segment,) = broker.data.glob(f"{topic}-0/*.log")
    file = os.open(segment, os.O_RDWR)
    try:
        position = int(os.fstat(file).st_size * place)
        (byte,) = os.pread(file, 1, position)
        os.pwrite(file, bytes([byte ^ 1]), position)
        os.fsync(file)
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)
    finally:
        os.close(file)


def read_all(cluster, topic: str) -> None:
    """Every record, as it was sent."""
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "enable.partition.eof": True, "check.crcs": True})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    for number in range(RECORDS):
        message = consumer.poll(60)
        assert message is not None and message.error() is None, f"{number}: {message and message.error()}"
        assert (message.offset(), message.value()) == (number, value(number))
    assert consumer.poll(60).error().code() == KafkaError._PARTITION_EOF
    consumer.close()


@pytest.fixture
def cluster(own_cluster, topic_name):
    cluster = own_cluster(settings=SETTINGS)
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": "all", "queue.buffering.max.messages": 2 * RECORDS})
    for number in range(RECORDS):
        producer.produce(topic, value(number))
    assert producer.flush(60) == 0
    cluster.wait_until_in_sync(topic)
    yield cluster, topic
    cluster.stop()
    logs = [list(batches(broker.data / f"{topic}-0")) for broker in cluster.brokers.values()]
    assert logs[0] and logs[0] == logs[1] == logs[2]


def wait_until_repaired(cluster, topic: str, broker) -> None:
    wait_for(lambda: any("the damaged log is repaired" in line for line in broker.log_lines()), 60, lambda: broker.log_tail())
    cluster.wait_until_in_sync(topic)


def cut(broker, topic: str, place: float) -> None:
    """The end of a file is gone."""
    (segment,) = broker.data.glob(f"{topic}-0/*.log")
    os.truncate(segment, int(segment.stat().st_size * place))


def lose(broker, topic: str, place: float) -> None:
    """A file is gone."""
    (segment,) = broker.data.glob(f"{topic}-0/*.log")
    segment.unlink()


def flip_behind_a_backup(broker, topic: str, place: float) -> None:
    """Somebody else reads the file first: the broker's own reads need not wait for the disk. It looks once at what it reads of a file that
    it has opened, and may have sent these records to its followers."""
    wait_for(lambda: not holds_open(broker, topic), 60, "the log's files are closed")
    flip(broker, topic, place)
    (segment,) = broker.data.glob(f"{topic}-0/*.log")
    segment.read_bytes()


@pytest.mark.timeout(300)
@pytest.mark.parametrize("damage", [flip, flip_behind_a_backup, cut])
def test_a_leader_reads_what_is_damaged(cluster, damage):
    cluster, topic = cluster
    leader = cluster.brokers[cluster.leader_of(topic)]
    leader.expect_complaint("records are corrupt on disk|a log file has become shorter")
    damage(leader, topic, 0.3)
    read_all(cluster, topic)
    wait_until_repaired(cluster, topic, leader)
    read_all(cluster, topic)


@pytest.mark.timeout(300)
def test_a_leader_writes_to_what_is_damaged(cluster):
    """The file was closed while nobody used it."""
    cluster, topic = cluster
    leader = cluster.brokers[cluster.leader_of(topic)]
    leader.expect_complaint("is damaged|bytes, expected")
    wait_for(lambda: not holds_open(leader, topic), 60, "the log's files are closed")
    cut(leader, topic, 0.3)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": "all"})
    producer.produce(topic, value(RECORDS))
    assert producer.flush(60) == 0
    wait_until_repaired(cluster, topic, leader)


def holds_open(broker, topic: str) -> bool:
    (segment,) = broker.data.glob(f"{topic}-0/*.log")
    return broker.has_open(segment)


def kill_when_synced(broker, topic: str) -> None:
    """The next start knows that every record was there."""
    checkpoint = broker.data / "recovery-point-offset-checkpoint"
    wait_for(checkpoint.exists, 60, "it is noted what is synced")
    wait_for(lambda: f"{topic} 0 {RECORDS}\n" in checkpoint.read_text(), 60, "it is noted that all is synced")
    broker.kill()


@pytest.mark.timeout(300)
@pytest.mark.parametrize("damage", [flip, cut, lose])
def test_a_start_finds_what_is_damaged(cluster, damage):
    cluster, topic = cluster
    victim = cluster.brokers[cluster.leader_of(topic) % 3 + 1]
    victim.expect_complaint("is damaged|cannot open the log")
    kill_when_synced(victim, topic)
    damage(victim, topic, 0.3)
    victim.start()
    wait_until_repaired(cluster, topic, victim)
    read_all(cluster, topic)


@pytest.mark.timeout(300)
def test_a_log_that_opens_late_is_followed(cluster, tmp_path):
    cluster, topic = cluster
    victim = cluster.brokers[cluster.leader_of(topic) % 3 + 1]
    victim.expect_complaint("cannot open the log")
    kill_when_synced(victim, topic)
    (segment,) = victim.data.glob(f"{topic}-0/*.log")
    away = segment.rename(tmp_path / "away.log")
    victim.start()
    wait_for(lambda: any("cannot open the log" in line for line in victim.log_lines()), 60, lambda: victim.log_tail())
    away.rename(segment)
    cluster.wait_until_in_sync(topic)


@pytest.mark.timeout(300)
def test_nobody_leads_without_the_records_that_it_had(cluster):
    """All stop at the same time, so that each is in sync as far as the controller knows."""
    cluster, topic = cluster
    victim = cluster.brokers[cluster.leader_of(topic)]
    for broker in cluster.brokers.values():
        broker.expect_complaint("cannot open the log|is damaged|cannot be reached")
    kill_when_synced(victim, topic)
    cluster.kill()
    shutil.rmtree(victim.data / f"{topic}-0")
    cluster.start()
    read_all(cluster, topic)
    cluster.wait_until_in_sync(topic)
