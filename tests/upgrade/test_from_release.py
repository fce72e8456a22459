"""Three nodes of the previous release are upgraded one by one, rolled back and upgraded for good.

Meanwhile they have transactions, tiering, an archive, a continuous backup, and a share group on a topic that deduplicates.
"""

import re
from contextlib import ExitStack
from pathlib import Path

import pytest

from lib import archive, backups, queues, released
from lib import transaction_workload as transactions
from lib import workload as plain
from lib.batch import Batch
from lib.broker import WithVariables, wait_for
from lib.committed import read_committed
from lib.object_store import Directory
from lib.production import Deployment, deployed
from lib.queues import ACCEPT, RELEASE, Queue
from lib.rest import Rest
from lib.router import SECONDS, Partition, Router
from lib.tiered import first_local_offset, last_tiered, wait_until_tiered
from lib.transactional import TransactionalProducer
from released.record_features import work_queue

NEW = None
SETTINGS = {**plain.SETTINGS, **backups.SETTINGS, **transactions.SETTINGS, "log.retention.check.interval.ms": "200"}
SETTINGS["hanzo.backup.interval.ms"] = "1000"
# A node that is rolled back must read the snapshots that this release has written.
SETTINGS["metadata.log.max.snapshot.interval.ms"] = "500"
AUDIT_LOG = Partition("audit_log", 0)


class Tasks:
    """Each round sends all earlier events again and two new ones. It accepts one of those, and leaves the other to the next round."""

    def __init__(self, cluster: Deployment, queue: Queue):
        self.cluster = cluster
        self.queue = queue
        self.ids: list[bytes] = []
        self.unfinished: list[int] = []
        queue.configure({"share.auto.offset.reset": "earliest"} | queues.NO_BACKOFF)
        queue.subscribe()

    def run_round(self, leader: int) -> None:
        self.cluster.wait_until_in_sync(self.queue.topic)
        self.cluster.lead(self.queue.topic, leader)
        self.ids += [b"%d" % (len(self.ids) + index) for index in range(2)]
        self.queue.produce(Batch(self.ids, keys=self.ids))
        stored = self.queue.read_topic(self.queue.topic)
        assert [record.key for record in stored] == self.ids

        offsets = [record.offset for record in stored]
        member = self.queue.member(broker=leader)
        delivery_counts = {}
        while offsets[-1] not in delivery_counts:
            for first, last, count in member.take():
                # The offsets of dropped repeats hold no records.
                for offset in range(first, last + 1):
                    if offset in offsets:
                        delivery_counts[offset] = count
                    else:
                        member.settle((offset, offset, queues.GAP))
        assert delivery_counts == dict.fromkeys(self.unfinished, 2) | dict.fromkeys(offsets[-2:], 1)
        self.unfinished = [offsets[-2]]
        member.settle(*((offset, offset, RELEASE if offset in self.unfinished else ACCEPT) for offset in sorted(delivery_counts)))


class Upgrade:
    """The workloads have their own checkers. `audit_log` keeps only its newest segment on the disks, so its readers need the store."""

    def __init__(self, cluster: Deployment, store: Directory, router: Router, workloads: tuple):
        self.cluster, self.store, self.workloads = cluster, store, workloads
        self.producer = TransactionalProducer(router, "auditor")
        self.committed: list[bytes] = []
        self.tasks: Tasks | None = None
        tiered = {"remote.storage.enable": "true", "segment.bytes": "1048576", "local.retention.bytes": "1"}
        cluster.create_topic(AUDIT_LOG.topic, 1, 3, tiered | archive.ARCHIVED)
        self.producer.must(self.producer.init)

    def write(self, *values: bytes) -> None:
        for value in values:
            self.producer.must(self.producer.produce, AUDIT_LOG, value)

    def replace_binary(self, number: int, binary: Path | None, kill: bool = False) -> None:
        """One transaction stays open across the restart, and another is aborted after it."""
        broker, values = self.cluster.brokers[number], [b"%d" % (len(self.committed) + index) + b"." * 600_000 for index in range(3)]
        tiered = last_tiered(self.cluster, self.workloads[0].topic)
        self.write(values[0])
        broker.kill() if kill else broker.stop()
        self.wait_for_progress()
        self.write(values[1])
        broker.binary = binary
        self.cluster.start(number)
        self.cluster.command("cluster", "status", "--wait")
        # The new process also leads, and so uploads and reads what the other release has written.
        self.cluster.lead(AUDIT_LOG.topic, number)
        self.write(values[2])
        self.producer.must(self.producer.end, True)
        self.committed += values
        self.write(b"aborted" + b"." * 600_000)
        self.producer.must(self.producer.end, False)
        self.producer.describe()

        self.wait_for_progress()
        wait_until_tiered(self.cluster, self.workloads[0].topic, tiered + 1)
        self.check_audit_log(number)
        self.check_tasks(number)
        for other, node in self.cluster.brokers.items():
            self.cluster.command("configs", "alter", "--topic", AUDIT_LOG.topic, "--set", f"retention.ms={number}{other}d", broker=other)
            Rest(node.registry).register(f"subject-{broker.pid}-{other}", {"type": "object"})

    def wait_for_progress(self) -> None:
        for workload in self.workloads:
            workload.wait_for_progress()

    def check_tasks(self, number: int) -> None:
        if self.tasks:
            self.tasks.run_round(number)

    def check_audit_log(self, number: int) -> None:
        broker, last_segment = self.cluster.brokers[number], self.producer.router.end_offset(AUDIT_LOG) - 2
        wait_for(lambda: first_local_offset(broker, AUDIT_LOG.topic) >= last_segment, SECONDS, f"broker {number} deletes tiered segments")
        assert read_committed(self.cluster.client(), AUDIT_LOG) == self.committed


