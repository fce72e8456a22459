"""Records a continuous backup, and a log with a hole. Both came with 0.5.0. test_recovery.py opens them.

    cd tests && ../.tools/python/bin/python -m released.record_recovery COMMIT
"""

import tempfile
from pathlib import Path

from lib import backups, released
from lib.broker import wait_for
from lib.console_cluster import append, commit
from lib.health import status
from lib.object_store import Directory
from lib.production import Deployment, OneNode, deployed
from lib.router import SECONDS, Partition, Router
from lib.transactional import TransactionalProducer
from released.record_node import SETTINGS, TRANSACTION_TIMEOUT_MS, client_view

CENTURY_MS = 100 * 365 * 86_400_000
ORDERS = Partition("orders", 0)
# A journal would repair recent damage by itself.
HOLE_SETTINGS = SETTINGS | {"hanzo.journal.bytes": "0"}
BATCHES = [[b"first"] * 10, [b"damaged"] * 10, [b"last"] * 10]


def continuous_settings(store: Directory) -> dict[str, str]:
    """No timer takes a checkpoint, and no backup expires."""
    intervals = {"hanzo.backup.interval.ms": "3600000", "hanzo.backup.retention.ms": str(CENTURY_MS)}
    return SETTINGS | backups.CONTINUOUS | store.settings() | intervals


def restore_lost_volume(node: OneNode) -> None:
    backups.lose_volume(node.brokers[1])
    # Without --force, it would watch the store for a running broker.
    assert "warning" not in backups.run(node.brokers[1], "restore", "--force")
    node.start()


def fill_checkpoint(node: OneNode) -> None:
    append(node, node.create_topic("orders"), 0, [b"in the checkpoint"])
    node.create_topic("purged")
    for topic in ("deleted", "restored"):
        append(node, node.create_topic(topic, config={"max.message.bytes": "5000"}), 0, [b"read", b"unread"])
        commit(node, "billing", topic, {0: 1})
        node.command("topics", "delete", topic, "--yes")
    node.command("topics", "restore", "restored")
    node.command("backup", "now")


def fill_tail(node: OneNode, router: Router) -> None:
    producer = TransactionalProducer(router, "writer", TRANSACTION_TIMEOUT_MS)
    producer.must(producer.init)
    for offset, value in enumerate((b"in the tail", b"aborted"), start=1):
        producer.must(producer.produce, ORDERS, value)
        producer.must(producer.commit_offset, "billing", ORDERS, offset)
        producer.must(producer.end, value != b"aborted")
    producer.describe()
    append(node, node.create_topic("late"), 0, [b"in the tail"])
    node.command("acls", "add", "--principal", "User:billing", "--topic", "late", "--operation", "Read")
    append(node, "purged", 0, [b"purged"])
    node.command("topics", "purge", "purged", "--yes")


def record_continuous_backup(directory: Path, release: Path) -> None:
    store = Directory(directory / "store")
    with deployed(OneNode(directory, continuous_settings(store))) as node:
        node.start()
        with Router.of_address(node.bootstrap) as router:
            router.create_internal_topics()
            fill_checkpoint(node)
            checkpoints = backups.manifests(store)
            fill_tail(node, router)
        view = client_view(node)
        backups.wait_for_tail(node)
        # A clean stop would take a checkpoint.
        node.kill()
        assert backups.manifests(store) == checkpoints, "a checkpoint has what only the tail should have"
        assert list(node.brokers[1].data.glob("hanzo-undo/*/undo.json.gz")), "the purge no longer waits for its upload"
        released.save(release / "continuous", directory, ["node-1/data", "store"], {"seen": view})


def damage_batch(data: Path, topic: str) -> None:
    """Damages the batch `BATCHES[1]` of the topic."""
    [segment] = data.glob(f"{topic}-0/*.log")
    content = segment.read_bytes()
    assert b"damaged" in content
    segment.write_bytes(content.replace(b"damaged", b"Damaged", 1))


def wait_for_hole(cluster: Deployment, topic: str) -> None:
    def problems() -> str:
        return " ".join(problem["message"] for problem in status(cluster)["problems"])

    wait_for(lambda: f"accept-loss {topic}-0" in problems(), SECONDS, problems, every=0.2)


def record_hole(directory: Path, release: Path) -> None:
    """Offsets 10 to 19 of two topics are lost. The operator has accepted only one loss."""
    topics = ("orders", "accepted")
    with deployed(OneNode(directory, HOLE_SETTINGS)) as node:
        data = node.brokers[1].data
        node.start()
        for topic in topics:
            node.create_topic(topic)
            for values in BATCHES:
                append(node, topic, 0, values)
        node.kill()
        for topic in topics:
            damage_batch(data, topic)
        node.start()
        for topic in topics:
            wait_for_hole(node, topic)
        node.command("cluster", "accept-loss", "accepted-0", "--yes")
        node.stop()
        assert (data / "orders-0" / "hanzo-holes").exists()
        set_aside = sorted(path.name for path in (data / "hanzo-set-aside").iterdir())
        released.save(release / "hole", directory, ["node-1/data"], {"set_aside": set_aside})


def main() -> None:
    release = released.select_for_recording()
    for record in (record_continuous_backup, record_hole):
        with tempfile.TemporaryDirectory() as directory:
            record(Path(directory), release)


if __name__ == "__main__":
    main()
