"""Committed offsets: of the topic that they were committed for, safe from other groups, and where their group looks for them."""

import shutil

import pytest

from lib.broker import wait_for
from lib.wire import Connection
from .conftest import create_topic
from .test_failed_directory import commit, committed, coordinator_error

INVALID_REQUEST, UNKNOWN_SERVER_ERROR = 42, -1
OFFSETS = "__consumer_offsets"


def topic_id(connection: Connection, topic: str) -> bytes:
    flags = {"allow_auto_topic_creation": False, "include_topic_authorized_operations": False}
    (known,) = connection.ask("Metadata", 12, topics=[{"name": topic}], **flags).topics
    return known.topic_id


def committed_by_id(connection: Connection, group: str, topic: str) -> int:
    wanted = [{"topic_id": topic_id(connection, topic), "partition_indexes": [0]}]
    answer = connection.ask("OffsetFetch", 10, groups=[{"group_id": group, "topics": wanted}], require_stable=False)
    return answer.groups[0].topics[0].partitions[0].committed_offset


def test_a_new_topic_does_not_inherit_offsets(request, own_broker, topic_name):
    """The crash comes after the answer to DeleteTopics and before the offsets are removed: their log is put back as it was."""
    if request.config.getoption("--kafka"):
        pytest.skip("about this repository's files")
    broker = own_broker({"offsets.topic.num.partitions": "1"})
    broker.start()
    with Connection(broker.bootstrap, 30) as connection:
        topic, other = create_topic(connection, topic_name()), create_topic(connection, topic_name("other"))
        wait_for(lambda: coordinator_error(connection, "group") == 0, 60, "a coordinator")
        for name in (topic, other):
            wait_for(lambda name=name: commit(connection, "group", name, 100) == 0, 60, "a commit")
        assert committed_by_id(connection, "group", topic) == 100
    broker.stop()
    offsets, kept = broker.data / f"{OFFSETS}-0", broker.directory / "kept"
    shutil.copytree(offsets, kept)
    broker.start()
    with Connection(broker.bootstrap, 30) as connection:
        (answer,) = connection.ask("DeleteTopics", 5, topic_names=[topic], timeout_ms=60_000).responses
        assert answer.error_code == 0
    broker.kill()
    shutil.rmtree(offsets)
    kept.rename(offsets)
    broker.start()
    with Connection(broker.bootstrap, 30) as connection:
        create_topic(connection, topic)
        wait_for(lambda: committed(connection, "group", other) == (0, 100), 60, "the groups to be loaded")
        assert committed(connection, "group", topic) == (0, -1)
        assert committed_by_id(connection, "group", topic) == -1
        everything = connection.ask("OffsetFetch", 5, group_id="group", topics=None).topics
        assert [found.name for found in everything] == [other]
        assert commit(connection, "group", topic, 5) == 0
        assert committed(connection, "group", topic) == (0, 5)


def test_a_record_that_does_not_fit_is_refused_alone(own_broker, topic_name):
    broker = own_broker({"offsets.topic.num.partitions": "1", "offsets.topic.segment.bytes": str(1 << 20)})
    broker.start()
    with Connection(broker.bootstrap, 30) as connection, Connection(broker.bootstrap, 30) as another:
        topic = create_topic(connection, topic_name())
        wait_for(lambda: coordinator_error(connection, "large") == 0, 60, "a coordinator")
        wait_for(lambda: commit(another, "small", topic, 0) == 0, 60, "a commit")
        fields = {
            "group_id": "large", "session_timeout_ms": 30_000, "rebalance_timeout_ms": 30_000, "member_id": "", "group_instance_id": None,
            "protocol_type": "consumer", "protocols": [{"name": "range", "metadata": b""}],
        }  # fmt: skip
        member = connection.ask("JoinGroup", 5, **fields).member_id
        for offset in range(1, 6):
            joined = connection.ask("JoinGroup", 5, **(fields | {"member_id": member}))
            assert joined.error_code == 0
            assignments = [{"member_id": member, "assignment": bytes(2 << 20)}]
            correlation = connection.send(
                "SyncGroup", 3, group_id="large", generation_id=joined.generation_id, member_id=member, group_instance_id=None,
                assignments=assignments,
            )  # fmt: skip
            assert commit(another, "small", topic, offset) == 0
            assert connection.receive("SyncGroup", 3, correlation).error_code == UNKNOWN_SERVER_ERROR
            assert committed(another, "small", topic) == (0, offset)


def test_coordinators_topics_keep_their_number_of_partitions(request, own_broker, topic_name):
    if request.config.getoption("--kafka"):
        pytest.skip("Apache Kafka adds them, and loses offsets at its next start")
    broker = own_broker({"offsets.topic.num.partitions": "4"})
    broker.start()
    with Connection(broker.bootstrap, 30) as connection:
        topic = create_topic(connection, topic_name())
        wait_for(lambda: coordinator_error(connection, "group") == 0, 60, "a coordinator")
        groups = [f"group-{number}" for number in range(20)]
        for group in groups:
            wait_for(lambda group=group: commit(connection, group, topic, 7) == 0, 60, "a commit")
        wanted = [{"name": name, "count": 8, "assignments": None} for name in (OFFSETS, topic)]
        answer = connection.ask("CreatePartitions", 1, topics=wanted, timeout_ms=60_000, validate_only=False)
        results = {result.name: result for result in answer.results}
        assert results[OFFSETS].error_code == INVALID_REQUEST and "would not be found" in results[OFFSETS].error_message
        assert results[topic].error_code == 0
        assert {committed(connection, group, topic) for group in groups} == {(0, 7)}
