"""Records a killed three-node cluster with its bucket. test_cluster_store.py opens it.

A second commit names the release that founds the cluster, which then stays at that release's `hanzo.version`.

    cd tests && ../.tools/python/bin/python -m released.record_cluster_store COMMIT [FOUNDER]
"""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lib import archive, backups, released
from lib.broker import WithVariables, wait_for
from lib.object_store import Directory
from lib.production import Deployment, deployed
from lib.router import SECONDS, Partition, Router
from lib.tiered import first_local_offset
from lib.transactional import TransactionalProducer
from released import record_cluster
from released.record_cluster import client_view, fill, wait_until_in_sync, write_transactions
from released.record_recovery import continuous_settings

AUDIT_LOG = Partition("audit_log", 0)
TIERED = {"remote.storage.enable": "true", "segment.bytes": "1048576", "local.retention.bytes": "1"}
# Ten such values fill a segment.
PADDING = b"." * 100_000


@contextmanager
def three_nodes_with_store(directory: Path) -> Iterator[Deployment]:
    """Not started yet."""
    tiering = backups.SETTINGS | {"log.retention.check.interval.ms": "200"}
    settings = tiering | continuous_settings(Directory(directory / "store")) | record_cluster.SETTINGS
    with deployed(Deployment(directory, 3, settings, WithVariables)) as cluster:
        cluster.replication_factor = 3
        yield cluster


def fill_tier_and_archive(cluster: Deployment) -> None:
    """Every fourth transaction is aborted."""
    cluster.create_topic(AUDIT_LOG.topic, config=TIERED | archive.ARCHIVED)
    with Router(cluster.connect, list(cluster.brokers)) as router:
        router.create_internal_topics()
        producer = TransactionalProducer(router, "auditor")
        producer.must(producer.init)
        for number in range(24):
            producer.must(producer.produce, AUDIT_LOG, b"%d" % number + PADDING)
            producer.must(producer.end, number % 4 != 1)
        producer.describe()

    def is_only_in_store() -> bool:
        return all(first_local_offset(broker, AUDIT_LOG.topic) >= 40 for broker in cluster.brokers.values())

    archive.wait_for_group_offset(cluster, AUDIT_LOG.topic, 48)
    wait_for(is_only_in_store, SECONDS, "two segments are only in the store")


def record(directory: Path, release: Path, founder: Path | None) -> None:
    store = Directory(directory / "store")
    with three_nodes_with_store(directory) as cluster:
        released.found(cluster, founder)
        fill(cluster)
        fill_tier_and_archive(cluster)
        cluster.command("backup", "now")

        # These are only in the backups' tails.
        checkpoints = [backups.manifests(store, node=number) for number in cluster.brokers]
        write_transactions(cluster)
        wait_until_in_sync(cluster)
        facts = {
            "seen": client_view(cluster),
            "archived": [line["offset"] for line in archive.archived(store, AUDIT_LOG.topic)],
            "hanzo.version": released.hanzo_version(cluster),
        }
        backups.wait_for_tail(cluster)
        cluster.kill()

        assert [backups.manifests(store, node=number) for number in cluster.brokers] == checkpoints
        members = [*(f"node-{number}/data" for number in cluster.brokers), "store"]
        released.save(release / f"cluster-store-{facts['hanzo.version']}", directory, members, facts)


def main() -> None:
    release = released.select_for_recording()
    with tempfile.TemporaryDirectory() as directory:
        record(Path(directory), release, released.founder())


if __name__ == "__main__":
    main()
