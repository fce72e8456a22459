"""A broker uses the segment checkpoint, the queue handover and the inherited objects of a release. record_restart.py recorded them."""

from pathlib import Path

import pytest

from lib import backups, released
from lib.broker import wait_for
from lib.committed import read_committed
from lib.console_cluster import append, commit
from lib.object_store import Directory
from lib.production import OneNode, deployed
from lib.queues import Worker
from lib.router import SECONDS, Router
from lib.transactional import TransactionalProducer
from released.record_features import work_queue
from released.record_node import client_view, start_at
from released.record_queue import queue_node
from released.record_recovery import ORDERS, continuous_settings, restore_lost_volume
from released.record_restart import CHECKPOINT_SETTINGS, LARGE_VALUE, SHORT_DELAY_MS, inherited_objects, segment_of_orders

BACKED_UP = [LARGE_VALUE, b"in the tail", b"after the restore"]
EXPIRING_SETTINGS = {
    "hanzo.backup.interval.ms": "200",
    "hanzo.backup.retention.ms": "1000",
    # The broker's clock is set back to the recording, and the producer's is not.
    "log.message.timestamp.after.max.ms": str(2**63 - 1),
}


def for_each_recording(name: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("recording", released.having(name), ids=lambda recording: recording.parent.name)


def overwrite_beginning(path: Path, content: bytes) -> None:
    with path.open("r+b") as file:
        file.write(content)


@for_each_recording("segment-checkpoint")
def test_recovery_resumes_at_its_segment_checkpoint(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    with deployed(OneNode(tmp_path, CHECKPOINT_SETTINGS)) as node:
        # The transactions are zeros during the start, so the broker knows them from the checkpoint or not at all.
        segment = segment_of_orders(node)
        transactions = segment.read_bytes()[: recorded["transactions_bytes"]]
        overwrite_beginning(segment, bytes(len(transactions)))
        start_at(node, recorded["time"] + 1)
        assert node.unexpected_complaints() == []
        overwrite_beginning(segment, transactions)

        assert client_view(node) == recorded["seen"]
        with Router.of_address(node.bootstrap) as router:
            producer = TransactionalProducer(router, "open", **recorded["open_transaction"])
            # A retry of the last batch is recognised, and the next one follows it.
            for value in (b"open", b"continued"):
                producer.must(producer.produce, ORDERS, value)
            producer.must(producer.end, True)
            producer.describe()
        assert read_committed(node.client(), ORDERS) == [b"committed", b"open", LARGE_VALUE, b"after the checkpoint", b"continued"]
    assert node.unexpected_complaints() == []


@for_each_recording("queue-handover")
def test_its_queue_handover_keeps_the_lock_and_the_delay_that_has_not_ended(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    with deployed(queue_node(tmp_path)) as node:
        start_at(node, recorded["time"] + SHORT_DELAY_MS / 1000 + 1)
        with work_queue(node) as queue:
            worker = Worker(node, queue)
            # The other two have lower offsets, so they would be delivered first.
            assert [(task["value"], task["delivery_count"]) for task in worker.acquire(10)] == [("short delay", 2)]
            assert worker.post("accept", {"receipts": [recorded["receipt"]]})[0] == 200
    assert node.unexpected_complaints() == []


@for_each_recording("inherited")
def test_restore_reads_the_objects_that_its_backup_has_inherited(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    with deployed(OneNode(tmp_path, continuous_settings(Directory(tmp_path / "store")))) as node:
        restore_lost_volume(node)
        assert client_view(node) == recorded["seen"]
        assert read_committed(node.client(), ORDERS) == BACKED_UP
    assert node.unexpected_complaints() == []


def continue_backup(node: OneNode, store: Directory, age_seconds: int) -> None:
    """Starts the node when its backup has that age, and backs up one more record."""
    newest = backups.read_manifest(store, backups.manifests(store, generation=1)[-1])
    start_at(node, newest["time"] / 1000 + age_seconds)
    append(node, *ORDERS, [b"new"])
    backups.wait_for_tail(node)


@for_each_recording("inherited")
def test_its_inherited_objects_outlive_their_generation(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    store = Directory(tmp_path / "store")
    with deployed(OneNode(tmp_path, continuous_settings(store) | EXPIRING_SETTINGS)) as node:
        continue_backup(node, store, age_seconds=60)
        wait_for(lambda: set(store.keys("backup/data/0/")) <= set(recorded["inherited"]), SECONDS, "generation 0 expires")
        node.stop()
        assert inherited_objects(store), "the node has uploaded everything again"

        restore_lost_volume(node)
        assert read_committed(node.client(), ORDERS) == [*BACKED_UP, b"new"]
    assert node.unexpected_complaints() == []


@for_each_recording("inherited")
def test_its_inherited_objects_are_rewritten_after_a_week(recording, tmp_path):
    released.load(recording, tmp_path)
    store = Directory(tmp_path / "store")
    with deployed(OneNode(tmp_path, continuous_settings(store) | EXPIRING_SETTINGS)) as node:
        continue_backup(node, store, age_seconds=8 * 86_400)

        # The last two backups never expire, so only further ones release the old objects.
        def is_generation_gone() -> bool:
            commit(node, "billing", ORDERS.topic, {0: 1})
            return not store.keys("backup/data/0/")

        wait_for(is_generation_gone, SECONDS, "generation 0 is deleted", every=0.2)
        node.stop()

        restore_lost_volume(node)
        assert read_committed(node.client(), ORDERS) == [*BACKED_UP, b"new"]
    assert node.unexpected_complaints() == []
