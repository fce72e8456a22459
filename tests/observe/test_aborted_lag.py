"""Aborted records are neither unread nor lost, on the disk or in the object store."""

import pytest

from cluster.test_transactional_data import initialized
from lib.backups import NOT_CONTINUOUS
from lib.broker import wait_for
from lib.console_cluster import commit
from lib.metrics import samples
from lib.object_store import Directory
from lib.router import SECONDS, Partition, Router
from lib.tiered import first_local_offset

SETTINGS = {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1", "log.retention.check.interval.ms": "100"}
SETTINGS |= {"log.initial.task.delay.ms": "0", "remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": "100"}


@pytest.mark.parametrize("is_tiered", [False, True], ids=["local", "tiered"])
def test_a_group_before_an_aborted_transaction_has_nothing_to_read_or_lose(own_deployment, tmp_path, is_tiered):
    deployment = own_deployment(SETTINGS | NOT_CONTINUOUS | Directory(tmp_path / "store").settings())
    deployment.start()
    partition = Partition(deployment.create_topic("orders", avoid=deployment.coordinator("finished")), 0)

    def wait_for_gauge(name: str, holds) -> None:
        def values() -> list[float]:
            text = deployment.scrape()
            return [value for group in ("finished", "behind") for value in samples(text, f"kafka_consumer_group_{name}", group=group)]

        wait_for(lambda: len(found := values()) == 2 and holds(*found), SECONDS, lambda: f"{name}: {values()}", every=0.2)

    def alter(*settings: str) -> None:
        deployment.command("configs", "alter", "--topic", "orders", "--yes", *(f"--set={setting}" for setting in settings))

    with Router(deployment.connect, list(deployment.brokers)) as router:
        router.create_internal_topics()
        producer = initialized(router, "writer")
        producer.must(producer.produce, partition, b"committed")
        producer.must(producer.end, True)
        producer.must(producer.produce, partition, b"aborted", b"aborted")
        commit(deployment, "finished", "orders", {0: 1})
        commit(deployment, "behind", "orders", {0: 0})
        # An open transaction may still commit.
        wait_for_gauge("lag_seconds", lambda finished, behind: finished > 0 and behind > 0)
        producer.must(producer.end, False)
        producer.describe()
    if is_tiered:
        alter("remote.storage.enable=true", "local.retention.ms=1", "segment.ms=1")
        leader = deployment.brokers[deployment.leader_of("orders")]
        wait_for(lambda: first_local_offset(leader, "orders") == 5, SECONDS, "every record is only in the store")
    wait_for_gauge("lag_seconds", lambda finished, behind: finished == 0 and behind > 0)
    alter("retention.ms=1")
    wait_for_gauge("lost_records", lambda finished, behind: (finished, behind) == (0, 1))
