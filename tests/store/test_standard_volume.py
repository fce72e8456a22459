"""The shipped catalog and manifests on a small file system: the volume does not fill, and analytics cannot stop billing.

The scale is 1:1024. A segment has at least 1 MiB, so the partitions are 256 times smaller, and a quarter as many.
"""

import base64
import json
import math
import os
import zlib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import pytest
import yaml
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from lib import small_disk
from lib.backups import lose_volume, run, wait_for_tail
from lib.broker import WithVariables, wait_for
from lib.catalog import CATALOG
from lib.events import Event, Generator
from lib.health import status
from lib.manifests import KUBERNETES, environment
from lib.production import Deployment, deployed
from lib.vitals import MIB

pytestmark = pytest.mark.timeout(900)

SECONDS = 120
SIZE_SCALE = 256
PARTITION_SCALE = 4
SCALE = SIZE_SCALE * PARTITION_SCALE
ANALYTICS = "events_plugin_ingestion"
PRIORITY = ["llm_usage", "billing_events", "audit_log"]
PADDING_BYTES = 48_000
# What 50 MB/s write between two retention checks.
ROUND_BYTES = 50_000_000 * 300 // SCALE
PRODUCER = {"acks": "all", "enable.idempotence": True, "retries": 3, "compression.type": "lz4", "batch.size": 16384, "linger.ms": 5}
SCALED_DEFAULTS = {
    "log.retention.check.interval.ms": "300",
    "remote.log.manager.task.interval.ms": "100",
    "hanzo.backup.interval.ms": "5000",
    # The metadata log and the file system's blocks do not shrink with the scale.
    "hanzo.disk.reserve.bytes": str(MIB),
    "hanzo.journal.bytes": str(MIB),
    "offsets.topic.num.partitions": "2",
}


def size(text: str) -> int:
    number = text.removesuffix("B")
    return int(number[:-2]) << {"Mi": 20, "Gi": 30}[number[-2:]]


def stateful_set(directory: str) -> dict:
    return yaml.safe_load((KUBERNETES / directory / "stateful-set.yaml").read_text())


def volume_bytes() -> int:
    [claim] = stateful_set("base")["spec"]["volumeClaimTemplates"]
    return size(claim["spec"]["resources"]["requests"]["storage"]) // SCALE


