"""Backups and restores while the store misbehaves and clients keep running (docs/backup.md)."""

import asyncio
import os
import re
import threading
from collections import Counter
from datetime import UTC, datetime

import pytest
from aiokafka import AIOKafkaConsumer
from confluent_kafka import Producer

from lib import archive
from lib.backups import CONTINUOUS, lose_volume, manifests, run, wait_for_backup, wait_for_tail
from lib.broker import wait_for
from lib.console_cluster import api
from lib.metrics import metric
from lib.rehearsal import beside, read
from lib.s3_gateway import UNANSWERED
from lib.workload import spawn

pytestmark = pytest.mark.timeout(300)
ONLY_THE_TAIL = {**CONTINUOUS, "hanzo.backup.interval.ms": "1000000000000"}


def now() -> str:
    return datetime.now(UTC).isoformat(timespec="milliseconds")


def test_an_upload_without_a_response_is_sent_again_before_it_times_out(node_on, bucket):
    node = node_on(bucket, **ONLY_THE_TAIL, **{"hanzo.store.request.timeout.ms": "600000"})
    node.create_topic("orders")
    wait_for_tail(node)
    held = []

    def hold_the_first(request):
        if held or request.method != "PUT" or "/backup/data/" not in request.path:
            return None
        held.append(request.path)
        return UNANSWERED

    bucket.refuse(hold_the_first)
    archive.send(node, "orders", [b"waits"])
    wait_for_tail(node)
    assert bucket.requests.count(("PUT", held[0])) >= 2


@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
def test_a_broker_whose_heartbeat_is_refused_keeps_its_store(node_on, bucket, is_busy):
    node = node_on(bucket, **ONLY_THE_TAIL)
    node.expect_complaint("object store")
    node.create_topic("orders")
    wait_for_tail(node)
    bucket.refuse(lambda request: (403, "AccessDenied") if request.method == "PUT" and "heartbeat" in request.path else None)
    stop = threading.Event()

    def produce() -> None:
        while is_busy and not stop.is_set():
            archive.send(node, "orders", [b"busy"])

    producing = spawn(produce)
    try:
        with beside(node, node.directory / "twin") as twin:
            assert "the cluster is running" in run(twin.brokers[1], "restore", status=2)
    finally:
        stop.set()
    producing.result()


def test_a_forced_restore_has_all_that_was_stored_before_it_took_the_store(node_on, bucket):
    node = node_on(bucket, **ONLY_THE_TAIL)
    node.expect_complaint("object store")
    archive.send(node, node.create_topic("orders"), [b"early"])
    wait_for_tail(node)
    has_planned, may_go_on = threading.Event(), threading.Event()

    def hold_the_owner(request):
        if request.method == "PUT" and request.path.endswith("/cluster") and not may_go_on.is_set():
            has_planned.set()
            return UNANSWERED
        return None

    bucket.refuse(hold_the_owner)
    with beside(node, node.directory / "twin") as twin:
        restoring = spawn(run, twin.brokers[1], "restore", "--force")
        assert has_planned.wait(60)
        archive.send(node, "orders", [b"late"])
        wait_for_tail(node)
        may_go_on.set()
        restoring.result()
        twin.start()
        assert read(twin, "orders") == [b"early", b"late"]


def test_expiry_keeps_up_while_deletions_fail(node_on, bucket):
    node = node_on(bucket, **ONLY_THE_TAIL | {"hanzo.backup.retention.ms": "0", "hanzo.backup.continuous.interval.ms": "50"})
    node.create_topic("orders")
    producer = Producer({**node.client(), "log_level": 0})

    def has_long_tail() -> bool:
        producer.produce("orders", b"one more object")
        assert producer.flush(60) == 0
        return sum(method == "PUT" and "/backup/data/" in path for method, path in bucket.requests) > 110

    wait_for(has_long_tail, 120, "the tail has many objects", every=0.03)
    refused = Counter()

    def fail_some(request):
        if request.method != "DELETE" or "/backup/" not in request.path:
            return None
        refused["all"] += 1
        is_refused = refused["all"] % 10 == 0 and not refused[request.path]
        refused[request.path] += is_refused
        return (503, "SlowDown") if is_refused else None

    bucket.refuse(fail_some)
    for _ in range(3):
        archive.send(node, "orders", [b"a change"])
        node.command("backup", "now")
    wait_for(lambda: len(bucket.keys("backup/data/")) < 15, 60, "the tail has expired, without another backup")
    assert refused["all"] > 100


