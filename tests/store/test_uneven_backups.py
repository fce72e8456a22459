"""Three brokers, of which one cannot upload: what the status advises, and what a restore says of an exactly-once copier."""

import json
import re
import sys
import time
from collections import Counter
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lib.backups import LAG, lose_volume, run, wait_for_tail
from lib.broker import REPOSITORY, wait_for
from lib.health import status
from lib.metrics import samples
from lib.mirror import records
from lib.object_store import Bucket
from lib.process import Process
from lib.production import Deployment, WithVariables, deployed

PARTITIONS = 6
SETTINGS = {
    "hanzo.backup.continuous": "true",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
    "broker.session.timeout.ms": "60000",
}


@pytest.fixture
def link(minio, bucket):
    """Broker 3's own way to the bucket."""
    link = Bucket(minio, bucket.name, "stream", None)
    yield link
    link.stop()


@pytest.fixture
def cluster(tmp_path, bucket, link):
    with deployed(Deployment(tmp_path, 3, SETTINGS | bucket.settings(), WithVariables)) as cluster:
        cluster.brokers[3].settings |= link.settings()
        cluster.start()
        # A record and its copy have different leaders. With the same one, a backup that is behind lacks both.
        for topic, replicas in {"usage": "1:2:3,2:3:1,3:1:2", "billing": "2:3:1,3:1:2,1:2:3"}.items():
            cluster.command("kafka-topics", "--create", "--topic", topic, "--replica-assignment", f"{replicas},{replicas}")
        wait_for_tail(cluster)
        yield cluster


def wrongly_billed(cluster: Deployment, *flags: str) -> int:
    """Restores a clone, and counts the records that its copier would skip or repeat."""
    lose_volume(*cluster.brokers.values())
    run(cluster.brokers[1], "restore", "--clone", *flags)
    cluster.brokers[1].start()

    billed = Counter(record[0] for record in records(cluster, "billing"))
    with closing(Consumer(cluster.client(broker=1) | {"group.id": "billing", "log_level": 0})) as consumer:
        offsets = consumer.committed([TopicPartition("usage", index) for index in range(PARTITIONS)], 60)
    return sum(abs(max(committed.offset, 0) - billed[committed.partition]) for committed in offsets)


def test_stopping_the_broker_is_advised_only_if_the_others_can_take_over(cluster, link):
    link.stop()
    wait_for(lambda: "are in sync: stop broker 3" in str(status(cluster)["problems"]), 120, lambda: status(cluster), every=0.5)

    cluster.create_topic("strict", replicas=3, config={"min.insync.replicas": "3"})
    problems = str(status(cluster)["problems"])
    assert "store-unavailable" in problems
    assert "stop broker" not in problems


@pytest.mark.timeout(400)
def test_a_restore_names_what_was_active_between_the_ends_of_the_backups(cluster, link, tmp_path, long_run):
    producer = Producer(cluster.client() | {"log_level": 0})

    def produce_until(condition) -> None:
        while not condition():
            for partition in range(PARTITIONS):
                producer.produce("usage", b"tokens", partition=partition)
            time.sleep(0.05)

    def has_billed(count: float) -> bool:
        return sum(samples(cluster.scrape(), "kafka_topic_messages_in_total", topic="billing")) > count

    copier = [sys.executable, "-I", REPOSITORY / "tests/lib/copier.py", json.dumps(cluster.client()), "usage", "billing", "biller-1"]
    with Process(copier, tmp_path / "copier.log"):
        produce_until(lambda: has_billed(300))
        wait_for_tail(cluster)
        produce_until(lambda: has_billed(600))
        link.stop()
        produce_until(lambda: min(samples(cluster.scrape(3), LAG)) > (16 if long_run else 5) + max(samples(cluster.scrape(1), LAG)))
        lose_volume(*cluster.brokers.values())

    report = run(cluster.brokers[1], "restore", "--dry-run")
    assert "\n  transactional ids: biller-1\n  topics: billing\n  groups: billing\n" in report
    [at] = re.findall(r"--at (\S+) narrows .* discards", report)
    narrowed = run(cluster.brokers[1], "restore", "--dry-run", "--at", at)
    before, after = (float(re.findall(r"end (\S+) s apart", text)[0]) for text in (report, narrowed))
    assert after < before

    if long_run:
        plain, with_at = wrongly_billed(cluster), wrongly_billed(cluster, "--at", at)
        print(f"{report}\n{before} s apart: {plain} records skipped or repeated; with --at, {after} s: {with_at}")
        assert with_at < plain
