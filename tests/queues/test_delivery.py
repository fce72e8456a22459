"""Locks, backoff, gaps and limits of share partitions, with the differences from Apache Kafka that docs/queues.md lists."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer

from lib.backups import NOT_CONTINUOUS
from lib.batch import Batch
from lib.broker import wait_for
from lib.console import console_of
from lib.metrics import metric
from lib.object_store import Directory
from lib.produce import delete_records
from lib.production import OneNode, deployed
from lib.queues import (
    ACCEPT,
    LOCK,
    REJECT,
    RELEASE,
    RENEW,
    SETTINGS,
    TAKES_DEAD_LETTERS,
    acquired,
    dead_letters_to,
    error_of,
    queues_of,
    rows,
)
from lib.router import SECONDS
from lib.tiered import first_local_offset

one_node = pytest.mark.parametrize("deployment", ["one_node"], indirect=True)
in_cluster = pytest.mark.parametrize("deployment", ["production"], indirect=True)
# Longer than the timeout of the connection: a fetch that is not woken fails its test.
FOR_EVER_MS = 600_000


def test_one_slow_record_stops_no_other(deployment, make_queue):
    queue = make_queue({"share.partition.max.record.locks": "100"})
    queue.produce(*[50] * 8)
    slow, fast = queue.member(), queue.member()
    assert slow.take(1) == [(0, 0, 1)]
    for first in (1, 100, 199, 298):
        assert fast.take() == [(first, first + 98, 1)]
        assert acquired(fast.fetch()) == []
        fast.settle((first, first + 98, ACCEPT))
    assert queue.offsets() == {0: (0, 4)}

    row = {"topic": queue.topic, "partition": 0, "locked": 1, "waiting": 0, "archiving": 0, "oldest_locked_offset": 0, "holder": slow.name}
    row["dead_letter_error"] = None
    # Both leave out a broker that responds late.
    describe, api = ("groups", "describe", queue.name), console_of(deployment).at(1).api()
    assert wait_for(lambda: json.loads(deployment.command(*describe, "--output", "json"))[0].get("in_flight"), SECONDS, "a lock") == [row]
    wait_for(lambda: slow.name in deployment.command(*describe), SECONDS, "the holder is shown")
    assert wait_for(lambda: api.ask("GET", f"/groups/{queue.name}")[1].get("in_flight"), SECONDS, "the console has a lock") == [row]
    assert metric(deployment.scrape(), "hanzo_share_locked_records", group=queue.name) == 1
    slow.settle((0, 0, ACCEPT))
    assert queue.offsets() == {0: (397, 3)}


@one_node
def test_a_waiting_fetch_wakes_for_new_released_and_expired_records(make_queue):
    queue = make_queue()
    first, second, third = (queue.member() for _ in range(3))
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(first.fetch, max_wait_ms=FOR_EVER_MS)
        queue.produce(1)
        assert acquired(waiting.result()) == [(0, 0, 1)]
        waiting = pool.submit(second.fetch, max_wait_ms=FOR_EVER_MS)
        first.settle((0, 0, RELEASE))
        assert acquired(waiting.result()) == [(0, 0, 2)]
    # A renewal restarts the lock with the current duration.
    queue.configure({LOCK: "1000"})
    assert second.acknowledge((0, 0, RENEW), is_renew_ack=True).acquisition_lock_timeout_ms == 1000
    queue.configure({LOCK: "600000"})
    assert acquired(third.fetch(max_wait_ms=FOR_EVER_MS)) == [(0, 0, 3)]
    assert error_of(second.acknowledge((0, 0, ACCEPT))) == "INVALID_RECORD_STATE"
    third.settle((0, 0, ACCEPT))
    assert error_of(second.acknowledge((0, 0, ACCEPT))) == "INVALID_RECORD_STATE", "a second acceptance is confirmed"


@one_node
def test_batch_size_splits_what_is_acquired_between_batches(make_queue):
    queue = make_queue()
    queue.produce(2, 2, 5, 1, 1)
    assert acquired(queue.member().await_records(batch_size=3)) == [(0, 3, 1), (4, 8, 1), (9, 10, 1)]


@one_node
def test_min_bytes(make_queue):
    queue = make_queue()
    member = queue.member()
    queue.produce(1)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(member.fetch, max_wait_ms=FOR_EVER_MS, min_bytes=1000)
        queue.produce(1, 100)
        assert acquired(waiting.result()) == [(0, 101, 1)]
    queue.produce(1)
    assert acquired(member.fetch(max_wait_ms=50, min_bytes=1000)) == [(102, 102, 1)]


@one_node
def test_the_backoff_doubles_and_holds_up_no_other_record(deployment, make_queue):
    queue = make_queue({"hanzo.share.retry.backoff.ms": "100"})
    queue.produce(1)
    member = queue.member()
    member.take()
    for count, seconds in ((2, 0.1), (3, 0.2), (4, 0.4)):
        released = time.monotonic()
        assert acquired(member.fetch((0, 0, RELEASE), max_wait_ms=FOR_EVER_MS)) == [(0, 0, count)]
        assert time.monotonic() - released >= seconds
    queue.configure({"hanzo.share.retry.backoff.ms": "600000"})
    member.settle((0, 0, RELEASE))
    queue.produce(1)
    assert member.take() == [(1, 1, 1)]
    assert metric(deployment.scrape(), "hanzo_share_waiting_records", group=queue.name) == 1
    assert "must not be above" in queue.alter({"hanzo.share.retry.backoff.max.ms": "5"}).error_message


@one_node
def test_by_duration_and_deleted_records(make_queue):
    queue = make_queue({"share.auto.offset.reset": "by_duration:P1DT1H"})
    queue.produce(*(Batch([b"task"] * 10, timestamp_ms=int((time.time() - hours * 3600) * 1000)) for hours in (26, 24.5, 0)))
    member = queue.member()
    assert member.take(2) == [(10, 11, 1)]
    member.settle((11, 11, RELEASE))
    assert delete_records(member.connection, queue.topic, 22) == (0, 22)
    assert member.take() == [(22, 29, 1)]
    member.settle((10, 10, ACCEPT), (22, 29, ACCEPT))
    assert queue.offsets() == {0: (30, 0)}


@pytest.mark.parametrize(("level", "expected"), [("read_committed", [2]), ("read_uncommitted", [0, 2, 4])])
def test_markers_and_aborted_records_are_finished_by_the_broker(deployment, make_queue, level, expected):
    queue = make_queue({"share.isolation.level": level})
    producer = Producer(deployment.client() | {"transactional.id": queue.topic})
    producer.init_transactions(SECONDS)
    for end in (producer.abort_transaction, producer.commit_transaction, producer.abort_transaction):
        producer.begin_transaction()
        producer.produce(queue.topic, b"task")
        assert producer.flush(SECONDS) == 0
        end(SECONDS)
    member, delivered = queue.member(), []

    def is_finished() -> bool:
        for first, last, _ in acquired(member.fetch()):
            delivered.extend(range(first, last + 1))
            member.settle((first, last, ACCEPT))
        return queue.offsets() == {0: (6, 0)}

    wait_for(is_finished, SECONDS, "the start offset is at the log end")
    assert delivered == expected


def test_a_reset_reaches_the_leader(make_queue):
    queue = make_queue()
    queue.produce(10)
    member = queue.member()
    member.take()
    member.settle((0, 7, ACCEPT))
    assert queue.reset({0: 5}).error_code == 0
    assert error_of(member.acknowledge((8, 9, ACCEPT))) != "NONE"
    assert member.take() == [(5, 9, 1)]


@in_cluster
def test_lost_state_begins_again_at_the_log_start(make_queue):
    queue = make_queue()
    queue.produce(5)
    queue.reset({0: 3})
    assert queue.state("DeleteShareGroupState").error_code == 0
    assert queue.member().take() == [(0, 4, 1)]


@in_cluster
def test_another_broker_names_the_leader(deployment, make_queue):
    queue = make_queue()
    member, leader = queue.member(broker=1), deployment.leader_of(queue.topic)
    for response in (member.fetch(max_wait_ms=FOR_EVER_MS), member.acknowledge((0, 0, ACCEPT))):
        assert (error_of(response), rows(response)[0].current_leader.leader_id) == ("NOT_LEADER_OR_FOLLOWER", leader)
        assert [node.port for node in response.node_endpoints] == [deployment.brokers[leader].port]


@in_cluster
def test_acls_and_the_fetch_quota(deployment, make_queue):
    queue, user = make_queue(), deployment.new_user()
    queue.produce(Batch([bytes(50_000)]))
    member = queue.member(user=user)
    assert error_of(member.fetch()) == "GROUP_AUTHORIZATION_FAILED"
    deployment.allow(user, "--group", queue.name, "--operation", "Read")
    assert error_of(member.fetch()) == error_of(member.acknowledge((0, 0, ACCEPT))) == "TOPIC_AUTHORIZATION_FAILED"
    deployment.allow(user, "--topic", queue.topic, "--operation", "Read")
    deployment.command("configs", "alter", "--user", user, "--set", "consumer_byte_rate=1000")
    assert member.await_records().throttle_time_ms > 0


def test_limits_of_sessions(tmp_path):
    with deployed(OneNode(tmp_path, SETTINGS | {"group.share.max.share.sessions": "1"})) as node:
        node.start()
        with queues_of(node) as make_queue:
            queue = make_queue()
            first, second = queue.member(), queue.member()
            assert [error_of(member.fetch()) for member in (first, second)] == ["NONE", "SHARE_SESSION_LIMIT_REACHED"]
            first.connection.socket.close()
            wait_for(lambda: error_of(second.fetch()) == "NONE", SECONDS, "the closed connection's session ends")
            for count, error in ((10_001, "INVALID_REQUEST"), (10_000, "SHARE_SESSION_LIMIT_REACHED")):
                partitions = [{"partition_index": 1 + index, "acknowledgement_batches": []} for index in range(count)]
                assert error_of(second.fetch(topics=[{"topic_id": queue.topic_id, "partitions": partitions}])) == error
            assert metric(node.scrape(), "kafka_share_sessions") == 0


def test_a_crash_keeps_the_start_offset_and_what_was_confirmed(tmp_path):
    with deployed(OneNode(tmp_path, SETTINGS)) as node:
        node.start()
        with queues_of(node) as make_queue:
            queue = make_queue({"share.auto.offset.reset": "latest"})
            queue.produce(10)
            member = queue.member()
            wait_for(lambda: not acquired(member.fetch()) and queue.offsets() == {0: (10, 0)}, SECONDS, "the start offset is stored")
            queue.produce(10)
            assert member.take() == [(10, 19, 1)]
            node.kill()
            node.start()
            member = queue.member()
            assert member.take() == [(10, 19, 1)]
            member.settle((12, 13, ACCEPT), (16, 16, RELEASE))
            node.kill()
            node.start()
            assert queue.member().take() == [(10, 11, 1), (14, 15, 1), (16, 16, 2), (17, 19, 1)]


def test_tiered_records_count_no_delivery_while_the_store_fails(tmp_path):
    store = Directory(tmp_path / "store")
    intervals = {"log.retention.check.interval.ms": "100", "remote.log.manager.task.interval.ms": "100"}
    tiering = NOT_CONTINUOUS | intervals | {"remote.log.storage.system.enable": "true"}
    with deployed(OneNode(tmp_path, SETTINGS | store.settings() | tiering)) as node:
        node.start()
        with queues_of(node) as make_queue:
            tiered = {"remote.storage.enable": "true", "local.retention.ms": "1", "segment.bytes": "1048576"}
            queue = make_queue(dead_letters_to(node.create_topic("failed", config=TAKES_DEAD_LETTERS)), topic_config=tiered)
            queue.produce(*(Batch([bytes([number]) * 600_000]) for number in range(3)))
            # No upload may be under way when the directory is moved.
            wait_for(lambda: first_local_offset(node.brokers[1], queue.topic) >= 3, SECONDS, "all records are only in the store")
            store.stop()
            member = queue.member()
            wait_for(lambda: error_of(member.fetch()) == "KAFKA_STORAGE_ERROR", SECONDS, "the failure is reported")
            store.start()
            for offset, count, outcome in ((0, 1, RELEASE), (0, 2, ACCEPT), (1, 1, REJECT), (2, 1, ACCEPT)):
                assert member.take(1) == [(offset, offset, count)]
                member.settle((offset, offset, outcome))
            queue.await_finished()
            assert [letter.value for letter in queue.read_topic("failed")] == [b"\1" * 600_000]
