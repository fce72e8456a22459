"""An OffsetCommit is one batch of the offsets log, and a failed write lets no later batch of a producer pass."""

import pytest

from lib import strace
from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.produce import produce

from .conftest import create_topic
from .test_failed_directory import commit, committed, coordinator_error

INVALID_COMMIT_OFFSET_SIZE, KAFKA_STORAGE_ERROR = 28, 56


@pytest.fixture
def broker(request, own_broker):
    if request.config.getoption("--kafka"):
        pytest.skip("about this repository's files")
    broker = own_broker({"offsets.topic.num.partitions": "1", "offsets.topic.segment.bytes": str(1 << 20)})
    broker.start()
    return broker


def test_a_commit_is_stored_in_one_batch_or_rejected(broker, connection, topic_name):
    # Every record repeats the group id.
    topic, group = create_topic(connection, topic_name(), 40), "g" * 30_000
    wait_for(lambda: coordinator_error(connection, group) == 0 and commit(connection, "other", topic, 1) == 0, 60, "a coordinator")

    def commit_many(count: int) -> set[int]:
        row = {"committed_offset": count, "committed_leader_epoch": -1, "committed_metadata": ""}
        topics = [{"name": topic, "partitions": [{"partition_index": index, **row} for index in range(count)]}]
        member = {"generation_id_or_member_epoch": -1, "member_id": "", "group_instance_id": None}
        response = connection.ask("OffsetCommit", 7, group_id=group, topics=topics, **member)
        return {partition.error_code for partition in response.topics[0].partitions}

    assert commit_many(30) == {0}
    (segment,) = broker.data.glob("__consumer_offsets-0/*.log")
    assert [batch.base_offset for batch in read_batches(segment.read_bytes())] == [0, 1]
    assert commit_many(40) == {INVALID_COMMIT_OFFSET_SIZE}
    assert committed(connection, group, topic) == (0, 30)


def test_no_batch_overtakes_one_that_found_no_space(broker, connection, topic_name, tmp_path):
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)
    topic = create_topic(connection, topic_name())
    first, second = (Batch([b"x"], producer_id=7, producer_epoch=0, base_sequence=sequence).encode() for sequence in (0, 1))
    broker.expect_complaint("cannot write records")
    assert produce(connection, topic, Batch([b"x"]).encode()).error_code == 0
    with strace.Injected(broker.pid, tmp_path, "pwritev:error=ENOSPC:when=1+", path=list(broker.data.glob(f"{topic}-0/*.log"))):
        assert produce(connection, topic, first).error_code == KAFKA_STORAGE_ERROR
    assert [produce(connection, topic, records).error_code for records in (second, first, second)] == [KAFKA_STORAGE_ERROR, 0, 0]
