"""With a continuous backup, a lost volume costs only the age that the broker has reported (docs/backup.md)."""

import gzip
import json
import random
import re
import sys
import threading
import time
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from lib import archive
from lib.backups import CONTINUOUS, LAG, lose_volume, manifests, run, wait_for_backup, wait_for_tail
from lib.broker import wait_for
from lib.clock import Clock
from lib.events import Generator
from lib.health import status
from lib.metrics import metric
from lib.process import Process
from lib.production import Deployment
from lib.rehearsal import beside, fill, read
from lib.s3_gateway import TRANSIENT_ERRORS
from lib.workload import spawn

pytestmark = pytest.mark.timeout(300)
PARTITIONS = 4
ONLY_THE_TAIL = {**CONTINUOUS, "hanzo.backup.interval.ms": "1000000000000"}
UPLOADED = "hanzo_backup_uploaded_bytes_total"


def produce_usage(deployment: Deployment, acknowledged: list, stop: threading.Event) -> None:
    """Notes the time, partition, offset and value of each acknowledgement."""

    def note(error, message) -> None:
        if error is None:
            acknowledged.append((time.monotonic(), message.partition(), message.offset(), message.value()))

    producer = Producer({**deployment.client(), "enable.idempotence": True, "compression.type": "lz4", "log_level": 0})
    events = Generator(59)
    while not stop.is_set():
        event = events.of("llm_usage")
        producer.produce("llm_usage", event.value, event.key, on_delivery=note)
        producer.poll(0.002)
    producer.purge()


def read_all(deployment: Deployment, topic: str) -> list[dict[int, bytes]]:
    """The committed values of each partition, by offset."""
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10, "log_level": 0}
    found: list[dict[int, bytes]] = [{} for _ in range(PARTITIONS)]
    with closing(Consumer(deployment.client(broker=1) | settings)) as consumer:
        consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in range(PARTITIONS)])
        unfinished = set(range(PARTITIONS))
        while unfinished:
            message = consumer.poll(90)
            assert message is not None, f"{topic} {unfinished} are not read to their end"
            if message.error() is None:
                found[message.partition()][message.offset()] = message.value()
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unfinished.discard(message.partition())
    return found


def commits(deployment: Deployment) -> list[int]:
    with closing(Consumer({**deployment.client(broker=1), "group.id": "billing_events", "log_level": 0})) as consumer:
        partitions = [TopicPartition("llm_usage", number) for number in range(PARTITIONS)]
        return [max(found.offset, 0) for found in consumer.committed(partitions, timeout=90)]


def test_volumes_are_lost_under_load_while_requests_fail(own_deployment, bucket, tmp_path):
    settings = {**CONTINUOUS, **bucket.settings(), "hanzo.backup.interval.ms": "2000", "group.initial.rebalance.delay.ms": "0"}
    deployment, acknowledged, stop = own_deployment(settings), [], threading.Event()
    deployment.start()
    bucket.refuse(lambda _: random.choice(TRANSIENT_ERRORS) if random.random() < 0.02 else None)
    for topic in ("llm_usage", "billing_events"):
        deployment.create_topic(topic, PARTITIONS)
    producing = spawn(produce_usage, deployment, acknowledged, stop)
    program = [sys.executable, "-I", Path(__file__).parents[1] / "lib/copier.py"]
    aggregator = Process([*program, json.dumps(deployment.client()), "llm_usage", "billing_events", "billing-agg-0"], tmp_path / "copier")
    try:
        aggregator.wait_until(lambda: any(commits(deployment)), 120, "the aggregator commits")
        wait_for_tail(deployment)
        moment = len(acknowledged) + random.randrange(1000)
        wait_for(lambda: len(acknowledged) >= moment, 120, "the producer goes on")
        covered_until = min(time.monotonic() - metric(deployment.scrape(number), LAG) for number in deployment.running())
        lose_volume(*deployment.brokers.values())
    finally:
        stop.set()
        aggregator.kill()
    producing.result()

    assert "empty topics       none" in run(deployment.brokers[1], "restore")
    deployment.brokers[1].start()
    usage, bills, positions = read_all(deployment, "llm_usage"), read_all(deployment, "billing_events"), commits(deployment)
    promised = [(partition, offset, value) for when, partition, offset, value in acknowledged if when < covered_until]
    assert promised and [record for record in promised if usage[record[0]].get(record[1]) != record[2]] == []
    assert any(positions) and all(position <= len(values) for position, values in zip(positions, usage, strict=True))
    assert [list(values.values()) for values in bills] == [list(it.values())[:end] for it, end in zip(usage, positions, strict=True)]


def test_a_restored_node_uploads_nothing_again_and_can_be_lost_again(node_on, bucket):
    node = node_on(bucket, **{"remote.log.storage.system.enable": "false"})
    broker = node.brokers[1]
    values = fill(node, node.create_topic("orders"), "before it was turned on", 30)
    broker.settings |= ONLY_THE_TAIL
    broker.restart()
    wait_for_tail(node)
    with beside(node, node.directory / "twin") as twin:
        assert "the cluster is running" in run(twin.brokers[1], "restore", status=2)
    for generation in (1, 2):
        lose_volume(broker)
        assert f"generation {generation}" in run(broker, "restore", "--force")
        node.start()
        values += fill(node, "orders", f"generation {generation}", 1)
        wait_for_tail(node)
        assert metric(node.scrape(), UPLOADED) < sum(map(len, values)) / 3
    assert read(node, "orders") == values