def test_a_time_within_an_outage_gets_a_warning_and_the_next_point(node_on, directory):
    node = node_on(directory, **ONLY_THE_TAIL)
    node.expect_complaint("object store")
    broker = node.brokers[1]
    archive.send(node, node.create_topic("orders"), [b"before"])
    wait_for_tail(node)
    directory.stop()
    archive.send(node, "orders", [b"first of the outage"])
    wait_for(lambda: metric(node.scrape(), "hanzo_backup_lag_seconds") > 3, 60, "the outage lasts")
    archive.send(node, "orders", [b"second"])
    asked = now()
    directory.start()
    wait_for_tail(node)
    assert "before the time that --at names" in node.command("topics", "restore", "orders", "--as", "x", "--at", asked, "--dry-run")
    lose_volume(broker)
    report = run(broker, "restore", "--dry-run", "--at", asked)
    assert "older than asked for" in report, report
    following = re.search(r"warning: this is the state of .*; the next point is (\S+)", report)[1]
    assert "warning" not in run(broker, "restore", "--clone", "--at", following)
    node.start()
    assert read(node, "orders") == [b"before", b"first of the outage", b"second"]


def test_a_tail_that_exceeds_the_memory_is_downloaded_once(node_on, bucket):
    node = node_on(bucket, **ONLY_THE_TAIL)
    node.create_topic("orders", 8)
    wait_for_tail(node)
    value = os.urandom(100_000)
    for _ in range(16):
        archive.send(node, "orders", [{"value": value, "partition": number % 8} for number in range(100)])
    wait_for_tail(node)
    lose_volume(node.brokers[1])
    stored, earlier = bucket.sizes("backup/data/"), len(bucket.requests)
    assert sum(stored.values()) > 150_000_000
    run(node.brokers[1], "restore", "--clone", "--at", now())
    reads = Counter(path.partition("/stream/")[2] for method, path in bucket.requests[earlier:] if method == "GET")
    with_records = [key for key, size in stored.items() if size > len(value)]
    # One of them may have the newest metadata too.
    assert 0 <= sum(reads[key] for key in with_records) - len(with_records) <= 1
    node.start()
    assert read(node, "orders") == [value] * 16 * 13


def test_an_aiokafka_group_that_runs_through_a_restore_skips_nothing(node_on, directory):
    node = node_on(directory, **ONLY_THE_TAIL, **{"group.initial.rebalance.delay.ms": "0"})
    node.expect_complaint("object store")
    broker, received, stop = node.brokers[1], [], threading.Event()
    archive.send(node, node.create_topic("orders"), [b"kept"] * 10)

    async def consume() -> None:
        settings = {"group_id": "readers", "auto_offset_reset": "earliest", "auto_commit_interval_ms": 100, "heartbeat_interval_ms": 500}
        async with AIOKafkaConsumer("orders", bootstrap_servers=broker.bootstrap, session_timeout_ms=60_000, **settings) as consumer:
            while not stop.is_set():
                for records in (await consumer.getmany(timeout_ms=100)).values():
                    received.extend(record.value for record in records)

    consuming = spawn(asyncio.run, consume())
    try:
        wait_for(lambda: len(received) == 10, 60, "the group reads")
        wait_for_tail(node)
        directory.stop()
        archive.send(node, "orders", [b"lost"] * 30)
        wait_for(lambda: len(received) == 40, 60, "the group is ahead of the backup")
        lose_volume(broker)
        directory.start()
        run(broker, "restore", "--force")
        # Elsewhere, so that the log is beyond the group's position when it returns.
        new = [f"new {number}".encode() for number in range(50)]
        with beside(node, node.directory / "hidden", with_disk=True) as hidden:
            hidden.start()
            archive.send(hidden, "orders", new)
            hidden.brokers[1].stop()
            lose_volume(broker)
            hidden.brokers[1].data.rename(broker.data)
        node.start()
        wait_for(lambda: set(new) <= set(received), 90, "the group reads every new record")
    finally:
        stop.set()
        consuming.result()