def shipped_settings(brokers: int) -> dict[str, str]:
    parts = ["base", "components/object-store", "components/continuous-backup"]
    if brokers == 3:
        parts.append("components/three-brokers")

    settings = {}
    for part in parts:
        for name, value in environment([stateful_set(part)]).items():
            if name.startswith("KAFKA_CFG_"):
                settings[name.removeprefix("KAFKA_CFG_").lower().replace("_", ".")] = value

    for key in ("node.id", "listeners", "controller.quorum.voters"):
        del settings[key]
    headroom = "hanzo.disk.priority.headroom.bytes"
    return settings | {headroom: str(int(settings[headroom]) // SCALE)}


def scaled_catalog() -> dict:
    catalog = yaml.safe_load(CATALOG.read_text())
    for topic in catalog["topics"].values():
        topic["partitions"] = math.ceil(topic["partitions"] / PARTITION_SCALE)
        topic["config"] = {key: size(value) // SIZE_SCALE for key, value in topic["config"].items()}
        if hold := topic.get("retention_groups"):
            hold["max_bytes"] = size(hold["max_bytes"]) // SIZE_SCALE
        if "archive" in topic:
            topic["archive"]["interval"] = "300ms"
    return catalog


class Standard:
    """The standard's topics on a cluster, a producer for each, and what was acknowledged."""

    def __init__(self, cluster: Deployment, directory: Path):
        catalog = scaled_catalog()
        (directory / "topics.yaml").write_text(yaml.safe_dump(catalog))
        (directory / "schemas").symlink_to(CATALOG.parent / "schemas")
        cluster.command("apply", directory / "topics.yaml", "--only", "schemas,topics", "--registry", cluster.registry_url())

        self.cluster = cluster
        self.topics = catalog["topics"]
        self.partitions = [(name, index) for name, topic in self.topics.items() for index in range(topic["partitions"])]
        self.producers = {name: Producer({**cluster.client(), **PRODUCER, "log_level": 0}) for name in self.topics}
        self.events = Generator(seed=1)
        self.acknowledged = {}
        self.refused = set()

    def send(self, events: Iterable[Event], padding_bytes: int = PADDING_BYTES) -> list[str]:
        """Returns the errors."""
        errors = []

        def on_delivery(error, message) -> None:
            if error:
                errors.append(f"{message.topic()}: {error.name()}")
                self.refused.add(zlib.crc32(message.value()))
            else:
                self.acknowledged[message.topic(), message.partition(), message.offset()] = zlib.crc32(message.value())

        for event in events:
            value = json.loads(event.value)
            value["data"]["padding"] = base64.b64encode(os.urandom(padding_bytes * 3 // 4)).decode()
            self.producers[event.topic].produce(event.topic, json.dumps(value).encode(), event.key, on_delivery=on_delivery)
        for producer in self.producers.values():
            assert producer.flush(SECONDS) == 0
        return errors

    def oversized_logs(self) -> list[str]:
        """The replicas that have more than their local retention and one segment."""
        found = []
        for broker in self.cluster.brokers.values():
            for name, index in self.partitions:
                log, total = broker.data / f"{name}-{index}", 0
                for segment in log.glob("*.log"):
                    with suppress(FileNotFoundError):
                        total += segment.stat().st_size
                config = self.topics[name]["config"]
                if total > config["local.retention.bytes"] + config["segment.bytes"]:
                    found.append(f"{log}: {total}")
        return found

    def pass_through(self, total_bytes: int) -> None:
        """Each round waits for retention, because the machine's speed does not follow the scale."""
        for _ in range(math.ceil(total_bytes / ROUND_BYTES)):
            assert self.send(self.events.mixed(ROUND_BYTES // PADDING_BYTES + 1)) == []
            wait_for(lambda: not self.oversized_logs(), SECONDS, lambda: f"local retention: {self.oversized_logs()}", every=0.1)
            # MinIO resets a connection now and then on a loaded machine.
            assert [problem for problem in status(self.cluster)["problems"] if problem["kind"] != "store-unavailable"] == []
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        wait_for(lambda: not status(self.cluster)["problems"], SECONDS, lambda: f"health: {status(self.cluster)['problems']}", every=0.5)

    def assert_replay(self) -> None:
        settings = {"group.id": "replay", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.queue.backoff.ms": 10}
        consumer = Consumer({**self.cluster.client(), **settings, "log_level": 0})
        stored, unfinished = {}, set(self.partitions)
        try:
            consumer.assign([TopicPartition(name, index, OFFSET_BEGINNING) for name, index in self.partitions])
            while unfinished:
                message = consumer.poll(SECONDS)
                assert message is not None, f"no end of {unfinished}"
                if message.error() is None:
                    stored[message.topic(), message.partition(), message.offset()] = zlib.crc32(message.value())
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard((message.topic(), message.partition()))
        finally:
            consumer.close()

        assert not self.acknowledged.items() - stored.items()
        # A record that its producer gave up on may be stored.
        assert {checksum for _, checksum in stored.items() - self.acknowledged.items()} <= self.refused


@pytest.fixture(params=[1, 3], ids=["one broker", "three brokers"])
def cluster(request, bucket, tmp_path):
    if reason := small_disk.why_not():
        pytest.skip(reason)

    settings = SCALED_DEFAULTS | shipped_settings(request.param) | bucket.settings(direct=True)
    with deployed(Deployment(tmp_path, request.param, settings, WithVariables)) as cluster:
        for number, broker in cluster.brokers.items():
            disk = small_disk.SmallDisk(tmp_path / f"disk-{number}", volume_bytes() // MIB)
            request.addfinalizer(disk.remove)
            broker.data = disk.mountpoint / "data"
        cluster.start()
        yield cluster


def test_the_volume_does_not_fill_and_analytics_cannot_stop_billing(cluster, minio, tmp_path):
    def filled_disks() -> int:
        return sum(any(" is full: " in line for line in broker.log_lines()) for broker in cluster.brokers.values())

    def is_analytics_refused() -> bool:
        # While only one of three disks is full, the other brokers take over.
        return bool(standard.send(events.many(ANALYTICS, 8))) and 2 * filled_disks() > len(cluster.brokers)

    standard = Standard(cluster, tmp_path)
    events = standard.events

    standard.pass_through(10 * volume_bytes())
    assert filled_disks() == 0
    standard.assert_replay()

    minio.stop()
    try:
        for _ in range(3):
            wait_for(is_analytics_refused, SECONDS, "analytics is refused", every=0)
            assert standard.send([event for topic in PRIORITY for event in events.many(topic, 20)], padding_bytes=0) == []
        assert any("full" in problem["kind"] for problem in status(cluster)["problems"])
    finally:
        minio.start()

    wait_for(lambda: not standard.oversized_logs(), SECONDS, "the backlog is uploaded", every=0.1)
    standard.wait_until_healthy()
    standard.pass_through(ROUND_BYTES)

    wait_for_tail(cluster)
    lose_volume(*cluster.brokers.values())
    run(cluster.brokers[1], "restore", "--force")
    cluster.start(1)
    if len(cluster.brokers) == 3:
        cluster.start(2, 3)
        cluster.command("cluster", "reassign", "--replication-factor", "3")
    standard.wait_until_healthy()
    standard.pass_through(ROUND_BYTES)
    standard.assert_replay()