def errors(cluster: Deployment) -> list[str]:
    return [line for broker in cluster.brokers.values() for line in broker.log_lines() if " ERROR " in line]


@pytest.mark.timeout(900)
def test_upgrade_and_rollback_with_transactions_and_tiering(tmp_path, topic_name, seed):
    old = released.BINARY
    settings = queues.SETTINGS | SETTINGS | {"hanzo.backup.continuous": "true"}
    store = Directory(tmp_path / "store")
    with (
        deployed(Deployment(tmp_path, 3, settings | store.settings(), WithVariables)) as cluster,
        transactions.TransactionWorkload(cluster, "ledger", seed) as ledger,
        plain.Workload(cluster, topic_name, seed) as workload,
        Router(cluster.connect, list(cluster.brokers)) as router,
        ExitStack() as stack,
    ):
        for broker in cluster.brokers.values():
            broker.binary = old
        cluster.start()
        ledger.start()
        # Its segments stay on the disks too, where the checker compares the replicas.
        cluster.command("configs", "alter", "--topic", "ledger", "--set", "remote.storage.enable=true", "--set", "segment.ms=1000", "--yes")
        workload.start()
        upgrade = Upgrade(cluster, store, router, (ledger, workload))
        cluster.create_topic("tasks", 1, 3, {"hanzo.dedup.id": "key", "hanzo.dedup.window.ms": "3600000"})
        upgrade.tasks = Tasks(cluster, stack.enter_context(work_queue(cluster)))
        upgrade.check_tasks(1)

        for number in (1, 2, 3):
            upgrade.replace_binary(number, NEW)
        backups.wait_for_backup(cluster)
        # The release replays the journal of a node that was killed.
        for number in (1, 2, 3):
            upgrade.replace_binary(number, old, kill=number == 2)
        backups.wait_for_backup(cluster)
        for number in (3, 2, 1):
            upgrade.replace_binary(number, NEW, kill=number == 2)

        cluster.command("cluster", "upgrade")
        assert "cluster upgrade" not in cluster.command("cluster", "status", "--wait")
        # `ledger` rolls every second, so a leader may stop with a whole segment that is not replicated. Both releases set that aside.
        assert [line for line in errors(cluster) if not re.search(r"are set aside in \S+/ledger-\S+\.diverged ", line)] == []
        cluster.kill()
        cluster.start()
        upgrade.wait_for_progress()
        upgrade.check_audit_log(1)
        upgrade.check_tasks(1)
        lines = archive.wait_for_archived(store, AUDIT_LOG.topic, len(upgrade.committed))
        assert [value.encode() for value in archive.values(lines)] == upgrade.committed
        backups.wait_for_backup(cluster)

        ledger.stop_clients()
        workload.stop_clients()
        # Each check stops the brokers, to compare their files.
        ledger.check()
        cluster.start()
        workload.check()
    # After all nodes were killed, a replica may set records aside that its new leader lacks. The checks show that none was acknowledged.
    assert [line for line in errors(cluster) if not re.search(r"are set aside in \S+\.diverged ", line)] == []
