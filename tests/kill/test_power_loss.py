"""Power loss while a client produces with acks=all: what was acknowledged was on the disk.

Apache Kafka's default settings do not promise that, and lose it here: run with `--kafka` the first test must fail, which shows that the
disk really forgets. With `flush.messages=1` Kafka passes.
"""

import os
import random
import subprocess

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from lib import power, strace
from lib.acknowledged import Ledger
from lib.admin import create_topic
from lib.broker import wait_for
from lib.in_flight import Writers

PARTITIONS = 4

pytestmark = [
    pytest.mark.skipif(not power.is_possible(), reason="needs root, loop devices and ext4"),
    pytest.mark.timeout(3600),
]  # fmt: skip


@pytest.fixture
def disk(tmp_path):
    disk = power.PowerCutDisk(tmp_path)
    yield disk
    disk.remove()


@pytest.fixture
def rounds(request, long_run) -> int:
    if request.config.getoption("--kafka"):
        return 1
    return 100 if long_run else 8


def test_acknowledged_records_survive_power_loss(disk, own_broker, topic_name, rounds, seed):
    chance = random.Random(seed)
    broker = own_broker(data=disk.mountpoint / "data")
    broker.start()
    topic = create_topic(broker.bootstrap, topic_name(), PARTITIONS)

    ledger = Ledger(broker.bootstrap, topic, PARTITIONS, seed, idempotent=False)
    ledger.start()
    for _ in range(rounds):
        ledger.wait_for_progress(chance.randint(1, 400), seconds=60)
        disk.cut_under(broker.pid)
        broker.kill()
        disk.power_on()
        broker.start()
        cluster = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0}).list_topics(timeout=20)
        assert len(cluster.topics[topic].partitions) == PARTITIONS, "an acknowledged topic is metadata that survives too"
    ledger.wait_for_progress(100, seconds=60)
    ledger.stop(seconds=175)
    print(f"{rounds} cuts: {ledger.check()}")
    broker.kill()


# The journal's thread appends the batches of a few partitions itself, between its syncs. Only workers append during a sync: they get
# the batches of further partitions, and all batches if there is no journal.
@pytest.mark.parametrize(
    ("partitions", "settings"),
    [(PARTITIONS, {}), (24, {}), (PARTITIONS, {"hanzo.journal.bytes": "0"})],
    ids=["few-partitions", "many-partitions", "no-journal"],
)
def test_batches_in_flight_survive_power_loss(disk, own_broker, topic_name, tmp_path, long_run, seed, partitions, settings):
    """The worst moments: syncs are slow, so that records are written while others are synced, and the power goes just after an answer, or
    after the broker has noted how far its logs are synced."""
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)
    chance = random.Random(seed)
    broker = own_broker({"log.flush.offset.checkpoint.interval.ms": "100", **settings}, data=disk.mountpoint / "data")
    broker.start()
    topic = create_topic(broker.bootstrap, topic_name(), partitions)
    checkpoint = broker.data / "recovery-point-offset-checkpoint"
    logs = [broker.data / f"{topic}-{partition}" / f"{0:020}.log" for partition in range(partitions)] + [broker.data / "hanzo-journal"]
    writers = Writers(topic, partitions, seed)
    for number in range(50 if long_run else 4):
        # Late on the way in and out, as on a slow disk: what is written while a sync ends is on the disk only when the next one has worked.
        # Other files are synced as ever.
        delay = f"{chance.randint(40, 90)}000"
        with strace.Injected(broker.pid, tmp_path, f"fdatasync:delay_enter={delay}:delay_exit={delay}", calls="fdatasync", path=logs):
            writers.start(broker.bootstrap)
            writers.wait_for_progress(chance.randint(500, 900))
            if number % 2 == 0:
                wait_for(checkpoint.exists, 60, "the first checkpoint")
                before = checkpoint.read_bytes()
                wait_for(lambda before=before: checkpoint.read_bytes() != before, 60, "another checkpoint", every=0.001)
            else:
                writers.wait_for_progress(1)
            disk.cut_under(broker.pid)
            broker.kill()
        writers.join()
        disk.power_on()
        broker.start()
        complaints = broker.unexpected_complaints()
        assert not complaints, f"after power cut {number + 1}:\n" + "\n".join(complaints)
        writers.check(broker.bootstrap)
    print(f"{writers.count()} acknowledged batches")


@pytest.mark.parametrize("acks", [1, "all"])
def test_a_topic_that_asks_for_syncs_gets_them_whatever_the_policy(request, disk, own_broker, topic_name, acks):
    """`flush.messages=1` means that a record is on the disk before its answer, `flush.messages=10` that fewer than ten may be missing, and
    `flush.ms=1000` that all are there after about a second."""
    policy = {"log.flush.scheduler.interval.ms": "500"} if request.config.getoption("--kafka") else {"hanzo.flush.policy": "never"}
    broker = own_broker({"log.flush.offset.checkpoint.interval.ms": "100", **policy}, data=disk.mountpoint / "data")
    broker.start()
    every, tenth = (create_topic(broker.bootstrap, topic_name(), flush_messages=count) for count in ("1", "10"))
    soon = create_topic(broker.bootstrap, topic_name(), flush_ms="1000")
    producer = Producer({"bootstrap.servers": broker.bootstrap, "acks": acks, "linger.ms": 0, "log_level": 0})
    acknowledged = []
    for number in range(50):
        for topic in (every, tenth, soon):
            producer.produce(topic, b"%d" % number, on_delivery=lambda error, _: acknowledged.append(error))
        assert producer.flush(30) == 0
    assert acknowledged == [None] * 150
    checkpoint = broker.data / "recovery-point-offset-checkpoint"
    wait_for(lambda: checkpoint.exists() and f"{soon} 0 50\n" in checkpoint.read_text(), 60, "the sync that `flush.ms` asks for")
    disk.cut_under(broker.pid)
    broker.kill()
    disk.power_on()
    broker.start()
    consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "counts", "log_level": 0})
    for topic in (every, soon):
        assert consumer.get_watermark_offsets(TopicPartition(topic, 0), 20) == (0, 50)
    assert consumer.get_watermark_offsets(TopicPartition(tenth, 0), 20)[1] > 40
    consumer.close()
    broker.kill()


def test_the_disk_forgets_what_was_not_synced(disk):
    """The test of the test: synced bytes survive the cut, others do not."""
    synced, unsynced = disk.mountpoint / "synced", disk.mountpoint / "unsynced"
    with open(synced, "wb") as file:
        file.write(b"kept")
        file.flush()
        os.fsync(file.fileno())
    unsynced.write_bytes(b"lost")
    disk.cut()
    disk.power_on()
    assert synced.read_bytes() == b"kept"
    assert not unsynced.exists() or unsynced.read_bytes() == b""


def test_the_power_returns_while_another_mount_namespace_has_the_disk(disk):
    """Tests in other lanes create such namespaces."""
    command = ["unshare", "--mount", "sh", "-c", "echo ready; cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        assert other.stdout.readline() == b"ready\n"
        with open(disk.mountpoint / "file", "wb", buffering=0) as file:
            file.write(b"synced")
            os.fsync(file.fileno())
        disk.cut()
        disk.power_on()
        assert (disk.mountpoint / "file").read_bytes() == b"synced"
