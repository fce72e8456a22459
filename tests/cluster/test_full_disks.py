"""Disks fill to their reserve: groups and open transactions go on, and the metadata log keeps the last of it."""

import pytest
from confluent_kafka import Consumer, Producer

from lib import isolation, small_disk
from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import produce
from lib.recovery import SETTINGS, TOPIC, commit, committed, create, read, start, states, wait_for_isr, write
from lib.small_disk import SmallDisk
from lib.vitals import MIB

pytestmark = pytest.mark.timeout(300)

KAFKA_STORAGE_ERROR = 56
RESERVE = 16 * MIB
OFFSETS = "__consumer_offsets"


@pytest.fixture
def disks(tmp_path):
    if reason := small_disk.why_not():
        pytest.skip(reason)
    disks = {number: SmallDisk(tmp_path / f"disk-{number}", 48) for number in (1, 2, 3)}
    yield disks
    for disk in disks.values():
        disk.remove()


@pytest.fixture
def cluster(disks, own_cluster):
    partitions = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
    cluster = own_cluster(settings=SETTINGS | partitions | {"hanzo.disk.reserve.bytes": str(RESERVE), "hanzo.journal.bytes": "0"})
    for number, disk in disks.items():
        cluster.brokers[number].data = disk.mountpoint / "data"
    start(cluster, 1, 2, 3)

    create(cluster, [1, 2, 3])
    write(cluster, range(10))
    commit(cluster, 0)
    wait_for_isr(cluster, {1, 2, 3}, OFFSETS)
    return cluster


def fill_all(cluster, disks) -> None:
    for disk in disks.values():
        disk.leave_free(RESERVE - MIB)
    for broker in cluster.brokers.values():
        wait_for(lambda broker=broker: any(" is full: " in line for line in broker.log_lines()), 60, "the disk is found full")
    wait_for(lambda: all(len(isr) == 1 for _, isr in states(cluster)), 60, "ordinary replicas leave the ISR", every=0.1)


def test_a_group_starts_and_commits_while_all_disks_are_full(cluster, disks):
    fill_all(cluster, disks)
    assert [isr for _, isr in states(cluster, OFFSETS)] == [{1, 2, 3}] * 3
    with cluster.connect(cluster.leader_of(TOPIC)) as connection:
        assert produce(connection, TOPIC, Batch([b"refused"]).encode(), acks=1).error_code == KAFKA_STORAGE_ERROR

    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "new", "auto.offset.reset": "earliest", "log_level": 0})
    try:
        consumer.subscribe([TOPIC])
        assert len(consumer.consume(10, 60)) == 10
    finally:
        consumer.close()
    commit(cluster, 10)
    assert committed(cluster) == 10

    for disk in disks.values():
        (disk.mountpoint / "ballast").unlink()
    wait_for_isr(cluster, {1, 2, 3})
    write(cluster, range(10, 20))
    assert read(cluster) == list(range(20))


def test_an_open_transaction_becomes_visible_while_all_disks_are_full(cluster, disks):
    create(cluster, [1, 2, 3], "payments")
    client = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
    producer = Producer(client | {"transactional.id": "payer", "transaction.timeout.ms": 240_000})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("payments", b"paid")
    assert producer.flush(60) == 0

    fill_all(cluster, disks)
    wait_for_isr(cluster, {2, 3}, "payments")
    producer.commit_transaction(60)
    isolation.wait_until_stable(client, "payments")

    # The follower stops using the reserve. The leader stays, because only it is sure to know that the marker is committed.
    wait_for_isr(cluster, {2}, "payments")
    assert isolation.values(client, "payments") == ["paid"]


def test_internal_topics_leave_a_broker_before_its_reserve_is_gone(cluster, disks):
    leader = cluster.leader_of(OFFSETS)
    others = {1, 2, 3} - {leader}
    disks[leader].leave_free(RESERVE - MIB)
    wait_for_isr(cluster, others)
    assert states(cluster, OFFSETS) == [(leader, {1, 2, 3})] * 3

    disks[leader].leave_free(RESERVE // 8)
    wait_for_isr(cluster, others, OFFSETS)
    commit(cluster, 10)

    (disks[leader].mountpoint / "ballast").unlink()
    wait_for_isr(cluster, {1, 2, 3}, OFFSETS)