def test_an_upload_that_hangs_without_an_error_shows_its_age(node_on, bucket):
    node = node_on(bucket, **ONLY_THE_TAIL)
    node.create_topic("orders")
    wait_for_tail(node)
    bucket.hang()
    archive.send(node, "orders", [b"waits"])
    acknowledged = time.monotonic()
    wait_for(lambda: time.monotonic() - acknowledged < metric(node.scrape(), LAG) > 2, 60, "the lag is the record's age")
    assert metric(node.scrape(), "hanzo_store_errors_total", task="backup") == 0
    [note] = [note["message"] for note in status(node)["notes"] if note["kind"] == "backup"]
    assert float(re.search(r"older than (\S+) s", note)[1]) >= 2
    node.expect_complaint("object store")
    bucket.start()
    wait_for_tail(node)


def test_a_broker_that_has_lost_the_store_reports_no_lag(node_on, directory, tmp_path):
    node = node_on(directory, **CONTINUOUS)
    node.expect_complaint("object store")
    node.create_topic("orders")
    wait_for_tail(node)
    with beside(node, tmp_path / "mistake") as other:
        run(other.brokers[1], "restore", "--force")
    archive.send(node, "orders", [b"in no backup"])
    wait_for(lambda: metric(node.scrape(), LAG) == float("inf"), 60, "the lag is unknown")


def test_a_clone_is_restored_while_backups_expire(node_on, directory, tmp_path):
    node = node_on(directory, **CONTINUOUS, **{"hanzo.backup.retention.ms": "0", "hanzo.backup.interval.ms": "500"})
    node.create_topic("llm_usage", PARTITIONS)
    acknowledged, stop = [], threading.Event()
    producing = spawn(produce_usage, node, acknowledged, stop)
    try:
        for number in range(3):
            wait_for_backup(node)
            before = list(acknowledged)
            wait_for_tail(node)
            with beside(node, tmp_path / f"clone-{number}") as clone:
                run(clone.brokers[1], "restore", "--clone")
                clone.start()
                usage = read_all(clone, "llm_usage")
            assert all(usage[partition][offset] == value for _, partition, offset, value in before)
    finally:
        stop.set()
        producing.result()
    assert before


def test_the_replay_ends_at_a_time_or_before_a_damaged_object(node_on, directory):
    node = node_on(directory, **ONLY_THE_TAIL)
    broker, values, moments = node.brokers[1], [b"first", b"second", b"third"], []
    node.create_topic("orders")
    for value in values:
        archive.send(node, "orders", [value])
        wait_for_tail(node)
        moments.append(datetime.now(UTC).isoformat(timespec="milliseconds"))
    lose_volume(broker)

    def restored(*flags: str) -> tuple[str, list]:
        lose_volume(broker)
        report = run(broker, "restore", "--clone", *flags)
        node.start()
        return report, read(node, "orders")

    assert restored("--at", moments[1])[1] == values[:2]
    [key] = [key for key in directory.keys("backup/data/") if b"second" in directory.read(key)]
    directory.damage(key, directory.read(key).index(b"second"))
    report, records = restored()
    assert records == values[:1] and re.search(f"warning: .*{key}.*ends before it, at 20", report), report
    directory.delete(key)
    report, records = restored()
    assert records == values[:1] and key in report


def test_a_partition_that_neither_the_checkpoint_nor_the_tail_has_is_named(node_on, directory):
    node = node_on(directory, **CONTINUOUS)
    broker = node.brokers[1]
    archive.send(node, node.create_topic("orders"), [b"first", b"second", b"third"])
    wait_for_tail(node)
    wait_for_backup(node)
    lose_volume(broker)
    assert "the backup is intact" in run(broker, "restore", "--dry-run")

    # The entry that a checkpoint writes for a new partition whose log it cannot read, here with no objects in its range.
    key = manifests(directory)[-1]
    manifest = json.loads(gzip.decompress(directory.read(key)))
    [entry] = [entry for entry in manifest["partitions"] if entry["end"] == 3]
    entry |= {"leader_epoch": -1, "end": 0, "pieces": [], "tail": {"chain": manifest["tail"]["chain"], "from": 0, "until": 0}}
    manifest["tail"]["next"] = 1_000_000
    directory.write(key, gzip.compress(json.dumps(manifest).encode()))
    report = run(broker, "restore", "--dry-run", status=5)
    assert "warning: no backup has orders-0" in report and "the backup lacks partitions" in report, report


def test_a_time_is_found_after_a_clock_that_ran_ahead_was_corrected(start_node, directory, tmp_path):
    def back_up(value: bytes) -> int:
        archive.send(node, "orders", [value])
        return json.loads(node.command("backup", "now", "--output", "json"))["timestamp"]

    def at(timestamp: int) -> tuple[str, str]:
        return "--at", datetime.fromtimestamp(timestamp / 1000, UTC).isoformat(timespec="milliseconds")

    clock = Clock(tmp_path)
    node = start_node(directory.settings() | ONLY_THE_TAIL, **clock.variables)
    node.create_topic("orders")
    back_up(b"before")
    clock.shift(600)
    ahead = back_up(b"ahead")
    clock.shift(0)
    corrected = back_up(b"corrected")
    wait_for_tail(node)
    back_up(b"later")
    lose_volume(node.brokers[1])
    assert "is ambiguous" in run(node.brokers[1], "restore", "--dry-run", *at(ahead + 30_000), status=2)
    run(node.brokers[1], "restore", "--force", *at(corrected))
    node.start()
    assert read(node, "orders") == [b"before", b"ahead", b"corrected"]
