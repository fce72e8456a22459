"""Replicas of tiered topics: new, lagging and wiped ones start from the store, and any of them can lead and serve both tiers."""

import subprocess

import pytest

from lib.admin import create_topic
from lib.batch import Batch, read_batches
from lib.broker import HanzoStream, release_binary, wait_for
from lib.cluster import Cluster
from lib.object_store import Directory
from lib.produce import EARLIEST, delete_records, end_offset, fetch, offset_for, produce
from lib.recovery import ask, findings, start, start_cluster, wait_for_isr, wipe

OFFSET_OUT_OF_RANGE, OUT_OF_ORDER_SEQUENCE_NUMBER = 1, 45
SETTINGS = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "100",
    "hanzo.backup.continuous": "false",
    "log.retention.check.interval.ms": "100",
    # No periodic checkpoint stores a log start in passing, and no replica leaves the ISR because the machine is slow.
    "log.flush.offset.checkpoint.interval.ms": "3600000",
    "broker.session.timeout.ms": "60000",
    "auto.leader.rebalance.enable": "false",
    "min.insync.replicas": "1",
}
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1"}
# Records in each batch.
COUNT = 10

pytestmark = pytest.mark.timeout(300)


@pytest.fixture(scope="module")
def shared_bucket(minio):
    return minio.bucket()


@pytest.fixture(scope="module")
def three_brokers(tmp_path_factory, shared_bucket):
    directory = tmp_path_factory.mktemp("tiered-replicas")
    cluster = start_cluster(lambda **options: Cluster(directory, **options), settings=SETTINGS | shared_bucket.settings())
    yield cluster
    try:
        cluster.stop()
    finally:
        cluster.kill()


@pytest.fixture
def cluster(three_brokers, shared_bucket):
    """All brokers run and the store responds, whatever the previous test has left."""
    shared_bucket.start()
    if stopped := [number for number, broker in three_brokers.brokers.items() if not broker.is_alive()]:
        start(three_brokers, *stopped)
    return three_brokers


def create(cluster, topic: str, replicas: list[int], config: dict[str, str] = TIERED) -> str:
    wanted = {
        "name": topic, "num_partitions": -1, "replication_factor": -1, "assignments": [{"partition_index": 0, "broker_ids": replicas}],
        "configs": [{"name": name, "value": value} for name, value in config.items()],
    }  # fmt: skip
    (result,) = ask(cluster, replicas[0], "CreateTopics", 5, topics=[wanted], timeout_ms=30_000, validate_only=False).topics
    assert result.error_code == 0, result
    wait_for_isr(cluster, set(replicas), topic)
    return topic


def reassign(cluster, topic: str, replicas: list[int]) -> None:
    wanted = [{"name": topic, "partitions": [{"partition_index": 0, "replicas": replicas}]}]
    response = ask(cluster, replicas[0], "AlterPartitionReassignments", 0, timeout_ms=30_000, topics=wanted)
    assert (response.error_code, response.responses[0].partitions[0].error_code) == (0, 0), response


def leader(cluster, topic: str):
    """A connection to the leader, once that serves."""
    connection = cluster.connect(cluster.leader_of(topic))
    wait_for(lambda: offset_for(connection, topic, -1).error_code == 0, 60, "the leader serves")
    return connection


def send(cluster, topic: str, **fields) -> int:
    with leader(cluster, topic) as connection:
        produced = produce(connection, topic, Batch([b"record"] * COUNT, timestamp_step_ms=0, **fields).encode())
    assert produced.error_code == 0
    return produced.base_offset


def local_start(cluster, number: int, topic: str) -> int:
    segments = cluster.brokers[number].data.glob(f"{topic}-0/*.log")
    return min((int(segment.stem) for segment in segments), default=-1)


def send_and_tier(cluster, topic: str, replicas: list[int], **fields) -> None:
    """Appends a batch, and waits until these replicas have deleted it."""
    end = send(cluster, topic, **fields) + COUNT
    starts = lambda: {local_start(cluster, number, topic) for number in replicas}  # noqa: E731
    wait_for(lambda: starts() == {end}, 60, lambda: f"the local logs start at {end}, not at {starts()}")


def served(cluster, topic: str) -> list[tuple[int, int]]:
    """The offset and the leader epoch of each batch that the leader serves from its log start on."""
    batches = []
    with leader(cluster, topic) as connection:
        offset, end = offset_for(connection, topic, EARLIEST).offset, end_offset(connection, topic)
        while offset < end:
            fetched = fetch(connection, topic, offset, wait_ms=20_000)
            assert fetched.error_code == 0
            for batch in read_batches(fetched.records or b""):
                assert batch.crc_is_right
                batches.append((batch.base_offset, batch.leader_epoch))
                offset = batch.base_offset + batch.last_offset_delta + 1
    return batches


def lead(cluster, topic: str, number: int, replicas: set[int]) -> None:
    wait_for_isr(cluster, replicas, topic)
    cluster.lead(topic, number)
    wait_for(lambda: cluster.leader_of(topic) == number, 60, f"broker {number} leads")


