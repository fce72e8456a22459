"""The status says what fills a disk, its commands work, and topics that fit get no note."""

import time
from contextlib import ExitStack

import pytest

from lib.backups import NOT_CONTINUOUS
from lib.batch import Batch
from lib.broker import wait_for
from lib.health import status
from lib.metrics import metric, samples
from lib.produce import produce
from lib.production import OneNode, deployed
from lib.small_disk import SmallDisk, why_not

pytestmark = pytest.mark.skipif(why_not() is not None, reason=why_not() or "")

MIB = 1 << 20
SECONDS = 60
TIERED = {"remote.storage.enable": "true", "segment.bytes": str(4 * MIB), "local.retention.bytes": str(4 * MIB)}


@pytest.fixture
def start(tmp_path):
    """Starts a node on a disk of 128 MiB. `dirs` log directories share it."""
    with ExitStack() as stack:

        def started(name: str, has_store: bool = True, dirs: int = 1) -> tuple[OneNode, SmallDisk]:
            disk = SmallDisk(tmp_path / name, 128)
            stack.callback(disk.remove)
            settings = {
                "log.retention.check.interval.ms": "500",
                "offsets.topic.num.partitions": "1",
                "hanzo.disk.reserve.bytes": str(8 * MIB),
                "hanzo.disk.priority.headroom.bytes": str(16 * MIB),
                "hanzo.disk.priority.topics": "billing,audit",
            }
            if has_store:
                store = tmp_path / name / "store"
                store.mkdir()
                settings |= NOT_CONTINUOUS | {"hanzo.store.url": store.as_uri(), "remote.log.storage.system.enable": "true"}
            node = stack.enter_context(deployed(OneNode(tmp_path / name, settings)))
            node.brokers[1].data = ",".join(str(disk.mountpoint / f"data-{number}") for number in range(dirs))
            node.start()
            return node, disk

        yield started


def messages(node: OneNode, kind: str) -> dict[str, str]:
    found = status(node)
    return {one["name"]: one["message"] for one in found["problems"] + found["notes"] if one["kind"] == kind}


def send(node: OneNode, topic: str, size: int = 1, seconds_ago: int = 0) -> None:
    batch = Batch([b"x" * size], timestamp_ms=int(time.time() - seconds_ago) * 1000)
    with node.connect() as connection:
        assert produce(connection, topic, batch.encode()).error_code == 0


def follow_advice(node: OneNode, message: str) -> None:
    node.command(*message.rpartition(": hanzo-stream ")[2].split())


def check_notes_and_advice(node: OneNode, kind: str, topics: set[str]) -> None:
    found = wait_for(lambda: messages(node, kind), SECONDS, kind)
    assert set(found) == topics
    node.command("cluster", "status", "--wait")

    for message in found.values():
        follow_advice(node, message)
    assert messages(node, kind) == {}


@pytest.mark.parametrize("has_store", [False, True], ids=["local", "store"])
def test_a_size_limit_beyond_the_disk_is_noted(start, has_store):
    node, _ = start("node", has_store)
    limit = {"retention.bytes": str(40 * MIB)}
    node.create_topic("large", 4, config=limit)
    node.create_topic("fits", 2, config=limit)
    node.create_topic("compacted", 4, config=limit | {"cleanup.policy": "compact"})
    if has_store:
        node.create_topic("tiered", 4, config=limit | TIERED)
        node.create_topic("tiered-by-time", 4, config=limit | {"remote.storage.enable": "true", "local.retention.ms": "60000"})

    check_notes_and_advice(node, "retention-exceeds-disk", {"large"})


def test_a_retention_without_closed_segments_is_noted(start):
    node, _ = start("node")
    hour = {"retention.ms": "3600000"}
    for topic, config in {"by-time": {}, "by-size": {"retention.bytes": str(MIB)}, "default": {}, "tiered": TIERED}.items():
        node.create_topic(topic, config=config)
        send(node, topic, seconds_ago=5 * 3600)
        for _ in range(5):
            send(node, topic, MIB // 2)
    node.command("configs", "alter", "--topic", "by-time", "--set", "retention.ms=1h", "--yes")
    send(node, node.create_topic("young", config=hour))

    check_notes_and_advice(node, "segments-do-not-roll", {"by-time", "by-size"})
    for _ in range(3):
        send(node, "by-size", MIB // 2)
    wait_for(lambda: metric(node.scrape(), "kafka_log_start_offset", topic="by-size") > 0, SECONDS, "retention deletes")
    wait_for(lambda: metric(node.scrape(), "kafka_log_segments", topic="by-time") > 1, SECONDS, "the segment rolls")


def test_a_full_disk_names_the_topics_that_still_work(start):
    node, disk = start("node", has_store=False)
    assert metric(node.scrape(), "hanzo_disk_reserve_bytes") == 24 * MIB
    node.create_topic("too-large", config={"retention.bytes": str(1024 * MIB)})
    send(node, "too-large", 1000)

    (disk.mountpoint / "first").write_bytes(bytes(disk.free_bytes() - 20 * MIB))
    [message] = wait_for(lambda: messages(node, "full-log-directory"), SECONDS, "the problem").values()
    assert "priority topics still work" in message
    assert message.endswith(": billing, audit")
    wait_for(lambda: samples(node.scrape(), "hanzo_log_directory_full") == [1], SECONDS, "the alert's gauge")
    [advice] = wait_for(lambda: messages(node, "retention-exceeds-disk"), SECONDS, "the note").values()
    assert "may free nothing while the disk is full" in advice

    (disk.mountpoint / "second").write_bytes(bytes(disk.free_bytes() - 6 * MIB))
    [message] = wait_for(lambda: messages(node, "full-log-directory"), SECONDS, "the problem").values()
    assert "still work" not in message


@pytest.mark.timeout(300)
def test_trends_name_a_runaway_topic_and_spare_a_tiered_one_and_its_archive(start):
    """One test, because a trend takes a minute. The healthy node starts first, so it has its trends when the other has."""
    healthy, _ = start("healthy", dirs=2)
    filling, _ = start("filling")
    archived = {"hanzo.archive": "jsonl", "hanzo.archive.interval.ms": "3600000"}
    for node in (healthy, filling):
        node.create_topic("tiered", config=TIERED | archived | {"local.retention.bytes": str(24 * MIB)})
    filling.create_topic("runaway")
    healthy.command("groups", "reset-offsets", "stopped", "--topic", "tiered", "--to-earliest", "--execute")

    def forecasts() -> dict[str, str]:
        for node in (healthy, filling):
            send(node, "tiered", 120_000, seconds_ago=180)
        send(filling, "runaway", 80_000)
        return messages(filling, "filling-log-directory")

    [message] = wait_for(forecasts, 180, "the forecast", every=1).values()
    assert "topic runaway has" in message
    assert set(wait_for(lambda: messages(healthy, "group-falling-behind"), SECONDS, "the stopped group")) == {"stopped"}
    assert metric(healthy.scrape(), "kafka_consumer_lag", group="hanzo-archive") > 0
    assert messages(healthy, "filling-log-directory") == {}

    assert "--topic=runaway --set remote.storage.enable=true" in message
    follow_advice(filling, message)
