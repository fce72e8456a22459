"""Records a segment checkpoint, a saved queue handover, and a backup that names inherited objects. All came with 0.6.0.

test_restart.py opens them.

    cd tests && ../.tools/python/bin/python -m released.record_restart COMMIT
"""

import tempfile
import time
from pathlib import Path

from lib import backups, queues, released
from lib.batch import Batch
from lib.broker import wait_for
from lib.console_cluster import append, commit
from lib.object_store import Directory
from lib.production import OneNode, deployed
from lib.router import SECONDS, Router
from lib.transactional import TransactionalProducer
from released.record_features import work_queue
from released.record_node import KILLED_SETTINGS, TRANSACTION_TIMEOUT_MS, client_view
from released.record_queue import queue_node
from released.record_recovery import ORDERS, continuous_settings, restore_lost_volume

CHECKPOINT_SETTINGS = {
    **KILLED_SETTINGS,
    # Only recovery may touch the batches before the checkpoint.
    "hanzo.journal.bytes": "0",
    "hanzo.scrub.bytes.per.second": "0",
    # A test sets the broker's clock back to the recording.
    "log.message.timestamp.after.max.ms": str(2**63 - 1),
}
# A log gets a checkpoint once it has grown by 256 KiB.
LARGE_VALUE = b"." * 300_000
SHORT_DELAY_MS = 120_000
LONG_DELAY_MS = 3_600_000


def segment_of_orders(node: OneNode) -> Path:
    [segment] = node.brokers[1].data.glob("orders-0/*.log")
    return segment


def record_segment_checkpoint(directory: Path, release: Path) -> None:
    """The checkpoint follows three transactions and the large value. One more batch follows the checkpoint."""
    with deployed(OneNode(directory, CHECKPOINT_SETTINGS | {"log.flush.offset.checkpoint.interval.ms": "100"})) as node:
        node.start()
        node.create_topic(ORDERS.topic)
        with Router.of_address(node.bootstrap) as router:
            router.create_internal_topics()
            for name in ("committed", "aborted", "open"):
                producer = TransactionalProducer(router, name, TRANSACTION_TIMEOUT_MS)
                producer.must(producer.init)
                producer.must(producer.produce, ORDERS, name.encode())
                if name != "open":
                    producer.must(producer.end, name == "committed")
                producer.describe()

        segment = segment_of_orders(node)
        transactions_bytes = segment.stat().st_size
        append(node, *ORDERS, [LARGE_VALUE])
        wait_for(lambda: any(segment.parent.glob("*.hanzo-checkpoint.deleted")), SECONDS, "a segment checkpoint")
        append(node, *ORDERS, [b"after the checkpoint"])

        facts = {
            "seen": client_view(node),
            "time": time.time(),
            "transactions_bytes": transactions_bytes,
            "open_transaction": {"producer_id": producer.producer_id, "epoch": producer.epoch},
        }
        node.kill()
        released.save(release / "segment-checkpoint", directory, ["node-1/data"], facts)


def record_queue_handover(directory: Path, release: Path) -> None:
    """The value of each task says what has become of it. The lock lasts ten minutes."""
    with deployed(queue_node(directory)) as node:
        node.start()
        node.create_topic("tasks")
        with work_queue(node) as queue:
            queue.configure({"share.auto.offset.reset": "earliest"})
            queue.produce(Batch([b"locked", b"long delay", b"short delay"]))
            worker = queues.Worker(node, queue)
            locked, *delayed = (worker.acquire()[0]["receipt"] for _ in range(3))
            for receipt, delay_ms in zip(delayed, (LONG_DELAY_MS, SHORT_DELAY_MS), strict=True):
                assert worker.post("release", {"receipts": [receipt], "delay_ms": delay_ms})[0] == 200

        node.stop()
        assert (node.brokers[1].data / "hanzo-metadata" / "queue-handovers").exists()
        released.save(release / "queue-handover", directory, ["node-1/data"], {"time": time.time(), "receipt": locked})


def inherited_objects(store: Directory) -> list[str]:
    """The objects of generation 0 that the newest backup of generation 1 names."""
    _, pieces = backups.objects_of(store, backups.manifests(store, generation=1)[-1])
    return sorted({key for key in pieces if key.startswith("backup/data/0/")})


def record_inherited_backup(directory: Path, release: Path) -> None:
    """A node was restored from a checkpoint and its tail, and has taken a backup since."""
    store = Directory(directory / "store")
    with deployed(OneNode(directory, continuous_settings(store))) as node:
        node.start()
        append(node, node.create_topic(ORDERS.topic), 0, [LARGE_VALUE])
        commit(node, "billing", ORDERS.topic, {0: 1})
        node.command("backup", "now")
        append(node, *ORDERS, [b"in the tail"])
        backups.wait_for_tail(node)

        restore_lost_volume(node)
        append(node, *ORDERS, [b"after the restore"])
        node.command("backup", "now")

        view = client_view(node)
        node.stop()
        inherited = inherited_objects(store)
        assert inherited, "the restored node has uploaded everything again"
        released.save(release / "inherited", directory, ["node-1/data", "store"], {"seen": view, "inherited": inherited})


def main() -> None:
    release = released.select_for_recording()
    for record in (record_segment_checkpoint, record_queue_handover, record_inherited_backup):
        with tempfile.TemporaryDirectory() as directory:
            record(Path(directory), release)


if __name__ == "__main__":
    main()