def test_ids_without_a_time_shorten_the_reported_window(node_on, directory):
    node = node_on(directory, **ONLY_THE_TAIL)
    broker = node.brokers[1]
    for topic in ("known", "unknown"):
        node.create_topic(topic)
    node.command("configs", "alter", "--topic", "known", "--set", "hanzo.dedup.id=key")
    for topic in ("known", "unknown"):
        archive.send(node, topic, [{"key": b"id", "value": b"event"}])
    node.command("configs", "alter", "--topic", "unknown", "--set", "hanzo.dedup.id=key")
    wait_for_tail(node)
    lose_volume(broker)
    run(broker, "restore", "--force")
    node.start()
    for topic in ("known", "unknown"):
        archive.send(node, topic, [{"key": b"id", "value": b"event"}])
    assert [len(read(node, topic)) for topic in ("known", "unknown")] == [1, 2]
    known, unknown = (metric(node.scrape(), "hanzo_dedup_window_seconds", topic=topic) for topic in ("known", "unknown"))
    assert unknown < known == 600


def test_if_empty_restores_only_a_lost_volume(node_on, bucket):
    node = node_on(bucket, **CONTINUOUS, **{"hanzo.backup.interval.ms": "3000"})
    broker = node.brokers[1]
    archive.send(node, node.create_topic("orders"), [b"first"])
    wait_for_tail(node)
    with beside(node, node.directory / "twin") as twin:
        assert "the cluster is running" in run(twin.brokers[1], "restore", "--if-empty", status=2)
        elsewhere = ("--set", f"hanzo.store.url={bucket.url}-unused")
        assert "is empty, so this is a new cluster" in run(twin.brokers[1], "restore", "--if-empty", *elsewhere)
        assert "does not exist" in run(twin.brokers[1], "restore", "--if-empty", "--set", "hanzo.store.url=s3://no-such-bucket", status=4)
        voters = ("--set", "controller.quorum.voters=1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3")
        assert "is for a single node" in run(twin.brokers[1], "restore", "--if-empty", *voters, status=2)
    broker.stop()
    earlier = len(bucket.requests)
    assert "has data" in run(broker, "restore", "--if-empty")
    assert bucket.requests[earlier:] == []

    for flags in (["--force"], ["--if-empty"]):
        lose_volume(broker)
        bucket.refuse(lambda request: (403, "AccessDenied") if request.method == "PUT" and "/backup/data/" in request.path else None)
        run(broker, "restore", *flags, status=4)
        bucket.start()
        report = run(broker, "restore", "--if-empty", status=2 if flags == ["--force"] else 0)
        assert ("run that command again" if flags == ["--force"] else "restored; start the broker") in report
    node.start()
    assert read(node, "orders") == [b"first"]
    assert re.search(r"(?m)^note +broker 1 was restored at 20\S+ from the backup of 20", node.command("cluster", "status"))


def test_if_empty_accepts_no_loss(node_on, directory):
    node = node_on(directory, **ONLY_THE_TAIL)
    broker = node.brokers[1]
    node.create_topic("orders")
    for value in (b"first", b"second"):
        node.command("backup", "now")
        archive.send(node, "orders", [value])
        wait_for_tail(node)
    lose_volume(broker)
    [tail] = [key for key in directory.keys("backup/data/") if b"second" in directory.read(key)]
    for key in (tail, manifests(directory)[-1]):
        intact = directory.read(key)
        directory.damage(key)
        report = run(broker, "restore", "--if-empty", status=4)
        assert key in report and "accepts no loss" in report, report
        assert not broker.data.exists()
        directory.write(key, intact)


def test_the_status_and_the_console_show_the_backup(node_on, directory):
    node = node_on(directory, **CONTINUOUS)
    archive.send(node, node.create_topic("orders"), [b"first"])
    node.command("topics", "delete", "orders")
    wait_for_backup(node)
    wait_for_tail(node)
    [line] = [line for line in node.command("cluster", "status").splitlines() if "every record" in line]
    assert line.startswith("backup      broker 1: the object store has every record that is older than ")
    page = api(node, 1).get("/cluster/backups")
    assert [(broker["broker"], broker["lag_ms"] is not None) for broker in page["brokers"]] == [(1, True)]
    assert [(change["topic"], change["cause"]) for change in page["undoable"]] == [("orders", "deletion")]
    assert page["checkpoints"] and page["missing"] == []

    node.brokers[1].settings |= {"hanzo.backup.continuous": "false", "hanzo.backup.interval.ms": "0"}
    node.brokers[1].restart()
    assert re.search("(?m)^backup      off: ", node.command("cluster", "status"))