def test_an_added_replica_takes_over_with_the_epochs_and_producers_of_remote_records(cluster, topic_name):
    topic = create(cluster, topic_name(), [1, 2])
    producer = {"producer_id": 77, "producer_epoch": 0}
    send_and_tier(cluster, topic, [1, 2], base_sequence=0, **producer)
    lead(cluster, topic, 2, {1, 2})
    send_and_tier(cluster, topic, [1, 2])
    before = served(cluster, topic)
    (_, first_epoch), (_, second_epoch) = before
    assert first_epoch < second_epoch

    reassign(cluster, topic, [3])
    wait_for_isr(cluster, {3}, topic)
    assert local_start(cluster, 3, topic) == 2 * COUNT
    assert served(cluster, topic) == before
    with leader(cluster, topic) as connection:
        wanted = [{"topic": topic, "partitions": [{"partition": 0, "current_leader_epoch": -1, "leader_epoch": first_epoch}]}]
        (epoch_end,) = connection.ask("OffsetForLeaderEpoch", 4, replica_id=-1, topics=wanted).topics[0].partitions
        assert (epoch_end.error_code, epoch_end.leader_epoch, epoch_end.end_offset) == (0, first_epoch, COUNT)
        skipping = Batch([b"record"], base_sequence=COUNT + 1, **producer)
        assert send(cluster, topic, base_sequence=0, **producer) == 0, "a retry is recognized"
        assert send(cluster, topic, base_sequence=COUNT, **producer) == 2 * COUNT
        assert produce(connection, topic, skipping.encode()).error_code == OUT_OF_ORDER_SEQUENCE_NUMBER


def test_a_lagging_replica_rejoins_and_deleted_records_stay_deleted_through_kills(cluster, topic_name):
    topic = create(cluster, topic_name(), [1, 2, 3])
    send_and_tier(cluster, topic, [1, 2, 3])
    cluster.kill(3)
    wait_for_isr(cluster, {1, 2}, topic)
    for _ in range(2):
        send_and_tier(cluster, topic, [1, 2])
    start(cluster, 3)
    wait_for_isr(cluster, {1, 2, 3}, topic)
    before = served(cluster, topic)
    assert [offset for offset, _ in before] == [0, COUNT, 2 * COUNT]
    with leader(cluster, topic) as connection:
        assert delete_records(connection, topic, COUNT + 5) == (0, COUNT + 5)

    cluster.kill()
    start(cluster, 1, 2, 3)
    for number in (3, 2):
        lead(cluster, topic, number, {1, 2, 3})
        assert served(cluster, topic) == before[1:]
        with leader(cluster, topic) as connection:
            assert offset_for(connection, topic, EARLIEST).offset == COUNT + 5
            assert fetch(connection, topic, COUNT + 4).error_code == OFFSET_OUT_OF_RANGE


def test_a_wiped_broker_gets_its_tiered_records_back_even_as_the_only_replica(cluster, topic_name):
    replicated, single = create(cluster, topic_name(), [1, 2, 3]), create(cluster, topic_name(), [3])
    send_and_tier(cluster, replicated, [1, 2, 3])
    send_and_tier(cluster, single, [3])
    cluster.brokers[3].stop()
    wipe(cluster, 3)
    start(cluster, 3)
    lead(cluster, replicated, 3, {1, 2, 3})
    wait_for_isr(cluster, {3}, single)
    for topic in (replicated, single):
        send_and_tier(cluster, topic, [3])
        assert [offset for offset, _ in served(cluster, topic)] == [0, COUNT]
    loss = wait_for(lambda: findings(cluster, "lost-records").get(single), 60, "cluster status reports a possible loss", every=0.2)
    assert f"{single}-0 from offset {COUNT}" in loss


def test_a_hanging_store_keeps_local_records_and_delays_only_the_new_tiered_replica(cluster, shared_bucket, topic_name):
    tiered, plain = create(cluster, topic_name(), [1]), create(cluster, topic_name(), [1], {})
    send_and_tier(cluster, tiered, [1])
    shared_bucket.hang()
    reassign(cluster, tiered, [1, 2])
    send(cluster, tiered)
    rolled = cluster.brokers[1].data / f"{tiered}-0" / f"{2 * COUNT:020}.log"
    wait_for(rolled.exists, 60, "the leader closes the segment that is past local retention")
    send(cluster, plain)
    reassign(cluster, plain, [1, 2])
    wait_for_isr(cluster, {1, 2}, plain)
    assert cluster.partitions(tiered)[0].isrs == [1]
    assert local_start(cluster, 1, tiered) == COUNT

    shared_bucket.start()
    lead(cluster, tiered, 2, {1, 2})
    assert [offset for offset, _ in served(cluster, tiered)] == [0, COUNT]


def test_adopt_undo_refuses_a_tiered_topic(tmp_path):
    broker = HanzoStream(tmp_path / "node", SETTINGS | Directory(tmp_path / "store").settings())
    broker.start()
    try:
        create_topic(broker.bootstrap, "audit", **TIERED)
    finally:
        broker.stop()
    command = [release_binary(), "adopt", "--undo", broker.data]
    refused = subprocess.run(command, check=False, capture_output=True, text=True, timeout=120)
    assert refused.returncode != 0
    assert "topic audit keeps records in tiered storage" in refused.stdout + refused.stderr
    assert (broker.data / "hanzo-metadata").is_dir()
