"""A tiered topic keeps every record, and goes on tiering, when its settings, partitions, replicas or files change."""

from pathlib import Path

import pytest

from lib.batch import Batch
from lib.broker import wait_for
from lib.object_store import Directory
from lib.produce import fetch, produce
from lib.production import OneNode, ProductionCluster

from .test_tiered import BATCH, EARLIEST, EARLIEST_LOCAL, MOVED, SECONDS, SEGMENT, SETTINGS, Topic, running, value, values


@pytest.fixture
def node(tmp_path):
    """With two log directories."""
    store = Directory(tmp_path / "objects")
    node = OneNode(tmp_path / "node", SETTINGS | store.settings())
    node.brokers[1].data = Path(f"{tmp_path}/first,{tmp_path}/second")
    with running(node, store):
        yield node


def tier_another_segment(topic: Topic) -> None:
    before = topic.end
    topic.write(SEGMENT + BATCH)
    wait_for(lambda: topic.offset(EARLIEST_LOCAL) > before, SECONDS, f"offset {before} has left the disk")

    assert topic.offset(EARLIEST) == 0
    topic.assert_readable(0)


def directory_of(node: OneNode, name: str) -> Path:
    (directory,) = (log_dir / name for log_dir in node.brokers[1].log_dirs if (log_dir / name).exists())
    return directory


def test_tiering_covers_older_records_and_new_partitions(node):
    topic = Topic(node, "events", {})
    topic.write(SEGMENT + BATCH)
    assert topic.alter(MOVED)[0] == 0
    tier_another_segment(topic)

    with node.connect() as connection:
        more = [{"name": "events", "count": 2, "assignments": None}]
        assert connection.ask("CreatePartitions", 3, topics=more, timeout_ms=60_000).results[0].error_code == 0
        for _ in range(SEGMENT // BATCH + 1):
            assert produce(connection, "events", Batch([value(7)] * BATCH).encode(), partition=1).error_code == 0

        first_segment = directory_of(node, "events-1") / f"{0:020}.log"
        wait_for(lambda: not first_segment.exists(), SECONDS, "the new partition is tiered")
        records = wait_for(lambda: fetch(connection, "events", 0, partition=1).records, SECONDS, "its records are downloaded")
    assert set(values(records)) == {value(7)}


def test_a_move_to_the_other_disk_while_local_retention_runs(node):
    topic = Topic(node, "events", MOVED)
    tier_another_segment(topic)
    source = directory_of(node, "events-0")
    (target,) = set(node.brokers[1].log_dirs) - {source.parent}

    with node.connect() as connection:
        dirs = [{"path": str(target), "topics": [{"name": "events", "partitions": [0]}]}]
        assert connection.ask("AlterReplicaLogDirs", 2, dirs=dirs).results[0].partitions[0].error_code == 0
    tier_another_segment(topic)

    wait_for(lambda: (target / "events-0").exists() and not source.exists(), SECONDS, "the partition has moved")
    tier_another_segment(topic)


def test_lost_checkpoint_files_hide_no_tiered_record(node):
    topic = Topic(node, "events", MOVED)
    tier_another_segment(topic)
    node.stop()

    checkpoints = list(directory_of(node, "events-0").parent.glob("*-checkpoint"))
    assert checkpoints
    for path in checkpoints:
        path.unlink()

    node.start()
    topic.assert_readable(0)
    tier_another_segment(topic)


def test_replicas_are_removed_replaced_and_added(tmp_path):
    store = Directory(tmp_path / "objects")
    with running(ProductionCluster(tmp_path / "cluster", SETTINGS | store.settings()), store) as cluster:
        topic = Topic(cluster, "events", MOVED)
        tier_another_segment(topic)
        leader, follower, _ = cluster.partitions("events")[0].replicas
        outsider = cluster.non_owner("events")

        for replicas in ([follower], [outsider], [outsider, leader]):
            wanted = [{"name": "events", "partitions": [{"partition_index": 0, "replicas": replicas}]}]
            with cluster.connect() as connection:
                response = connection.ask("AlterPartitionReassignments", 0, timeout_ms=60_000, topics=wanted)
                assert response.responses[0].partitions[0].error_code == 0
                wait_for(lambda: not connection.ask("ListPartitionReassignments", 0, topics=None).topics, SECONDS, "the move ends")
            cluster.sync()

            assert cluster.leader_of("events") == replicas[0]
            tier_another_segment(topic)
