"""The remedies under "Disk full" in docs/storage.md, as they are written, and the active segment of a purged log."""

import shlex
import subprocess

import pytest

from lib import small_disk
from lib.backups import SETTINGS
from lib.batch import Batch
from lib.broker import WithVariables, wait_for
from lib.committed import read_committed
from lib.console_cluster import append, place
from lib.manifests import documented
from lib.produce import delete_records, produce
from lib.production import Deployment, deployed
from lib.router import Partition
from lib.small_disk import SmallDisk
from lib.tiered import first_local_offset
from lib.vitals import MIB

SECONDS = 90
KAFKA_STORAGE_ERROR = 56
OUT_OF_ORDER_SEQUENCE_NUMBER = 45
RESERVE = 8 * MIB
VALUE = b"." * 500_000
RETENTION_OFTEN = {"log.retention.check.interval.ms": "200"}
SMALL = RETENTION_OFTEN | {"hanzo.disk.reserve.bytes": str(RESERVE), "hanzo.journal.bytes": "0"}


@pytest.fixture
def disk(tmp_path):
    if reason := small_disk.why_not():
        pytest.skip(reason)
    disk = SmallDisk(tmp_path, 48)
    yield disk
    disk.remove()


def send(cluster: Deployment, topic: str, batch: Batch):
    with cluster.connect(cluster.leader_of(topic)) as connection:
        return produce(connection, topic, batch.encode())


def test_each_remedy_frees_a_full_disk(disk, directory, tmp_path):
    def wait_for_code(code: int, what: str) -> None:
        wait_for(lambda: send(node, "probe", Batch([b"probe"])).error_code == code, SECONDS, what, every=0.1)

    def fill() -> None:
        disk.leave_free(RESERVE - 2 * MIB)
        wait_for_code(KAFKA_STORAGE_ERROR, "the disk is full")

    listing, *remedies = (shlex.split(line)[2:] for line in documented("Disk full", "storage") if line.startswith("$ "))
    topics = {"llm_usage": {}, "not_needed_any_more": {}, "debug_log": {}, "page_views": {"segment.bytes": str(MIB)}}
    with deployed(Deployment(tmp_path, 1, SETTINGS | SMALL | directory.settings(), WithVariables)) as node:
        node.brokers[1].data = disk.mountpoint / "data"
        node.start()
        node.create_topic("probe")
        for topic, config in topics.items():
            node.create_topic(topic, config=config)
            for _ in range(16):
                append(node, topic, 0, [VALUE])

        fill()
        assert "not_needed_any_more" in node.command(*listing)
        subprocess.run(["mount", "-o", "remount,size=56m", disk.mountpoint], check=True)
        wait_for_code(0, "a larger volume takes records")

        for topic, remedy in zip(topics, remedies, strict=True):
            assert topic in remedy
            fill()
            # At a terminal, the limit prompts.
            node.command(*remedy, *(["--yes"] if topic == "page_views" else []))
            wait_for_code(0, f"{remedy} frees space")
        assert read_committed(node.client(), Partition("llm_usage", 0)) == [VALUE] * 16


def test_a_purge_frees_the_active_segment_of_every_replica_and_keeps_producer_state(disk, tmp_path):
    def numbered(sequence: int) -> Batch:
        return Batch([b"record"], producer_id=7, producer_epoch=0, base_sequence=sequence)

    def purge(topic: str) -> int:
        with cluster.connect(1) as connection:
            code, start = delete_records(connection, topic, -1, timeout_ms=30_000)
        assert code == 0
        return start

    def wait_for_first_segments(topic: str, offset: int) -> None:
        def firsts() -> list[int]:
            return [first_local_offset(broker, topic) for broker in cluster.brokers.values()]

        wait_for(lambda: firsts() == [offset] * 3, SECONDS, lambda: f"the segments of {topic} begin at {offset}: {firsts()}")

    with deployed(Deployment(tmp_path, 3, SMALL, WithVariables)) as cluster:
        cluster.brokers[3].data = disk.mountpoint / "data"
        cluster.start()

        # A record that arrives before the retention check must not keep the segment.
        place(cluster, "orders", [[1, 2, 3]])
        append(cluster, "orders", 0, numbered(0))
        purge("orders")
        append(cluster, "orders", 0, numbered(1))
        wait_for_first_segments("orders", 1)
        wait_for_first_segments("orders", purge("orders"))

        # The follower stops fetching when its disk is full, with a high watermark below its log end.
        place(cluster, "large", [[1, 2, 3]])
        for _ in range(90):
            append(cluster, "large", 0, [VALUE])
        wait_for_first_segments("large", purge("large"))
        cluster.wait_until_in_sync("large")

        cluster.kill()
        cluster.start()
        cluster.wait_until_in_sync("orders")
        cluster.lead("orders", 2)
        append(cluster, "orders", 0, numbered(1))
        assert send(cluster, "orders", numbered(5)).error_code == OUT_OF_ORDER_SEQUENCE_NUMBER
        assert send(cluster, "orders", numbered(2)).base_offset == 2
