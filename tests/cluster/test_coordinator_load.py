"""The load of an offsets partition ends with the leadership that began it."""

import pytest

from lib.broker import wait_for
from lib.wire import Connection

OFFSETS = "__consumer_offsets"
COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR = 14, 16


def send_commit(connection: Connection, topic: str, offset: int) -> int:
    row = {"partition_index": 0, "committed_offset": offset, "committed_leader_epoch": -1, "committed_metadata": f"commit {offset}"}
    member = {"generation_id_or_member_epoch": -1, "member_id": "", "group_instance_id": None}
    return connection.send("OffsetCommit", 7, group_id="group", topics=[{"name": topic, "partitions": [row]}], **member)


@pytest.mark.timeout(240)
def test_a_broker_that_lost_a_partition_while_loading_it_loads_it_again(own_cluster, topic_name):
    # The frozen broker stays in the ISR.
    patient = {"broker.session.timeout.ms": "120000", "replica.lag.time.max.ms": "120000"}
    cluster = own_cluster(settings={"offsets.topic.num.partitions": "1", **patient})
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1)
    first = cluster.controller()
    loader, lagging = (number for number in cluster.brokers if number != first)

    def connect(number: int) -> Connection:
        return Connection(cluster.brokers[number].bootstrap, timeout=60)

    def elect(number: int) -> None:
        replicas = sorted(cluster.brokers, key=lambda replica: replica != number)
        with connect(first) as connection:
            wanted = [{"name": OFFSETS, "partitions": [{"partition_index": 0, "replicas": replicas}]}]
            assert connection.ask("AlterPartitionReassignments", 0, timeout_ms=30_000, topics=wanted).error_code == 0
            connection.ask("ElectLeaders", 2, election_type=0, topic_partitions=[{"topic": OFFSETS, "partitions": [0]}], timeout_ms=30_000)

    def commit(number: int, offset: int) -> int:
        with connect(number) as connection:
            return connection.receive("OffsetCommit", 7, send_commit(connection, topic, offset)).topics[0].partitions[0].error_code

    def fetch(number: int) -> tuple[int, int]:
        with connect(number) as connection:
            response = connection.ask("OffsetFetch", 5, group_id="group", topics=[{"name": topic, "partition_indexes": [0]}])
        return response.error_code, -1 if response.error_code else response.topics[0].partitions[0].committed_offset

    with connect(first) as connection:
        wait_for(lambda: connection.ask("FindCoordinator", 3, key="group", key_type=0).error_code == 0, 30, "a coordinator")
    cluster.wait_until_in_sync(OFFSETS)
    elect(first)
    wait_for(lambda: commit(first, 1) == 0, 30, "the first commit")

    with cluster.frozen(lagging):
        # The frozen broker's last fetch can still return the first of these.
        for offset in (2, 3, 4):
            with connect(first) as connection:
                send_commit(connection, topic, offset)
                cluster.wait_until_appended(OFFSETS, loader, b"commit %d" % offset)
        elect(loader)
        wait_for(lambda: fetch(loader)[0] == COORDINATOR_LOAD_IN_PROGRESS, 30, "the load waits for the high watermark")
        elect(lagging)
        wait_for(lambda: fetch(loader)[0] == NOT_COORDINATOR, 30, "the loading broker resigns")

    # Once this is committed, the others have truncated their logs, which now end below the offset that the load waited for.
    wait_for(lambda: commit(lagging, 5) == 0, 60, "a commit at the broker with the shorter log")
    elect(loader)
    wait_for(lambda: fetch(loader) == (0, 5), 30, lambda: f"the group is served again: {fetch(loader)}")
    assert commit(loader, 6) == 0
