"""Records single nodes with the binary of a release: one that was killed, and one with an object store.

test_killed_node.py and test_store.py open them.
"""

import tempfile
import time
from pathlib import Path

from lib import archive, backups, journal, released, seen
from lib.broker import wait_for
from lib.clock import Clock
from lib.group_members import BareGroup
from lib.object_store import Directory
from lib.production import OneNode, deployed
from lib.router import SECONDS, Partition, Router
from lib.tiered import first_local_offset
from lib.transactional import TransactionalProducer

SETTINGS = {**released.SETTINGS, "hanzo.cluster.id": "released-node"}
KILLED_SETTINGS = {
    **SETTINGS,
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    # The recorded member sends no heartbeat until a test does.
    "group.consumer.session.timeout.ms": "600000",
    "group.consumer.max.session.timeout.ms": "600000",
}
LEDGER = [Partition("ledger", number) for number in range(2)]
TRANSACTION_TIMEOUT_MS = 900_000
SCHEMA = {"type": "object", "required": ["id"]}


def client_view(node: OneNode) -> dict:
    node.command("groups", "list")  # waits for the coordinators
    return seen.in_short({**node.client(), "log_level": 0})


def start_at(node: OneNode, at: float) -> None:
    """Sets the wall clock, by which transactions time out and downtime is measured."""
    clock = Clock(node.directory)
    clock.shift(at - time.time())
    node.brokers[1].variables = clock.variables
    node.start()


def record_killed_node(directory: Path, release: Path) -> None:
    with deployed(OneNode(directory, KILLED_SETTINGS)) as node:
        broker = node.brokers[1]
        node.start()
        with Router.of_address(node.bootstrap) as router:
            router.create_internal_topics()
            router.create_topic("ledger", len(LEDGER))
        journal.write_until_journaled(broker, node.create_topic("first"), b"starts the journal")
        # From here on, only the journal is synced.
        synced = {str(path.relative_to(broker.data)): path.stat().st_size for path in broker.data.glob("*-[0-9]*/*.log")}
        with Router.of_address(node.bootstrap) as router:
            for name, commit in (("committed", True), ("aborted", False), ("open", None)):
                producer = TransactionalProducer(router, name, TRANSACTION_TIMEOUT_MS)
                producer.must(producer.init)
                for partition in LEDGER:
                    producer.must(producer.produce, partition, name.encode())
                producer.must(producer.commit_offset, "books", LEDGER[0], len(name))
                if commit is not None:
                    producer.must(producer.end, commit)
                producer.describe()
            group = BareGroup(router, "readers", "ledger")
            epoch = group.join("member").member_epoch
            assert group.heartbeat("member", epoch, [0, 1]).error_code == group.commit("member", epoch).error_code == 0
        recorded = {
            "seen": client_view(node),
            "time": time.time(),
            "synced_bytes": synced,
            "open_transaction": {"producer_id": producer.producer_id, "epoch": producer.epoch},
            "member_epoch": epoch,
        }
        broker.kill()
        assert journal.is_guarded(broker.data)
        released.save(release / "node-killed", directory, ["node-1/data"], recorded)


def store_settings(store: Directory) -> dict[str, str]:
    return {**SETTINGS, **backups.SETTINGS, **store.settings(), "log.retention.check.interval.ms": "100"}


def store_view(node: OneNode) -> dict:
    return {**client_view(node), "schemas": wait_for(lambda: node.rest().get("/schemas"), SECONDS, "the broker has replayed _schemas")}


def fill_store(node: OneNode, store: Directory) -> None:
    tiered = {"remote.storage.enable": "true", "segment.bytes": "1048576", "local.retention.bytes": "1"}
    audit_log = Partition(node.create_topic("audit_log", config=tiered | archive.ARCHIVED), 0)
    node.create_topic("settings", config={"cleanup.policy": "compact"})
    node.create_topic("clicks")
    with Router.of_address(node.bootstrap) as router:
        router.create_internal_topics()
        producer = TransactionalProducer(router, "auditor")
        producer.must(producer.init)
        # Ten of these fill a segment. Every fourth is aborted.
        for number in range(32):
            producer.must(producer.produce, audit_log, b"%d" % number + b"." * 100_000)
            producer.must(producer.commit_offset, "billing", audit_log, number)
            producer.must(producer.end, number % 4 != 1)
        producer.describe()
    for topic in ("settings", "clicks"):
        archive.send(node, topic, [{"key": f"key-{number}", "value": f"value-{number}"} for number in range(10)])
    node.rest().register("audit_log-value", SCHEMA)
    node.command("kafka-acls", "--add", "--allow-principal", "User:billing", "--operation", "Read", "--topic", "audit_log")
    archive.wait_for_group_offset(node, "audit_log", 64)
    wait_for(lambda: first_local_offset(node.brokers[1], "audit_log") >= 60, SECONDS, "three segments are only in the store")
    backups.wait_for_backup(node)


def record_store(directory: Path, release: Path) -> None:
    store = Directory(directory / "store")
    with deployed(OneNode(directory, store_settings(store))) as node:
        node.start()
        fill_store(node, store)
        recorded = {"seen": store_view(node), "archived": [line["offset"] for line in archive.archived(store, "audit_log")]}
        node.stop()
        released.save(release / "store", directory, ["node-1/data", "store"], recorded)


def main() -> None:
    release = released.select_for_recording()
    for record in (record_killed_node, record_store):
        with tempfile.TemporaryDirectory() as directory:
            record(Path(directory), release)


if __name__ == "__main__":
    main()
